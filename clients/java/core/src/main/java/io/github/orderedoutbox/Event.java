package io.github.orderedoutbox;

import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/**
 * An event as its handler gets it.
 *
 * @param <T> the type of the payload
 * @param id the producer's id; unique together with the source, and not always a number
 * @param source the name of the producer's outbox
 * @param type the event type
 * @param aggregateType the aggregate's type
 * @param aggregateId the aggregate, whose events arrive in order
 * @param time when the producer's transaction began
 * @param headers the message's headers, without the trace context
 * @param traceparent the producer's W3C trace context
 * @param tracestate the vendors' part of that context
 * @param payload the validated body
 */
public record Event<T>(
        String id,
        String source,
        String type,
        String aggregateType,
        String aggregateId,
        Instant time,
        Map<String, String> headers,
        Optional<String> traceparent,
        Optional<String> tracestate,
        T payload) {

    /**
     * The event whose handler enqueued another, as that handler got it.
     *
     * @param source the name of its producer's outbox
     * @param id its producer's id
     */
    public record Cause(String source, String id) {}

    /** {@return the event whose handler enqueued this one, or nothing if it was enqueued outside a handler} */
    public Optional<Cause> cause() {
        return headers instanceof CausedHeaders caused ? Optional.of(caused.cause()) : Optional.empty();
    }

    <U> Event<U> withPayload(U other) {
        return new Event<>(id, source, type, aggregateType, aggregateId, time, headers, traceparent, tracestate, other);
    }
}

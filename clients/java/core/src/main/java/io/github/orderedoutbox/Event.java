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
 * @param aggregateId the aggregate, whose events arrive in order; see {@link #enqueuedAggregateId}
 * @param time when the producer's transaction began
 * @param headers the message's headers, without the trace context
 * @param traceparent the producer's W3C trace context
 * @param tracestate the vendors' part of that context
 * @param cause the event whose handler enqueued this one, or nothing if it was enqueued outside a handler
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
        Optional<Cause> cause,
        T payload) {

    /**
     * The event whose handler enqueued another, as that handler got it.
     *
     * @param source the name of its producer's outbox
     * @param id its producer's id
     */
    public record Cause(String source, String id) {}

    /** {@return the aggregate id without the suffix {@code #ID} that the outbox gives to an unordered message} */
    public String enqueuedAggregateId() {
        String suffix = "#" + id.replaceFirst("(?s)\\D.*", "");
        return suffix.length() > 1 && aggregateId.endsWith(suffix)
                ? aggregateId.substring(0, aggregateId.length() - suffix.length())
                : aggregateId;
    }

    /** Returns it as it arrives if it was enqueued unordered. */
    Event<T> asUnordered() {
        return new Event<>(
                id,
                source,
                type,
                aggregateType,
                aggregateId + "#" + id,
                time,
                headers,
                traceparent,
                tracestate,
                cause,
                payload);
    }

    <U> Event<U> withPayload(U other) {
        return new Event<>(
                id, source, type, aggregateType, aggregateId, time, headers, traceparent, tracestate, cause, other);
    }
}

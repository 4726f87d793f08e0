package io.github.orderedoutbox;

import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;

/**
 * An event to enqueue, made by {@link EventType#message}. It is immutable.
 *
 * @param <T> the type of the payload
 * @param type its definition
 * @param aggregateId the unit of ordering; unique across aggregate types
 * @param payload the body
 * @param headers at most six; one fewer with a binary body, one fewer in a handler, and one more if unordered
 * @param availableAt it is not sent before this time
 * @param ordered whether it waits for the earlier messages of its aggregate
 */
public record Message<T>(
        EventType<T> type,
        String aggregateId,
        T payload,
        Map<String, String> headers,
        Optional<Instant> availableAt,
        boolean ordered) {

    /** Rejects null, and copies the headers. */
    public Message {
        Objects.requireNonNull(type, "type");
        Objects.requireNonNull(aggregateId, "aggregateId");
        Objects.requireNonNull(payload, "payload");
        Objects.requireNonNull(availableAt, "availableAt");
        headers = Map.copyOf(headers);
        if (headers.keySet().stream().anyMatch(name -> name.startsWith("outbox:"))) {
            throw new InvalidMessageException("headers that start with outbox: are reserved: use another name");
        }
        if (headers.containsKey(BinaryCodec.HEADER)) {
            throw new InvalidMessageException("the header outbox-binary is reserved: for bytes, use EventType.binary");
        }
    }

    /** Returns a copy with this header. */
    public Message<T> withHeader(String name, String value) {
        var all = new HashMap<>(headers);
        all.put(name, value);
        return new Message<>(type, aggregateId, payload, all, availableAt, ordered);
    }

    /** Returns a copy that is not sent before this time. Later messages of its aggregate wait too. */
    public Message<T> withAvailableAt(Instant time) {
        return new Message<>(type, aggregateId, payload, headers, Optional.of(time), ordered);
    }

    /** Returns a copy that is not sent until this long from now. */
    public Message<T> withDelay(Duration delay) {
        return withAvailableAt(Instant.now().plus(delay));
    }

    /** Returns a copy that waits for no other message, and blocks none. */
    public Message<T> unordered() {
        return new Message<>(type, aggregateId, payload, headers, availableAt, false);
    }
}

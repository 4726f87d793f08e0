package io.github.orderedoutbox;

import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiFunction;
import tools.jackson.databind.json.JsonMapper;

/** A message as the arguments of {@code outbox_enqueue_text}. {@code availableAt} may be null. */
record Row(
        String aggregateType,
        String aggregateId,
        String eventType,
        String payload,
        String headers,
        String availableAt,
        boolean ordered) {

    /** The table {@code m}, from a parameter that {@link #toJson} has made. */
    static final String TABLE = """
            ROWS FROM (json_to_recordset(CAST(? AS json)) AS (
                "aggregateType" text, "aggregateId" text, "eventType" text, payload text, headers text,
                "availableAt" timestamptz, ordered boolean))
            WITH ORDINALITY AS m (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                                  ordered, place)""";

    Row {
        // The driver would send a question mark instead.
        var encoder = StandardCharsets.UTF_8.newEncoder();
        if (!List.of(aggregateType, aggregateId, eventType, payload, headers).stream()
                .allMatch(encoder::canEncode)) {
            throw new InvalidMessageException(
                    "the message has half of a surrogate pair: cut strings only between code points");
        }
    }

    /** For the test helpers, which also check the converters of a binary body. */
    static <T> Row toTest(Message<T> message) {
        requireExact(message);
        return of(message, (headers, _) -> headers);
    }

    /** With the trace context. */
    static <T> Row toEnqueue(Message<T> message, Connection tx) {
        Map<String, String> markers = message.type().codec().headers(message.payload());
        if (markers.containsKey(Body.Tombstone.HEADER)) {
            throw new InvalidMessageException("a tombstone cannot be enqueued: pass a payload");
        }
        if (!markers.containsKey(BinaryCodec.HEADER)) {
            requireExact(message);
        }
        return of(message, (headers, content) -> Tracing.addTo(headers, content, tx));
    }

    private static <T> void requireExact(Message<T> message) {
        if (message.type().isExact()) {
            message.type().codec().requireExact(message.payload());
        }
    }

    private static <T> Row of(
            Message<T> message, BiFunction<Map<String, String>, String, Map<String, String>> addTrace) {
        EventType<T> type = message.type();
        var all = new HashMap<>(message.headers());
        all.putAll(type.codec().headers(message.payload()));
        String payload = type.codec().encode(message.payload());
        return new Row(
                type.aggregateType(),
                message.aggregateId(),
                type.name(),
                payload,
                JsonMapper.shared()
                        .writeValueAsString(addTrace.apply(all, type.aggregateType() + type.name() + payload)),
                message.availableAt().map(Instant::toString).orElse(null),
                message.ordered());
    }

    static String toJson(List<Row> rows) {
        return JsonMapper.shared().writeValueAsString(rows);
    }
}

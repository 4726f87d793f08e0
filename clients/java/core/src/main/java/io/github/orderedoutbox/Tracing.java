package io.github.orderedoutbox;

import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Passes the trace on: that of the event being handled, or OpenTelemetry's if the application has it. */
final class Tracing {
    private static final int MAX_HEADERS = 7;
    // The limit of a message, less 4 KiB for the trace context and for what the outbox adds.
    private static final int MAX_TRACED_BYTES = (1 << 20) - 4096;
    private static final boolean IS_PRESENT = isPresent();
    // Not inheritable: a pool's thread would keep the event of the request that started it.
    private static final ThreadLocal<Event<?>> HANDLED = new ThreadLocal<>();

    /** Ends {@link #enter}. */
    interface Scope extends AutoCloseable {
        @Override
        void close();
    }

    private Tracing() {}

    /** Until the scope is closed, what this thread enqueues continues the event's trace. */
    static Scope enter(Event<?> event) {
        Event<?> outer = HANDLED.get();
        HANDLED.set(event);
        return outer == null ? HANDLED::remove : () -> HANDLED.set(outer);
    }

    /**
     * Adds the trace context, unless the caller has set one or there is no room.
     *
     * @param content the rest of the message: its types, and its payload as JSON
     * @param tx identifies the handler in a thread other than the request's
     */
    static Map<String, String> addTo(Map<String, String> headers, String content, Connection tx) {
        Optional<Event<?>> handled = LentConnection.eventOf(tx).or(() -> Optional.ofNullable(HANDLED.get()));
        Map<String, String> active = IS_PRESENT ? OpenTelemetry.current() : Map.of();
        Map<String, String> context = handled.map(Tracing::contextOf)
                .filter(incoming -> !incoming.isEmpty() && !traceId(incoming).equals(traceId(active)))
                .orElse(active);
        if (context.isEmpty() || has(headers, "traceparent") || mayBeNearLimit(content + headers)) {
            return headers;
        }
        var all = new HashMap<>(headers);
        // The header of a text body is not sent. In a handler, the database needs one for outbox-cause.
        int limit = MAX_HEADERS + (headers.containsKey(TextCodec.HEADER) ? 1 : 0) - (handled.isPresent() ? 1 : 0);
        for (String name : List.of("traceparent", "tracestate")) {
            if (context.containsKey(name) && !has(all, name) && all.size() < limit) {
                all.put(name, context.get(name));
            }
        }
        return all;
    }

    private static Map<String, String> contextOf(Event<?> event) {
        var context = new HashMap<String, String>();
        event.traceparent().ifPresent(parent -> context.put("traceparent", parent));
        event.tracestate().ifPresent(state -> context.put("tracestate", state));
        return context;
    }

    private static String traceId(Map<String, String> context) {
        String[] parts = context.getOrDefault("traceparent", "").split("-");
        return parts.length > 1 ? parts[1] : "";
    }

    /** PostgreSQL prints JSON with a space after each comma and colon. */
    private static boolean mayBeNearLimit(String json) {
        long spaces = json.chars().filter(c -> c == ',' || c == ':').count();
        return json.getBytes(StandardCharsets.UTF_8).length + spaces > MAX_TRACED_BYTES;
    }

    private static boolean has(Map<String, String> headers, String name) {
        return headers.keySet().stream().anyMatch(name::equalsIgnoreCase);
    }

    private static boolean isPresent() {
        try {
            Class.forName("io.opentelemetry.api.trace.Span", false, Tracing.class.getClassLoader());
            return true;
        } catch (ClassNotFoundException _) {
            return false;
        }
    }

    /** A class of its own, which is loaded only if the dependency is there. */
    private static final class OpenTelemetry {
        static Map<String, String> current() {
            var headers = new HashMap<String, String>();
            W3CTraceContextPropagator.getInstance().inject(Context.current(), headers, Map::put);
            return headers;
        }
    }
}

package io.github.orderedoutbox;

import java.sql.Connection;
import java.util.Objects;

/** What an inbox does with one event type. In Spring Boot, declare each as a bean. */
public final class Handler {
    /**
     * Applies an event.
     *
     * @param <T> the type of the payload
     */
    @FunctionalInterface
    public interface Function<T> {
        /**
         * Writes the event's effect in the transaction, which the inbox commits afterwards. Any exception rolls it
         * back, and the event is retried, unless it is a {@link PermanentFailureException}.
         *
         * @param tx works only during this call, and refuses to commit or roll back
         * @see DeferralException
         */
        void apply(Event<T> event, Connection tx) throws Exception;
    }

    /** Without an aggregate type, it is the fallback for its event type. */
    record Route(String eventType, String aggregateType) {}

    private final Route route;
    private final Function<Body> function;

    private Handler(Route route, Function<Body> function) {
        this.route = route;
        this.function = function;
    }

    /** Calls the function for each event of this type and aggregate type that is not a duplicate. */
    public static <T> Handler of(EventType<T> type, Function<T> function) {
        Objects.requireNonNull(function, "function");
        return new Handler(
                new Route(type.name(), type.aggregateType()),
                (event, tx) -> function.apply(event.withPayload(type.codec().decode(event.payload())), tx));
    }

    /**
     * Lets events of this type pass, unless their aggregate type has a handler for them. An event without any handler
     * fails, and blocks its aggregate.
     */
    public static Handler ignoring(String eventType) {
        return new Handler(new Route(Objects.requireNonNull(eventType, "eventType"), null), (_, _) -> {});
    }

    Route route() {
        return route;
    }

    void apply(Event<Body> event, Connection tx) throws Exception {
        function.apply(event, tx);
    }
}

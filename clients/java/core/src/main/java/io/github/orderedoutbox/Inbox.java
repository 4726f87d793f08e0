package io.github.orderedoutbox;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;

/** Handles the dispatcher's requests, so that each event takes effect once and in order. It is thread-safe. */
public final class Inbox {
    static final System.Logger LOG = System.getLogger(Inbox.class.getName());

    private static final int MAX_BODY_BYTES = 10 << 20;

    private final TransactionRunner transactions;
    private final Schema schema;
    private final Secrets secrets;
    private final Duration timeout;
    private final boolean isBatching;
    private final Map<Handler.Route, Handler> handlers;

    private Inbox(Builder builder) {
        transactions = builder.transactions;
        schema = new Schema("inbox", builder.schema);
        secrets = new Secrets(builder.secrets);
        timeout = builder.timeout;
        isBatching = builder.isBatching;
        handlers = Map.copyOf(builder.handlers);
    }

    /** Starts an inbox that takes a connection from this pool for each event. Do not pass a transaction-aware proxy. */
    public static Builder builder(DataSource dataSource) {
        return builder(new JdbcTransactionRunner(Objects.requireNonNull(dataSource, "dataSource")));
    }

    /** Starts an inbox whose transactions belong to a framework. */
    public static Builder builder(TransactionRunner transactions) {
        return new Builder(Objects.requireNonNull(transactions, "transactions"));
    }

    /**
     * Verifies a POST request, applies its events, commits, and returns what to respond. A failure of the handler is
     * logged, and becomes a response too.
     *
     * @param body the raw body, which nothing has read yet
     * @param header returns the request's header of that name in any case, or null
     * @throws IOException if the body cannot be read
     */
    public Response handle(InputStream body, UnaryOperator<String> header) throws IOException {
        byte[] bytes = body.readNBytes(MAX_BODY_BYTES + 1);
        if (bytes.length > MAX_BODY_BYTES) {
            return Response.failure(413, "the body is above 10 MiB, which no dispatcher sends");
        }
        String text = new String(bytes, StandardCharsets.UTF_8);
        try {
            secrets.verify(text, header);
        } catch (BadRequestException error) {
            return Response.failure(error.status(), error.getMessage());
        }

        boolean allowsSeveral = transactions.allowsSeveralEvents();
        Response response = apply(text, allowsSeveral);
        return isBatching && allowsSeveral
                ? response.withHeader("Outbox-Batch", Integer.toString(Batch.MAX_MESSAGES))
                : response;
    }

    private Response apply(String body, boolean allowsSeveral) {
        try {
            List<Response> results = new Batch(deliveries(body), timeout).run(transactions, allowsSeveral);
            return Envelope.isBatch(body) ? Response.ofBatch(results) : results.getFirst();
        } catch (BadRequestException error) {
            return Response.failure(error.status(), error.getMessage());
        }
    }

    /**
     * Stores an external event, such as a provider's webhook, for the dispatcher to deliver. It commits in a
     * transaction of its own, and needs the inbox's receiver role.
     *
     * @param source your name for the provider: up to 100 letters, digits, underscores, dots and hyphens
     * @param id the provider's id of this event. A repeat has the same source and id
     * @param aggregateType selects the handler, together with the event type
     * @param aggregateId the order key. Its events are applied in the order of their arrival
     * @param type the event type
     * @param body text of up to 1 MiB
     * @return false for a repeat. Acknowledge it either way
     * @throws InvalidMessageException if an argument is null or breaks a limit
     */
    public boolean receive(String source, String id, String aggregateType, String aggregateId, String type, String body)
            throws SQLException {
        var mode = ExternalEvent.Mode.PENDING;
        return new ExternalEvent(mode, schema, timeout, source, id, aggregateType, aggregateId, type, body)
                .store(transactions);
    }

    /**
     * Like {@link #receive}, but an event that this inbox neither handles nor ignores is stored as skipped. So a
     * provider's new event type blocks nothing. {@code outbox status} counts such events, and {@code outbox unskip} has
     * them applied later.
     *
     * @throws IllegalStateException if this inbox has no handler at all
     */
    public boolean receiveOrSkip(
            String source, String id, String aggregateType, String aggregateId, String type, String body)
            throws SQLException {
        if (handlers.isEmpty()) {
            throw new IllegalStateException("this inbox has no handler, so it would skip every event: "
                    + "call receiveOrSkip on the inbox that handles them, or call receive");
        }
        boolean isHandled = handlers.containsKey(new Handler.Route(type, aggregateType))
                || handlers.containsKey(new Handler.Route(type, null));
        var mode = isHandled ? ExternalEvent.Mode.PENDING : ExternalEvent.Mode.SKIPPED;
        return new ExternalEvent(mode, schema, timeout, source, id, aggregateType, aggregateId, type, body)
                .store(transactions);
    }

    /**
     * Checks now what the first request would check. Call it at startup, after your migrations. It logs a
     * warning if the schema suffices, but this package has a newer one.
     *
     * @throws OutdatedSchemaException if the schema needs a migration, which the message names
     * @throws UnlistedEventTypeException if the inbox would discard an event type that has a handler
     */
    public void checkSchema(Connection connection) throws SQLException {
        schema.check(connection);

        // The route of an ignored type has no aggregate type.
        List<String> handled = handlers.keySet().stream()
                .filter(route -> route.aggregateType() != null)
                .map(Handler.Route::eventType)
                .toList();
        schema.checkEventTypes(connection, handled);
    }

    Delivery accept(String body, UnaryOperator<String> header) {
        secrets.verify(body, header);
        return deliveries(body).getFirst();
    }

    private List<Delivery> deliveries(String body) {
        return Envelope.parseAll(body).stream()
                .map(envelope -> new Delivery(schema, handlers, envelope))
                .toList();
    }

    Schema schema() {
        return schema;
    }

    Secrets secrets() {
        return secrets;
    }

    /** The settings of an {@link Inbox}. Only the secrets have no default. */
    public static final class Builder {
        private final TransactionRunner transactions;
        private final Map<Handler.Route, Handler> handlers = new HashMap<>();
        private String schema = "inbox";
        private List<String> secrets = List.of();
        private Duration timeout = Duration.ofSeconds(10);
        private boolean isBatching = true;

        private Builder(TransactionRunner transactions) {
            this.transactions = transactions;
        }

        /** Sets the schema of the inbox. The default is {@code inbox}. */
        public Builder schema(String name) {
            schema = name;
            return this;
        }

        /** Sets the signing secret, or two during a rotation. Each is {@code whsec_} followed by Base64. */
        public Builder secrets(String... values) {
            secrets = Arrays.asList(values.clone());
            return this;
        }

        /** Sets when a request gives up its transaction. The default is 10 s, like {@code --publish-timeout}. */
        public Builder timeout(Duration limit) {
            if (limit.toMillis() < 1 || limit.compareTo(Duration.ofDays(1)) > 0) {
                throw new IllegalArgumentException("the timeout is out of range: use 1 ms to 1 day");
            }
            timeout = limit;
            return this;
        }

        /**
         * Sets whether the inbox asks for several events per request. The default is true. Each event has its own
         * transaction either way.
         */
        public Builder batching(boolean isEnabled) {
            isBatching = isEnabled;
            return this;
        }

        /** Adds the one handler of an event type. */
        public Builder handler(Handler handler) {
            if (handlers.putIfAbsent(handler.route(), handler) != null) {
                throw new IllegalArgumentException(
                        "the event type " + handler.route().eventType() + " has two handlers: merge them into one");
            }
            return this;
        }

        /**
         * Returns the inbox, without connecting.
         *
         * @throws IllegalArgumentException if a secret is missing or malformed
         */
        public Inbox build() {
            return new Inbox(this);
        }
    }
}

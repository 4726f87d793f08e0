package io.github.orderedoutbox;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;

/** Applies one event unless it is a duplicate, and checks that its transaction has survived. */
final class Delivery implements TransactionRunner.Work {
    private final Schema schema;
    private final Map<Handler.Route, Handler> handlers;
    private final Envelope envelope;
    private String transactionId;
    private boolean isBehindEarlierRequest;
    private boolean isReadOnly;

    Delivery(Schema schema, Map<Handler.Route, Handler> handlers, Envelope envelope) {
        this.schema = schema;
        this.handlers = handlers;
        this.envelope = envelope;
    }

    @Override
    public void apply(Connection connection) throws Exception {
        schema.require(connection);
        if (!record(connection)) {
            return;
        }
        Event<Body> event = envelope.event();
        Handler handler = handlers.getOrDefault(
                new Handler.Route(event.type(), event.aggregateType()),
                handlers.get(new Handler.Route(event.type(), null)));
        if (handler == null) {
            throw new IllegalStateException("the event type " + event.type() + " has no handler for the aggregate type "
                    + event.aggregateType() + ": add Handler.of or Handler.ignoring");
        }
        try (var lent = new LentConnection(connection, event)) {
            handler.apply(event, lent.proxy());
        }
    }

    /** Returns whether the event is new. */
    private boolean record(Connection connection) throws SQLException {
        String query = "SELECT " + schema.identifier() + ".outbox_apply(?)::text, pg_current_xact_id()::text";
        try {
            String[] row =
                    Sql.rows(connection, query, envelope.idempotencyKey()).getFirst();
            transactionId = row[1];
            return Boolean.parseBoolean(row[0]);
        } catch (SQLException error) {
            isBehindEarlierRequest = "55P03".equals(error.getSQLState());
            isReadOnly = Sql.abortIfReadOnly(connection, error);
            throw error;
        }
    }

    /** COMMIT would report success in both cases. */
    @Override
    public void verify(Connection connection) throws SQLException {
        try {
            if (!Sql.value(connection, "SELECT pg_current_xact_id()::text").equals(transactionId)) {
                throw new IllegalStateException("the handler ended its transaction: remove its COMMIT or ROLLBACK");
            }
        } catch (SQLException error) {
            if ("25P02".equals(error.getSQLState())) {
                throw new IllegalStateException(
                        "the handler caught an SQL error that aborted its transaction: rethrow it, or use a savepoint",
                        error);
            }
            throw error;
        }
    }

    /** Covers more than {@link #apply}, because a flush or a before-commit listener can enqueue too. */
    Tracing.Scope enterTrace() {
        return Tracing.enter(envelope.event());
    }

    Delivery asUnordered() {
        return new Delivery(
                schema,
                handlers,
                new Envelope(envelope.idempotencyKey(), envelope.event().asUnordered()));
    }

    boolean isBehindEarlierRequest() {
        return isBehindEarlierRequest;
    }

    /** Returns whether the database has refused the record because it is read-only. */
    boolean isReadOnly() {
        return isReadOnly;
    }

    @Override
    public String toString() {
        Event<Body> event = envelope.event();
        return event.type() + " " + event.source() + "/" + event.id() + " of " + event.aggregateId();
    }
}

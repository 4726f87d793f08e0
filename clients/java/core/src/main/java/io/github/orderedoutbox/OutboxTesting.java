package io.github.orderedoutbox;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.Arrays;
import java.util.List;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** Helpers for any test framework. They need no running program, but a role that owns the tables. */
public final class OutboxTesting {
    private static final String DESCRIBE = """
            SELECT concat_ws(' ', aggregate_type, aggregate_id, event_type, payload::jsonb,
                             nullif(headers::jsonb - '{traceparent,tracestate,outbox-cause}'::text[], '{}'),
                             CASE WHEN NOT ordered THEN 'unordered' END)
            FROM %s ORDER BY aggregate_id COLLATE "C", place""";

    // An unordered message has its id appended to the aggregate's. now() identifies the transaction.
    private static final String WRITTEN = """
            (SELECT aggregate_type, event_type, payload, headers, ordered, id AS place,
                    CASE WHEN ordered THEN aggregate_id ELSE regexp_replace(aggregate_id, '#[0-9]+$', '') END
                        AS aggregate_id
             FROM %s.outbox WHERE id > ? AND (? OR created_at = now())) AS m""";

    /** Code under test. */
    @FunctionalInterface
    public interface Action {
        /** Runs it. */
        void run() throws Exception;
    }

    private OutboxTesting() {}

    /**
     * Asserts that the action enqueues exactly these messages, in this order within each aggregate. Times, the
     * trace context and the cause are not compared.
     *
     * @param connection if it is in a transaction, only the messages of that transaction count; in auto-commit mode,
     *     all that are committed during the action
     */
    public static void assertEnqueues(Connection connection, Outbox outbox, Action action, Message<?>... expected)
            throws Exception {
        outbox.schema().requireCurrent(connection);
        String schema = outbox.schema().identifier();
        long lastId = Long.parseLong(Sql.value(connection, "SELECT coalesce(max(id), 0) FROM " + schema + ".outbox"));
        action.run();
        List<Row> rows = Arrays.stream(expected).map(Row::of).toList();
        List<String> wanted = describe(connection, Row.TABLE, Row.toJson(rows));
        List<String> actual = describe(connection, WRITTEN.formatted(schema), lastId, connection.getAutoCommit());
        if (!actual.equals(wanted)) {
            throw new AssertionError("expected the messages\n  " + wanted + "\nbut found\n  " + actual);
        }
    }

    private static List<String> describe(Connection connection, String table, Object... parameters)
            throws SQLException {
        return Sql.rows(connection, DESCRIBE.formatted(table), parameters).stream()
                .map(row -> row[0])
                .toList();
    }

    /**
     * Delivers a signed request to the inbox twice, inside the test's transaction. If the handler throws, this undoes
     * its writes and throws the same exception. No timeout applies, so a debugger can stop there.
     */
    public static void deliver(Connection tx, Inbox inbox, Message<?> message) throws Exception {
        deliver(tx, inbox, message, () -> {});
    }

    /** Like {@link #deliver(Connection, Inbox, Message)}, and calls {@code flush} after each delivery, for an ORM. */
    public static void deliver(Connection tx, Inbox inbox, Message<?> message, Action flush) throws Exception {
        if (tx.getAutoCommit()) {
            throw new NoTransactionException("the test's connection is in auto-commit mode: call setAutoCommit(false)");
        }
        inbox.schema().requireCurrent(tx);
        Row row = Row.of(message);
        String[] request = Sql.rows(
                        tx,
                        "SELECT body, headers FROM " + inbox.schema().identifier()
                                + ".outbox_test_request(?, ?, ?, ?::jsonb, ?::jsonb, ?)",
                        row.aggregateType(),
                        row.aggregateId(),
                        row.eventType(),
                        row.payload(),
                        row.headers(),
                        inbox.secrets().first())
                .get(0);
        JsonNode headers = JsonMapper.shared().readTree(request[1]);
        for (int copy = 0; copy < 2; copy++) {
            applyInSavepoint(
                    tx, inbox.accept(request[0], name -> headers.get(name).asString()), flush);
        }
    }

    private static void applyInSavepoint(Connection tx, Delivery delivery, Action flush) throws Exception {
        Savepoint savepoint = tx.setSavepoint();
        Tracing.Scope trace = delivery.enterTrace();
        try (trace) {
            delivery.apply(tx);
            flush.run();
            delivery.verify(tx);
        } catch (Throwable error) {
            try {
                tx.rollback(savepoint);
            } catch (SQLException lost) {
                error.addSuppressed(lost);
            }
            throw error;
        }
        tx.releaseSavepoint(savepoint);
    }
}

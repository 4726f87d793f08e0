package io.github.orderedoutbox;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/**
 * Helpers for any test framework. They need no running program, but a role that owns the tables.
 */
public final class OutboxTesting {
    private static final String DESCRIBE = """
            SELECT concat_ws(' ', aggregate_type, aggregate_id, event_type, payload::jsonb,
                             nullif(headers::jsonb - '{traceparent,tracestate,outbox-cause}'::text[], '{}'),
                             CASE WHEN NOT ordered THEN 'unordered' END)
            FROM %s ORDER BY aggregate_id COLLATE "C", place""";

    // An unordered message has its id appended to the aggregate's. A transaction is known by its now().
    // A stored-once message that a test delivers has the source "test".
    private static final String WRITTEN = """
            (SELECT aggregate_type, event_type, payload, headers, ordered, id AS place,
                    CASE WHEN ordered THEN aggregate_id ELSE regexp_replace(aggregate_id, '#[0-9]+$', '') END
                        AS aggregate_id
             FROM %s.outbox WHERE id > ? AND headers ->> 'outbox:source' IS DISTINCT FROM 'test' AND %s) AS m""";

    private static final String IN_TESTS_TRANSACTION = "created_at = CAST(? AS timestamptz)";
    private static final String COMMITTED = "created_at <> now()";

    private static final String OPT_OUT = ". If that is intended, set rollbackCheck(false)";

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
     * @param connection if it is in a transaction, only the messages of that transaction count, and none of one that
     *     the action begins afterwards; in auto-commit mode, all that are committed during the action
     */
    public static void assertEnqueues(Connection connection, Outbox outbox, Action action, Message<?>... expected)
            throws Exception {
        assertEnqueues(connection, outbox, new TestOptions(), action, expected);
    }

    /**
     * Like {@link #assertEnqueues(Connection, Outbox, Action, Message...)}. In a transaction, it also fails if the
     * action's only change was committed through one of {@link TestOptions#otherDatabases}.
     */
    public static void assertEnqueues(
            Connection connection, Outbox outbox, TestOptions options, Action action, Message<?>... expected)
            throws Exception {
        outbox.schema().require(connection);
        String schema = outbox.schema().identifier();
        boolean hasTransaction = !connection.getAutoCommit();
        String[] start = Sql.rows(connection, "SELECT coalesce(max(id), 0), now()::text FROM " + schema + ".outbox")
                .getFirst();
        long lastId = Long.parseLong(start[0]);
        Action flushed = () -> {
            action.run();
            options.flush.run();
        };
        if (hasTransaction && expected.length > 0 && options.rollbackCheck && !options.others.isEmpty()) {
            checkChangeIsInside(connection, options, flushed);
        } else {
            flushed.run();
        }
        List<Row> rows = Arrays.stream(expected).map(Row::toTest).toList();
        List<String> wanted = describe(connection, Row.TABLE, Row.toJson(rows));
        List<String> actual = hasTransaction
                ? describe(connection, WRITTEN.formatted(schema, IN_TESTS_TRANSACTION), lastId, start[1])
                : describe(connection, WRITTEN.formatted(schema, COMMITTED), lastId);
        if (!actual.equals(wanted)) {
            throw new AssertionError("expected the messages\n  " + wanted + "\nbut found\n  " + actual
                    + (hasTransaction ? "\nin the test's transaction" : "\namong those that were committed"));
        }
    }

    /** A write elsewhere, such as an audit log, is fine if the message's transaction has a change of its own. */
    private static void checkChangeIsInside(Connection tx, TestOptions options, Action action) throws Exception {
        Callable<TableStates> outside = () -> TableStates.outside(tx, options.others);
        TableStates insideBefore = TableStates.of(tx, List.of());
        TableStates before = outside.call();
        action.run();
        TableStates after = outside.call();
        Set<String> tables = after.changedSince(before);
        tables.removeIf(table -> table.endsWith(".outbox"));
        if (!tables.isEmpty()
                && TableStates.of(tx, List.of()).changedSince(insideBefore).stream()
                        .allMatch(table -> table.endsWith(".outbox") || tables.contains(table))) {
            after.failIfQuiet(
                    outside,
                    "the change to " + tables + " was committed without the message: write both in one transaction"
                            + OPT_OUT);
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
     *
     * <p>The rollback check comes first: one more delivery is rolled back, and no table may have kept a write.
     */
    public static void deliver(Connection tx, Inbox inbox, Message<?> message) throws Exception {
        deliver(tx, inbox, message, new TestOptions());
    }

    /** Like {@link #deliver(Connection, Inbox, Message)}, with options. */
    public static void deliver(Connection tx, Inbox inbox, Message<?> message, TestOptions options) throws Exception {
        if (tx.getAutoCommit()) {
            throw new NoTransactionException("the test's connection is in auto-commit mode: call setAutoCommit(false)");
        }
        inbox.schema().require(tx);
        Supplier<Delivery> request = request(tx, inbox, message);
        if (options.rollbackCheck) {
            checkRollback(tx, request.get(), options);
        }
        for (int copy = 0; copy < 2; copy++) {
            tx.releaseSavepoint(applyInSavepoint(tx, request.get(), options.flush));
        }
    }

    private static void checkRollback(Connection tx, Delivery delivery, TestOptions options) throws Exception {
        Callable<TableStates> reader = () -> TableStates.of(tx, options.others);
        TableStates before = reader.call();
        Savepoint savepoint = applyInSavepoint(tx, delivery, options.flush);
        tx.rollback(savepoint);
        tx.releaseSavepoint(savepoint);
        options.clear.run();
        TableStates after = reader.call();
        Set<String> tables = after.changedSince(before);
        if (!tables.isEmpty()) {
            after.failIfQuiet(
                    reader,
                    "the handler wrote to " + tables + " outside its transaction, so a retry would write again:"
                            + " use no other connection, DataSource or transaction" + OPT_OUT);
        }
    }

    private static Supplier<Delivery> request(Connection tx, Inbox inbox, Message<?> message) throws SQLException {
        Row row = Row.toTest(message);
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
                .getFirst();
        JsonNode headers = JsonMapper.shared().readTree(request[1]);
        return () -> {
            Delivery delivery =
                    inbox.accept(request[0], name -> headers.get(name).asString());
            return message.ordered() ? delivery : delivery.asUnordered();
        };
    }

    /** Returns the savepoint, which is still open. */
    private static Savepoint applyInSavepoint(Connection tx, Delivery delivery, Action flush) throws Exception {
        Savepoint savepoint = tx.setSavepoint();
        try (var _ = delivery.enterTrace()) {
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
        return savepoint;
    }
}

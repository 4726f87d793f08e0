package io.github.orderedoutbox;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Objects;

/** Writes messages in the transaction of a business change. It is thread-safe: create one, and share it. */
public final class Outbox {
    private static final String ENQUEUE_ONE =
            "SELECT %s.outbox_enqueue_text(?, ?, ?, ?, ?, coalesce(CAST(? AS timestamptz), now()), ?)";

    // The sort locks aggregates in one order, so that two batches cannot deadlock.
    private static final String ENQUEUE_MANY = """
            SELECT m.place, %s.outbox_enqueue_text(m.aggregate_type, m.aggregate_id, m.event_type, m.payload,
                                                   m.headers, coalesce(m.available_at, now()), m.ordered)
            FROM %s
            ORDER BY m.aggregate_id COLLATE "C", m.place""";

    private final Schema schema;
    private final boolean needsTransaction;

    /** Uses the outbox in the schema {@code public}. */
    public Outbox() {
        this("public");
    }

    /** Uses the outbox in this schema. */
    public Outbox(String schema) {
        this(new Schema("outbox", schema), true);
    }

    private Outbox(Schema schema, boolean needsTransaction) {
        this.schema = schema;
        this.needsTransaction = needsTransaction;
    }

    /** Returns an outbox that also accepts auto-commit mode, for a message that belongs to no other change. */
    public Outbox withoutTransaction() {
        return new Outbox(schema, false);
    }

    /**
     * Writes a message, and returns its id. This locks its aggregate until the transaction ends, so enqueue last and
     * commit soon. After any exception, roll back.
     *
     * @throws NoTransactionException if the connection is in auto-commit mode or read-only
     * @throws InvalidMessageException if the message could never be delivered, or its payload would lose a field
     * @throws LockTimeoutException if {@code lock_timeout} expires
     * @throws OutdatedSchemaException if the schema needs a migration
     */
    public long enqueue(Connection tx, Message<?> message) throws SQLException {
        return enqueueAll(tx, List.of(message)).getFirst();
    }

    /** Like {@link #enqueue}, for many messages in one statement. Returns their ids in the same order. */
    public List<Long> enqueueAll(Connection tx, List<? extends Message<?>> messages) throws SQLException {
        if (needsTransaction && tx.getAutoCommit()) {
            throw new NoTransactionException("the connection is in auto-commit mode, so the message would survive a"
                    + " rollback: call setAutoCommit(false), or use withoutTransaction()");
        }
        List<Row> rows =
                messages.stream().map(message -> Row.toEnqueue(message, tx)).toList();
        schema.require(tx);
        try {
            return rows.size() == 1 ? List.of(insertOne(tx, rows.getFirst())) : insertMany(tx, rows);
        } catch (SQLException error) {
            throwIfTyped(error);
            throw error;
        }
    }

    /**
     * Checks now what the first {@link #enqueue} would check. Call it at startup, after your migrations. It logs a
     * warning if the schema suffices, but this package has a newer one.
     *
     * @throws OutdatedSchemaException if the schema needs a migration, which the message names
     */
    public void checkSchema(Connection connection) throws SQLException {
        schema.check(connection);
    }

    Schema schema() {
        return schema;
    }

    private long insertOne(Connection tx, Row row) throws SQLException {
        return Long.parseLong(Sql.value(
                tx,
                ENQUEUE_ONE.formatted(schema.identifier()),
                row.aggregateType(),
                row.aggregateId(),
                row.eventType(),
                row.payload(),
                row.headers(),
                row.availableAt(),
                row.ordered()));
    }

    private List<Long> insertMany(Connection tx, List<Row> rows) throws SQLException {
        var ids = new Long[rows.size()];
        for (String[] result : Sql.rows(tx, ENQUEUE_MANY.formatted(schema.identifier(), Row.TABLE), Row.toJson(rows))) {
            ids[Integer.parseInt(result[0]) - 1] = Long.valueOf(result[1]);
        }
        return List.of(ids);
    }

    private static void throwIfTyped(SQLException error) {
        String state = Objects.toString(error.getSQLState(), "");
        String reason = Sql.reason(error);
        if (state.equals("23514")) {
            throw new InvalidMessageException(reason);
        } else if (state.startsWith("22")) {
            throw new InvalidMessageException("PostgreSQL cannot store the message (SQLSTATE " + state
                    + "): remove NUL characters, and check the range of its numbers and its time");
        } else if (state.equals("55P03")) {
            throw new LockTimeoutException(reason, error);
        } else if (state.equals("25006")) {
            throw new NoTransactionException("the transaction is read-only: enqueue in one that can write");
        }
    }
}

package io.github.orderedoutbox;

import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Objects;

/** Stores an event that comes from no outbox. */
final class ExternalEvent implements TransactionRunner.Work {
    /** How it is stored. */
    enum Mode {
        PENDING("outbox_receive_event"),
        SKIPPED("outbox_receive_unhandled_event");

        private final String function;

        Mode(String function) {
            this.function = function;
        }
    }

    private final Mode mode;
    private final Schema schema;
    private final String timeoutMillis;
    private final Object[] arguments;
    private boolean isStored;

    /** The arguments are those of {@code outbox_receive_event}. */
    ExternalEvent(Mode mode, Schema schema, Duration timeout, String... arguments) {
        for (String argument : arguments) {
            // The driver would send a question mark instead.
            if (argument != null && !StandardCharsets.UTF_8.newEncoder().canEncode(argument)) {
                throw new InvalidMessageException(
                        "the event has half of a surrogate pair: cut strings only between code points");
            }
        }
        this.mode = mode;
        this.schema = schema;
        this.timeoutMillis = Long.toString(timeout.toMillis());
        this.arguments = arguments;
    }

    boolean store(TransactionRunner transactions) throws SQLException {
        try {
            transactions.run(this);
        } catch (SQLException | RuntimeException error) {
            throw error;
        } catch (Exception error) {
            if (error instanceof InterruptedException) {
                Thread.currentThread().interrupt();
            }
            throw new SQLException("the transaction runner failed: do not acknowledge the event", error);
        }
        return isStored;
    }

    @Override
    public void apply(Connection connection) throws SQLException {
        try (var statement = connection.createStatement()) {
            statement.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
        }
        Sql.rows(connection, Attempt.LIMIT, timeoutMillis, timeoutMillis);
        schema.require(connection);
        String query = "SELECT " + schema.identifier() + "." + mode.function + "(?, ?, ?, ?, ?, ?)::text";
        try {
            isStored = Boolean.parseBoolean(Sql.value(connection, query, arguments));
        } catch (SQLException error) {
            Sql.abortIfReadOnly(connection, error);
            String state = Objects.toString(error.getSQLState(), "");
            if (state.equals("23514") || state.startsWith("22")) {
                throw new InvalidMessageException(Sql.reason(error));
            } else if (state.equals("55P03")) {
                throw new LockTimeoutException(Sql.reason(error), error);
            }
            throw error;
        }
    }

    /** A framework's callback may have swallowed an error. COMMIT would then report success, but a query fails. */
    @Override
    public void verify(Connection connection) throws SQLException {
        Sql.value(connection, "SELECT 1");
    }
}

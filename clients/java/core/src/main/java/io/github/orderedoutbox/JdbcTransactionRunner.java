package io.github.orderedoutbox;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/** Runs each transaction on a connection of its own. */
record JdbcTransactionRunner(DataSource dataSource) implements TransactionRunner {
    @Override
    public void run(Work work) throws Exception {
        boolean isCommitted = false;
        try (Connection connection = dataSource.getConnection()) {
            boolean wasAutoCommit = connection.getAutoCommit();
            connection.setAutoCommit(false);
            try {
                work.apply(connection);
                work.verify(connection);
                connection.commit();
                isCommitted = true;
            } catch (Throwable error) {
                try {
                    connection.rollback();
                    connection.setAutoCommit(wasAutoCommit);
                } catch (SQLException lost) {
                    error.addSuppressed(lost);
                }
                throw error;
            }
            connection.setAutoCommit(wasAutoCommit);
        } catch (SQLException error) {
            // Reporting a failure after the commit would contradict the record, and make a gate.
            if (!isCommitted) {
                throw error;
            }
        }
    }
}

package io.github.orderedoutbox;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import javax.sql.DataSource;

/** A fingerprint of every table, by the connection or data source through which it was read. */
record TableStates(Map<Object, Map<String, String>> bySource) {
    private static final String QUERY = Sql.resource("table_states.sql");
    private static final String TRANSACTION = "SELECT concat_ws(' ', pg_backend_pid(), now())";

    /** As the test's transaction sees its database, and as new transactions see the others. */
    static TableStates of(Connection tx, List<DataSource> others) {
        TableStates states = outside(tx, others);
        states.add(tx, () -> read(tx));
        return states;
    }

    /** Only as new transactions see these databases. */
    static TableStates outside(Connection tx, List<DataSource> dataSources) {
        var states = new TableStates(new HashMap<>());
        dataSources.forEach(dataSource -> states.add(dataSource, () -> readOutside(tx, dataSource)));
        return states;
    }

    Set<String> changedSince(TableStates earlier) {
        var tables = new TreeSet<String>();
        bySource.forEach((source, now) -> {
            Map<String, String> before = earlier.bySource.getOrDefault(source, now);
            Stream.concat(now.keySet().stream(), before.keySet().stream())
                    .filter(table -> !Objects.equals(now.get(table), before.get(table)))
                    .forEach(tables::add);
        });
        return tables;
    }

    /** Fails, unless the tables go on changing: then other tests may have made the writes. */
    void failIfQuiet(Callable<TableStates> reader, String problem) throws Exception {
        Thread.sleep(1000);
        if (reader.call().changedSince(this).isEmpty()) {
            throw new AssertionError(problem);
        }
        Inbox.LOG.log(Level.WARNING, "unless another test is writing to this database, " + problem);
    }

    /** Leaves out, with a warning, a database that it cannot read. */
    private void add(Object source, Callable<Map<String, String>> reader) {
        try {
            bySource.put(source, reader.call());
        } catch (Exception error) {
            Inbox.LOG.log(Level.WARNING, "the rollback check cannot read a database, and skips it", error);
        }
    }

    private static Map<String, String> readOutside(Connection tx, DataSource dataSource) throws SQLException {
        try (Connection connection = dataSource.getConnection()) {
            // A transaction-aware proxy returns the test's own connection.
            if (!connection.getMetaData().getDatabaseProductName().equals("PostgreSQL")
                    || Sql.value(connection, TRANSACTION).equals(Sql.value(tx, TRANSACTION))) {
                return Map.of();
            }
            boolean wasAutoCommit = connection.getAutoCommit();
            connection.setAutoCommit(false);
            try {
                return read(connection);
            } finally {
                connection.rollback();
                connection.setAutoCommit(wasAutoCommit);
            }
        }
    }

    /** Rolls back to a savepoint, to release its locks. */
    private static Map<String, String> read(Connection tx) throws SQLException {
        Savepoint savepoint = tx.setSavepoint();
        try {
            // The test's own transaction may hold a table, as after TRUNCATE.
            String database = Sql.value(tx, "SELECT current_database(), set_config('lock_timeout', '1s', true)");
            var states = new HashMap<String, String>();
            for (String[] row : Sql.rows(tx, Sql.value(tx, QUERY))) {
                states.put(database + "." + row[0], row[1]);
            }
            return states;
        } finally {
            tx.rollback(savepoint);
            tx.releaseSavepoint(savepoint);
        }
    }
}

package io.github.orderedoutbox;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;

/** Runs a query, and returns its rows as text. */
final class Sql {
    private Sql() {}

    static List<String[]> rows(Connection connection, String query, Object... parameters) throws SQLException {
        try (var statement = connection.prepareStatement(query)) {
            for (int index = 0; index < parameters.length; index++) {
                statement.setObject(index + 1, parameters[index]);
            }
            try (ResultSet result = statement.executeQuery()) {
                var rows = new ArrayList<String[]>();
                while (result.next()) {
                    var row = new String[result.getMetaData().getColumnCount()];
                    for (int index = 0; index < row.length; index++) {
                        row[index] = result.getString(index + 1);
                    }
                    rows.add(row);
                }
                return rows;
            }
        }
    }

    /**
     * Closes the connection if PostgreSQL has refused to write on it, and returns whether it has. After a switchover,
     * a pool would keep its connections to a standby, although new ones reach the primary.
     */
    static boolean abortIfReadOnly(Connection connection, SQLException error) {
        if (!"25006".equals(error.getSQLState())) {
            return false;
        }
        try {
            // The rollback then fails, and the pool discards the connection.
            connection.abort(Runnable::run);
        } catch (SQLException failure) {
            error.addSuppressed(failure);
        }
        return true;
    }

    /** Returns the first line of the message, since the later ones can quote a payload. */
    static String reason(SQLException error) {
        return String.valueOf(error.getMessage()).lines().findFirst().orElse("");
    }

    /** Returns a file of {@code clients/go/sql}, which the build copies. */
    static String resource(String file) {
        try (InputStream text = Sql.class.getResourceAsStream(file)) {
            return new String(text.readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static String value(Connection connection, String query, Object... parameters) throws SQLException {
        return rows(connection, query, parameters).getFirst()[0];
    }
}

package io.github.orderedoutbox;

import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import tools.jackson.databind.json.JsonMapper;

/** The PostgreSQL schema of an outbox or an inbox. */
final class Schema {
    /** The oldest version that this package works with. */
    private static final int REQUIRED_VERSION = 50;

    /** It added {@code outbox_discarded_among}. */
    private static final int EVENT_TYPES_VERSION = 63;

    // The catalog works for every role, and after a schema-only dump.
    private static final String VERSION = """
            SELECT coalesce(pg_get_expr(d.adbin, d.adrelid), '0')::integer,
                   CASE WHEN EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS o ON o.oid = t.tgrelid
                                     WHERE t.tgname = 'outbox_inbox' AND o.relname = 'outbox'
                                       AND o.relnamespace = n.oid)
                        THEN 'inbox' ELSE 'outbox' END
            FROM pg_class AS c
            JOIN pg_namespace AS n ON n.oid = c.relnamespace
            JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'version'
            LEFT JOIN pg_attrdef AS d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
            WHERE n.nspname = ? AND c.relname = 'outbox_migrations'""";

    private final String kind;
    private final String name;
    private volatile int knownVersion;

    /** A handler of stored-once messages uses the schema of an outbox. */
    private volatile boolean hasOutbox;

    /** The kind is {@code outbox} or {@code inbox}. */
    Schema(String kind, String name) {
        if (name.isEmpty() || name.contains("\0") || name.getBytes(StandardCharsets.UTF_8).length > 63) {
            throw new IllegalArgumentException("the schema's name is invalid: use 1 to 63 bytes, without NUL");
        }
        this.kind = kind;
        this.name = name;
    }

    String identifier() {
        return '"' + name.replace("\"", "\"\"") + '"';
    }

    /** Has no dollar sign, which could end the quoted script around it or start a placeholder of Flyway. */
    String literal() {
        return "E'" + name.replace("\\", "\\\\").replace("'", "''").replace("$", "\\044") + "'";
    }

    void require(Connection connection) throws SQLException {
        if (knownVersion >= REQUIRED_VERSION) {
            return;
        }
        var rows = Sql.rows(connection, VERSION, name);
        if (rows.isEmpty()) {
            String remedy = remedy();
            if (kind.equals("inbox") && !name.equals("inbox")) {
                remedy += "; if it is your outbox's schema, install only the outbox";
            }
            throw new OutdatedSchemaException(
                    "nothing is installed in the schema " + identifier() + ": check the name, and " + remedy);
        }
        hasOutbox = rows.getFirst()[1].equals("outbox");
        knownVersion = Integer.parseInt(rows.getFirst()[0]);
        if (knownVersion < REQUIRED_VERSION) {
            throw new OutdatedSchemaException("the schema " + identifier() + " is older than version "
                    + REQUIRED_VERSION + ", which this package needs: " + remedy());
        }
    }

    /** For the start of an application, where a newer migration is worth a warning. */
    void check(Connection connection) throws SQLException {
        require(connection);
        if (knownVersion < Migrations.newestVersion()) {
            Inbox.LOG.log(
                    Level.WARNING,
                    "the schema " + identifier() + " has version " + knownVersion
                            + ", and this package has a newer one: " + remedy());
        }
    }

    /** Throws if the inbox would discard an event type that has a handler. */
    void checkEventTypes(Connection connection, List<String> handled) throws SQLException {
        if (knownVersion < EVENT_TYPES_VERSION) {
            return;
        }
        String problem = Sql.value(
                connection,
                "SELECT " + identifier() + ".outbox_discarded_among(?)",
                connection.createArrayOf("text", handled.toArray()));
        if (problem != null) {
            throw new UnlistedEventTypeException(problem);
        }
    }

    private String remedy() {
        String installed = hasOutbox ? "outbox" : kind;
        return ("add the migration FlywayMigration.%1$s(\"NEXT\", %2$s, %3$s) with your next Flyway version as NEXT,"
                        + " or run Migrations.%1$sSql(%2$s, %3$s) or `outbox migrate`")
                .formatted(installed, JsonMapper.shared().writeValueAsString(name), Migrations.newestVersion());
    }
}

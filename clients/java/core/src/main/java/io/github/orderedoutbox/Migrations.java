package io.github.orderedoutbox;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The SQL that installs or upgrades a schema, for any migration tool. Each script is one atomic statement that is
 * safe to repeat. Do not split or reformat it.
 *
 * @see FlywayMigration
 */
public final class Migrations {
    /** The oldest version that a migration can install. Committed migrations name it. */
    static final int FIRST_VERSION = 37;

    private static final Pattern LAST_VERSION = Pattern.compile("(?<=last_version CONSTANT integer := )\\d+");

    private Migrations() {}

    /**
     * Returns the script that brings an outbox to this schema version, in every later release too.
     *
     * @throws IllegalArgumentException if the version is below 37, or newer than this package
     */
    public static String outboxSql(String schema, int schemaVersion) {
        return script("outbox", schema, schemaVersion);
    }

    /** Like {@link #outboxSql(String, int)}, for an inbox. */
    public static String inboxSql(String schema, int schemaVersion) {
        return script("inbox", schema, schemaVersion);
    }

    static int newestVersion() {
        return Newest.VERSION;
    }

    private static String script(String kind, String schema, int version) {
        if (version < FIRST_VERSION || version > newestVersion()) {
            throw new IllegalArgumentException("this package cannot install the schema version " + version + ": name "
                    + FIRST_VERSION + " to " + newestVersion() + ", or upgrade the package");
        }
        return lastVersion(kind)
                .replaceFirst(Integer.toString(version))
                .replace("'OUTBOX_SCHEMA'", new Schema(kind, schema).literal());
    }

    private static Matcher lastVersion(String kind) {
        return LAST_VERSION.matcher(Sql.resource(kind + ".sql"));
    }

    /** A class of its own, so that the script is searched once, and only if needed. */
    private static final class Newest {
        static final int VERSION = Integer.parseInt(
                lastVersion("outbox").results().findFirst().orElseThrow().group());
    }
}

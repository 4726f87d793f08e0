package io.github.orderedoutbox;

import java.sql.SQLException;
import org.flywaydb.core.api.MigrationVersion;
import org.flywaydb.core.api.migration.Context;
import org.flywaydb.core.api.migration.JavaMigration;

/**
 * Installs or upgrades a schema with Flyway. Declare it as a bean in Spring Boot, or pass it to
 * {@code javaMigrations}. To upgrade, keep it and add another with a higher schema version.
 */
public final class FlywayMigration implements JavaMigration {
    private final MigrationVersion version;
    private final String description;
    private final int schemaVersion;
    private final String sql;

    private FlywayMigration(String version, String description, int schemaVersion, String sql) {
        this.version = MigrationVersion.fromVersion(version);
        this.description = description;
        this.schemaVersion = schemaVersion;
        this.sql = sql;
    }

    /**
     * Returns the migration of an outbox.
     *
     * @param version its place among your own migrations
     * @param schemaVersion what it installs, in every later release too: 37 or above
     */
    public static FlywayMigration outbox(String version, String schema, int schemaVersion) {
        return new FlywayMigration(version, "outbox", schemaVersion, Migrations.outboxSql(schema, schemaVersion));
    }

    /** Like {@link #outbox(String, String, int)}, for an inbox. */
    public static FlywayMigration inbox(String version, String schema, int schemaVersion) {
        return new FlywayMigration(version, "inbox", schemaVersion, Migrations.inboxSql(schema, schemaVersion));
    }

    @Override
    public MigrationVersion getVersion() {
        return version;
    }

    @Override
    public String getDescription() {
        return description;
    }

    /** Is the schema version, so that Flyway rejects an edit. Version 37 has none, as existing histories record. */
    @Override
    public Integer getChecksum() {
        return schemaVersion == Migrations.FIRST_VERSION ? null : schemaVersion;
    }

    @Override
    public boolean canExecuteInTransaction() {
        return true;
    }

    @Override
    public void migrate(Context context) throws SQLException {
        try (var statement = context.getConnection().createStatement()) {
            statement.execute(sql);
        }
    }
}

package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.FlywayMigration;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Migrations;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.OutdatedSchemaException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import liquibase.Liquibase;
import liquibase.UpdateSummaryOutputEnum;
import liquibase.database.jvm.JdbcConnection;
import liquibase.resource.DirectoryResourceAccessor;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.jdbc.core.JdbcTemplate;

class MigrationTest extends Fixture {
    private static final String ODD = "A \"b\" 'c' \\ ? %s ${d} $outbox_script$";

    private final DataSource database = Database.createEmpty("_migration");

    @AfterEach
    void drop() {
        Database.drop("_migration");
    }

    private void assertWorks(String schema) throws SQLException {
        try (var connection = database.getConnection()) {
            assertThat(new Outbox(schema).withoutTransaction().enqueueAll(connection, List.of(paid, paid)))
                    .hasSize(2);
        }
    }

    @Test
    void flywayInstallsUnderAnyName() throws Exception {
        var flyway = Flyway.configure()
                .dataSource(database)
                .javaMigrations(
                        FlywayMigration.inbox("1", ODD + "in", Database.NEWEST),
                        FlywayMigration.outbox("2", ODD, 37),
                        FlywayMigration.outbox("3", ODD, Database.NEWEST))
                .load();
        assertThat(flyway.migrate().migrationsExecuted).isEqualTo(3);
        flyway.validate();
        assertWorks(ODD);
        try (var tx = database.getConnection()) {
            tx.setAutoCommit(false);
            var inbox = builder()
                    .schema(ODD + "in")
                    .handler(Handler.ignoring("Paid"))
                    .build();
            OutboxTesting.deliver(tx, inbox, paid);
        }
    }

    @Test
    void flywayRunsTheScriptAsAFile(@TempDir Path folder) throws Exception {
        Files.writeString(folder.resolve("V1__outbox.sql"), Migrations.outboxSql(ODD, Database.NEWEST));
        Flyway.configure()
                .dataSource(database)
                .locations("filesystem:" + folder)
                .load()
                .migrate();
        assertWorks(ODD);
    }

    @Test
    void anOldSchemaIsNamed() throws SQLException {
        try (var tx = database.getConnection();
                var statement = tx.createStatement()) {
            tx.setAutoCommit(false);
            statement.execute("CREATE TABLE outbox_migrations (version bigint DEFAULT 18)");
            assertThatThrownBy(() -> new Outbox().enqueue(tx, paid))
                    .isInstanceOf(OutdatedSchemaException.class)
                    .hasMessageContaining("older than version 19");
        }
    }

    private Flyway flyway(FlywayMigration... migrations) {
        return Flyway.configure()
                .dataSource(database)
                .javaMigrations(migrations)
                .load();
    }

    private int installedVersion() {
        return new JdbcTemplate(database).queryForObject("SELECT max(version) FROM outbox_migrations", Integer.class);
    }

    @Test
    @SuppressWarnings("deprecation")
    void anUnversionedMigrationStaysAt37() {
        flyway(FlywayMigration.outbox("1", "public")).migrate();
        assertThat(installedVersion()).isEqualTo(37);
        flyway(FlywayMigration.outbox("1", "public", 37), FlywayMigration.outbox("2", "public", Database.NEWEST))
                .migrate();
        assertThat(installedVersion()).isEqualTo(Database.NEWEST);
    }

    @Test
    void flywayRejectsAnEditedVersion() {
        flyway(FlywayMigration.outbox("1", "public", 38)).migrate();
        assertThatThrownBy(flyway(FlywayMigration.outbox("1", "public", Database.NEWEST))::migrate)
                .hasMessageContaining("checksum mismatch");
    }

    @Test
    void anUnknownVersionIsRefused() {
        for (int version : List.of(36, Database.NEWEST + 1)) {
            assertThatThrownBy(() -> Migrations.inboxSql("inbox", version))
                    .hasMessageContaining("37 to " + Database.NEWEST);
        }
    }

    @Test
    void liquibaseRunsTheScriptAsAFile(@TempDir Path folder) throws Exception {
        Files.writeString(folder.resolve("outbox.sql"), Migrations.outboxSql("public", Database.NEWEST));
        Files.copy(Path.of("src/test/resources/changelog.yaml"), folder.resolve("changelog.yaml"));
        try (var liquibase = new Liquibase(
                "changelog.yaml",
                new DirectoryResourceAccessor(folder),
                new JdbcConnection(database.getConnection()))) {
            liquibase.setShowSummaryOutput(UpdateSummaryOutputEnum.LOG);
            liquibase.update("");
        }
        assertThat(installedVersion()).isEqualTo(Database.NEWEST);
        assertWorks("public");
    }
}

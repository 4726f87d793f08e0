package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.FlywayMigration;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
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
            statement.execute("CREATE TABLE outbox_migrations (version bigint DEFAULT 49)");
            assertThatThrownBy(() -> new Outbox().enqueue(tx, paid))
                    .isInstanceOf(OutdatedSchemaException.class)
                    .hasMessageContaining("older than version 50");
        }
    }

    @Test
    void theRequiredVersionSuffices() throws Exception {
        flyway(FlywayMigration.outbox("1", "public", 50), FlywayMigration.inbox("2", "inbox", 50))
                .migrate();
        var outbox = new Outbox();
        var scanned = SCANNED.message(account, new byte[1]);
        var inbox = Inbox.builder(database)
                .secrets(SECRET)
                .handler(Handler.of(PAID, (_, tx) -> outbox.enqueueAll(tx, List.of(paid, scanned))))
                .build();
        try (var tx = database.getConnection()) {
            tx.setAutoCommit(false);
            inbox.checkSchema(tx);
            OutboxTesting.assertEnqueues(tx, outbox, () -> OutboxTesting.deliver(tx, inbox, paid), paid, scanned);
            tx.rollback();
        }
        assertThat(receive(inbox, "{}")).isTrue();
        assertThat(inbox.receiveOrSkip("acquirer", "2", "account", account, "Disputed", "{}"))
                .isTrue();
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
    void version37HasNoChecksum() {
        flyway(FlywayMigration.outbox("1", "public", 37)).migrate();
        assertThat(installedVersion()).isEqualTo(37);
        assertThat(new JdbcTemplate(database).queryForList("SELECT checksum FROM flyway_schema_history", Integer.class))
                .containsOnlyNulls();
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

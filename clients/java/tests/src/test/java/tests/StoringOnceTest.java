package tests;

import static io.github.orderedoutbox.OutboxTesting.assertEnqueues;
import static io.github.orderedoutbox.OutboxTesting.deliver;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Migrations;
import io.github.orderedoutbox.Outbox;
import java.sql.Connection;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;

/** A handler in the outbox's own schema. */
class StoringOnceTest extends Fixture {
    private static DataSource database;

    private final Outbox outbox = new Outbox();
    private final Message<Paid> effect = PAID.message(account, new Paid(6));

    @BeforeAll
    static void migrate() {
        database = Database.createEmpty("_once");
        var owner = new JdbcTemplate(database);
        owner.execute(Migrations.outboxSql("public", Database.NEWEST));
        owner.execute("SELECT outbox_require_apply_for('account')");
    }

    @AfterAll
    static void drop() {
        Database.drop("_once");
    }

    private static Connection transaction() throws Exception {
        Connection tx = database.getConnection();
        tx.setAutoCommit(false);
        return tx;
    }

    private static Inbox inboxIn(String schema, Handler.Function<Paid> function) {
        return Inbox.builder(database)
                .secrets(SECRET)
                .schema(schema)
                .handler(Handler.of(PAID, function))
                .build();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void onlyTheEffectCountsAsEnqueued(boolean isOrdered) throws Exception {
        Inbox inbox = inboxIn("public", (_, tx) -> outbox.enqueue(tx, effect));
        try (Connection tx = transaction()) {
            assertEnqueues(tx, outbox, () -> deliver(tx, inbox, isOrdered ? paid : paid.unordered()), effect);
        }
    }

    @Test
    void theRollbackCheckFindsAMessageOutsideTheTransaction() throws Exception {
        Inbox inbox = inboxIn("public", (_, _) -> {
            try (Connection other = transaction()) {
                outbox.enqueue(other, effect);
                other.commit();
            }
        });
        try (Connection tx = transaction()) {
            assertThatThrownBy(() -> deliver(tx, inbox, paid)).hasMessageContaining("public.outbox] outside");
        }
    }

    @Test
    void anOldSchemaNeedsTheMigrationOfTheOutbox() throws Exception {
        Inbox inbox = inboxIn("public", Fixture::book);
        try (Connection tx = transaction();
                var statement = tx.createStatement()) {
            statement.execute("ALTER TABLE outbox_migrations ALTER version SET DEFAULT 29");
            assertThatThrownBy(() -> inbox.checkSchema(tx)).hasMessageContaining("FlywayMigration.outbox(");
        }
    }

    @Test
    void anEmptySchemaMayBeThatOfTheOutbox() throws Exception {
        Inbox inbox = inboxIn("absent", Fixture::book);
        try (Connection tx = transaction()) {
            assertThatThrownBy(() -> inbox.checkSchema(tx)).hasMessageContaining("install only the outbox");
        }
    }
}

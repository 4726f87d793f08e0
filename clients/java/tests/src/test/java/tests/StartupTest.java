package tests;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Migrations;
import io.github.orderedoutbox.spring.OutboxAutoConfiguration;
import io.github.orderedoutbox.spring.OutboxTemplate;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

class StartupTest extends Fixture {
    private final ApplicationContextRunner producer = new ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(OutboxAutoConfiguration.class))
            .withBean("shop", PlatformTransactionManager.class, () -> new JdbcTransactionManager(Database.POOL));

    private final ApplicationContextRunner consumer = producer.withBean(Handler.class, () -> Handler.ignoring("Paid"))
            .withPropertyValues("ordered-outbox.inbox.secrets=" + SECRET);

    private final ApplicationContextRunner withTwoDatabases = producer.withBean(
                    "first", DataSource.class, DriverManagerDataSource::new, bean -> bean.setPrimary(true))
            .withBean("second", DataSource.class, DriverManagerDataSource::new)
            .withBean(
                    "reports",
                    PlatformTransactionManager.class,
                    () -> new JdbcTransactionManager(new DriverManagerDataSource()));

    private static void assertRefuses(ApplicationContextRunner runner, String reason) {
        runner.run(context -> assertThat(context).getFailure().hasStackTraceContaining(reason));
    }

    @Test
    void aProducerNeedsNoSecret() {
        producer.run(context ->
                assertThat(context).hasSingleBean(OutboxTemplate.class).doesNotHaveBean(Inbox.class));
    }

    @Test
    void aHandlerNeedsASecret() {
        assertRefuses(producer.withBean(Handler.class, () -> Handler.ignoring("Paid")), "ordered-outbox.inbox.secrets");
    }

    @Test
    void anUnsetVariableNamesTheProperty() {
        assertRefuses(
                producer.withBean(Handler.class, () -> Handler.ignoring("Paid"))
                        .withPropertyValues("ordered-outbox.inbox.secrets=${UNSET_SECRET}"),
                "ordered-outbox.inbox.secrets names a variable that is not set");
    }

    @Test
    void aPropertyTurnsBatchingOff() {
        consumer.withPropertyValues("ordered-outbox.inbox.batching=false")
                .run(context -> assertThat(
                                request().sendTo(context.getBean(Inbox.class)).headers())
                        .isEmpty());
    }

    @Test
    void aMisspelledPropertyIsRefused() {
        assertRefuses(producer.withPropertyValues("ordered-outbox.shema=messages"), "ordered-outbox.shema");
    }

    @Test
    void severalDataSourcesNeedAChoice() {
        assertRefuses(withTwoDatabases, "set ordered-outbox.transaction-manager");
    }

    @Test
    void theChosenManagerIsUsed() {
        withTwoDatabases
                .withPropertyValues("ordered-outbox.transaction-manager=shop")
                .run(context -> new TransactionTemplate(context.getBean("shop", PlatformTransactionManager.class))
                        .execute(_ -> context.getBean(OutboxTemplate.class).enqueue(paid)));
        assertThat(Database.written("id", account)).hasSize(1);
    }

    record Shop(OutboxTemplate outbox) {}

    private static List<String> logsOf(ApplicationContextRunner runner) throws Exception {
        return Logs.of(() -> runner.run(context -> assertThat(context).hasNotFailed()));
    }

    private static String migration(String kind, String schema) {
        return "FlywayMigration.%s(\"NEXT\", \"%s\", %d)".formatted(kind, schema, Database.NEWEST);
    }

    @Test
    void aCurrentSchemaLogsNothing() throws Exception {
        assertThat(logsOf(producer.withBean(Shop.class))).isEmpty();
    }

    @Test
    void aHandlerWhoseEventsWouldBeDiscardedStopsTheStart() {
        var owner = new JdbcTemplate(Database.POOL);
        owner.execute(Migrations.inboxSql("listing", Database.NEWEST));
        owner.execute("INSERT INTO listing.outbox_subscription VALUES ('Refunded')");
        String[] properties = {"ordered-outbox.inbox.schema=listing", "ordered-outbox.inbox.secrets=" + SECRET};

        consumer.withPropertyValues(properties)
                .run(context -> assertThat(context).hasNotFailed());
        assertRefuses(
                producer.withPropertyValues(properties).withBean(Handler.class, () -> Handler.of(PAID, Fixture::book)),
                "would discard Paid,");
    }

    @Test
    void aMissingOutboxNamesItsMigration() throws Exception {
        assertThat(logsOf(producer.withBean(Shop.class).withPropertyValues("ordered-outbox.schema=none")))
                .singleElement()
                .asString()
                .startsWith("SEVERE")
                .contains(migration("outbox", "none"));
    }

    @Test
    void aConsumerNeedsOnlyItsInbox() throws Exception {
        assertThat(logsOf(
                        consumer.withPropertyValues("ordered-outbox.schema=none", "ordered-outbox.inbox.schema=none")))
                .singleElement()
                .asString()
                .contains(migration("inbox", "none"));
    }

    @Test
    void aNewerMigrationIsAWarning() throws Exception {
        Database.JDBC.execute(Migrations.inboxSql(account, 50));
        assertThat(logsOf(consumer.withPropertyValues("ordered-outbox.inbox.schema=" + account)))
                .singleElement()
                .asString()
                .startsWith("WARNING")
                .contains(migration("inbox", account));
    }
}

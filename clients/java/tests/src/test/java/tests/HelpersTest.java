package tests;

import static io.github.orderedoutbox.OutboxTesting.assertEnqueues;
import static io.github.orderedoutbox.OutboxTesting.deliver;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.Event;
import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.InvalidPayloadException;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.PermanentFailureException;
import io.github.orderedoutbox.TestOptions;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.JdbcTemplate;

class HelpersTest extends Fixture {
    private final Outbox outbox = new Outbox();
    private Connection tx;

    @BeforeEach
    void open() throws SQLException {
        tx = begin();
    }

    @AfterEach
    void rollBack() throws SQLException {
        tx.close();
    }

    private String booked() throws SQLException {
        return value(tx, "SELECT count(*) FROM ledger WHERE account = '" + account + "'");
    }

    @Test
    void aDeliveryAppliesOnceWithoutCommitting() throws Exception {
        deliver(tx, inbox(Fixture::book), paid);
        assertThat(booked()).isEqualTo("1");
        assertThat(Database.ledger(account)).isEmpty();
    }

    @Test
    void aDeliveryLeavesNoTimeout() throws Exception {
        deliver(tx, inbox(Fixture::book), paid);
        assertThat(value(tx, "SHOW statement_timeout")).isEqualTo("0");
        assertThat(value(tx, "SHOW idle_in_transaction_session_timeout")).isEqualTo("0");
    }

    @Test
    void aDeliveryThrowsTheHandlersError() throws SQLException {
        var error = new IOException("no account");
        Inbox inbox = inbox((event, connection) -> {
            book(event, connection);
            throw error;
        });
        assertThatThrownBy(() -> deliver(tx, inbox, paid)).isSameAs(error);
        assertThat(booked()).isEqualTo("0");
    }

    @Test
    void onlyTheActionsMessagesCount() throws Exception {
        outbox.enqueue(tx, paid);
        var text = EventType.text("Noted", "account")
                .message(account, "<a/>")
                .withHeader("k", "v")
                .unordered();
        OutboxTesting.Action action = () -> {
            outbox.enqueueAll(tx, List.of(paid, text));
            try (var other = Database.POOL.getConnection()) {
                outbox.withoutTransaction().enqueue(other, PAID.message(account + "-other", new Paid(1)));
            }
        };
        assertEnqueues(tx, outbox, action, paid, text);
    }

    @Test
    void aDifferenceShowsBothSides() {
        var other = PAID.message(account, new Paid(6));
        assertThatThrownBy(() -> assertEnqueues(tx, outbox, () -> outbox.enqueue(tx, paid), other))
                .isInstanceOf(AssertionError.class)
                .hasMessageContainingAll("{\"cents\": 5}", "{\"cents\": 6}");
    }

    @Test
    void aMessageAfterTheCommitDoesNotCount() {
        OutboxTesting.Action action = () -> {
            tx.commit();
            outbox.enqueue(tx, paid);
        };
        assertThatThrownBy(() -> assertEnqueues(tx, outbox, action, paid)).hasMessageContaining("but found\n  []");
    }

    @Test
    void anUncommittedMessageDoesNotCount() throws SQLException {
        tx.setAutoCommit(true);
        OutboxTesting.Action action = () -> {
            tx.setAutoCommit(false);
            outbox.enqueue(tx, paid);
        };
        assertThatThrownBy(() -> assertEnqueues(tx, outbox, action, paid)).hasMessageContaining("but found\n  []");
    }

    @Test
    void anUnorderedDeliveryHasItsSuffix() throws Exception {
        var events = new ArrayList<Event<Paid>>();
        deliver(tx, inbox((event, _) -> events.add(event)), paid.unordered());
        assertThat(events).hasSize(2).allSatisfy(event -> {
            assertThat(event.aggregateId()).matches(account + "#\\d+");
            assertThat(event.enqueuedAggregateId()).isEqualTo(account);
        });
    }

    @Test
    void anInvalidPayloadThrowsThePermanentType() {
        var other = EventType.json("Paid", "account", String.class).message(account, "five");
        assertThatThrownBy(() -> deliver(tx, inbox(Fixture::book), other))
                .isInstanceOf(PermanentFailureException.class)
                .isInstanceOf(InvalidPayloadException.class);
    }

    @Test
    void aMessageThroughThePoolIsFound() {
        Inbox inbox = inbox((_, _) -> {
            try (var other = Database.POOL.getConnection()) {
                outbox.withoutTransaction().enqueue(other, paid);
            }
        });
        assertThatThrownBy(() -> deliver(tx, inbox, paid))
                .hasMessageContainingAll("public.outbox", "rollbackCheck(false)");
    }

    @Test
    void aWriteToAnotherDatabaseIsFound() {
        DataSource reports = Database.createEmpty("_reports");
        try {
            var jdbc = new JdbcTemplate(reports);
            jdbc.execute("CREATE TABLE totals (cents bigint)");
            Inbox inbox = inbox((_, _) -> jdbc.execute("INSERT INTO totals VALUES (5)"));
            var options = new TestOptions().otherDatabases(List.of(reports));
            assertThatThrownBy(() -> deliver(tx, inbox, paid, options)).hasMessageContaining("_reports.public.totals");
        } finally {
            Database.drop("_reports");
        }
    }

    @Test
    void theRollbackCheckLeavesNoLock() throws Exception {
        deliver(tx, inbox((_, _) -> {}), paid);
        assertThat(value(
                        tx,
                        "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND relation = 'ledger'::regclass"))
                .isEqualTo("0");
    }
}

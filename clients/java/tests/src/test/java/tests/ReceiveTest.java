package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.InvalidMessageException;
import io.github.orderedoutbox.OutdatedSchemaException;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.JdbcTemplate;

class ReceiveTest extends Fixture {
    private final Inbox inbox = builder().build();

    @Test
    void anEventIsCommittedOnce() throws Exception {
        assertThat(receive(inbox, "5 €")).isTrue();
        assertThat(receive(inbox, "again")).isFalse();
        assertThat(Database.received(account)).containsExactly("acquirer account Paid 5 €");
    }

    @Test
    void onlyAnEventWithoutAHandlerIsSkipped() throws Exception {
        Inbox handling = builder()
                .handler(Handler.of(PAID, (_, _) -> {}))
                .handler(Handler.ignoring("Viewed"))
                .build();
        for (String type : new String[] {"Paid", "Viewed", "Disputed"}) {
            handling.receiveOrSkip("acquirer", type + account, "account", account, type, "{}");
        }
        String query = "SELECT status FROM inbox.outbox WHERE aggregate_id = ? ORDER BY id";
        var statuses = Database.JDBC.queryForList(query, String.class, account);
        assertThat(statuses).containsExactly("pending", "pending", "done");
    }

    @Test
    void anInvalidBodyIsRejected() {
        for (String body : new String[] {null, "\0", Character.toString(0xd800)}) {
            assertThatThrownBy(() -> receive(inbox, body)).isInstanceOf(InvalidMessageException.class);
        }
    }

    @Test
    void theDefaultIsolationIsOverridden() throws Exception {
        try (var pool = Database.newPool()) {
            pool.setTransactionIsolation("TRANSACTION_SERIALIZABLE");
            Inbox serializable = Inbox.builder(pool).secrets(SECRET).build();
            assertThat(receive(serializable, "{}")).isTrue();
        }
    }

    @Test
    void aReadOnlyConnectionIsClosed() throws Exception {
        try (var pool = Database.newPool()) {
            pool.setMaximumPoolSize(1);
            new JdbcTemplate(pool).execute("SET default_transaction_read_only = on");
            Inbox afterSwitchover = Inbox.builder(pool).secrets(SECRET).build();
            assertThatThrownBy(() -> receive(afterSwitchover, "{}")).hasMessageContaining("read-only transaction");
            assertThat(receive(afterSwitchover, "{}")).isTrue();
        }
    }

    @Test
    void theSchemaIsChecked() {
        Inbox absent = builder().schema("absent").build();
        assertThatThrownBy(() -> receive(absent, "{}")).isInstanceOf(OutdatedSchemaException.class);
    }
}

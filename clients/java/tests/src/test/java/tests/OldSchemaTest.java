package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.standardwebhooks.Webhook;
import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Migrations;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.OutdatedSchemaException;
import java.sql.Connection;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Each use works with the oldest schema that has what it needs. */
class OldSchemaTest extends Fixture {
    private static String at(int version, String script) {
        String marker = "last_version CONSTANT integer := ";
        return script.replace(marker + 37, marker + version);
    }

    private Inbox inboxAt(int version) {
        Database.JDBC.execute(at(version, Migrations.inboxSql(account, 37)));
        return builder()
                .schema(account)
                .handler(Handler.of(PAID, Fixture::book))
                .build();
    }

    @Test
    void version19EnqueuesAllButBinary() throws Exception {
        var outbox = new Outbox();
        var text = EventType.text("Noted", "account").message(account, "a").unordered();
        try (Connection tx = Database.createEmpty("_old").getConnection();
                var statement = tx.createStatement()) {
            statement.execute(at(19, Migrations.outboxSql("public", 37)));
            tx.setAutoCommit(false);
            OutboxTesting.assertEnqueues(tx, outbox, () -> outbox.enqueueAll(tx, List.of(paid, text)), paid, text);
            assertThatThrownBy(() -> outbox.enqueue(tx, SCANNED.message(account, new byte[1])))
                    .isInstanceOf(OutdatedSchemaException.class)
                    .hasMessageContaining("older than version 37");
        } finally {
            Database.drop("_old");
        }
    }

    @Test
    void version30Handles() throws Exception {
        Inbox inbox = inboxAt(30);
        // This version cannot make a test request, so one of the current inbox gets the key of a message here.
        String key = Database.JDBC.queryForObject("""
                INSERT INTO "%1$s".outbox (aggregate_type, aggregate_id, event_type, payload, headers)
                VALUES ('account', ?, 'Paid', '{}', '{"outbox:source": "shop", "outbox:id": "1"}')
                RETURNING coalesce((SELECT source FROM "%1$s".outbox_identity), "%1$s".outbox_location()) || '-' || id
                """.formatted(account), String.class, account);
        String body = request().body().replaceFirst("(\"idempotencykey\" *: *\")[^\"]+", "$1" + key);
        long now = Instant.now().getEpochSecond();
        String signature = new Webhook(SECRET).sign("1", now, body);
        var request = new Request(
                body, Map.of("webhook-id", "1", "webhook-timestamp", "" + now, "webhook-signature", signature));
        assertThat(request.sendTo(inbox)).extracting("status", "body").containsExactly(204, "");
        assertThat(Database.ledger(account)).containsExactly(5L);
    }

    @Test
    void version36DeliversInATest() throws Exception {
        Inbox inbox = inboxAt(36);
        try (Connection tx = begin()) {
            OutboxTesting.deliver(tx, inbox, paid);
            tx.commit();
        }
        assertThat(Database.ledger(account)).containsExactly(5L);
    }
}

package tests;

import io.github.orderedoutbox.Event;
import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Response;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.UUID;
import tools.jackson.core.type.TypeReference;
import tools.jackson.databind.json.JsonMapper;

/** Gives each test an aggregate of its own. */
abstract class Fixture {
    record Paid(long cents) {}

    record Request(String body, Map<String, String> headers) {
        Response sendTo(Inbox inbox) throws IOException {
            return inbox.handle(new ByteArrayInputStream(body.getBytes(StandardCharsets.UTF_8)), headers::get);
        }
    }

    static final EventType<Paid> PAID = EventType.json("Paid", "account", Paid.class);
    static final EventType<byte[]> SCANNED = EventType.binary("Scanned", "account", "image/png");
    static final String SECRET = "whsec_" + "A".repeat(43) + "=";

    final String account = "account-" + UUID.randomUUID();
    final Message<Paid> paid = PAID.message(account, new Paid(5));

    Request request() {
        return request("{\"cents\": 5}", "{}");
    }

    Request request(String payload, String headers) {
        return Database.JDBC.queryForObject(
                "SELECT * FROM inbox.outbox_test_request('account', ?, 'Paid', ?::jsonb, ?::jsonb, ?)",
                (row, _) -> new Request(
                        row.getString("body"),
                        JsonMapper.shared()
                                .readValue(row.getString("headers"), new TypeReference<Map<String, String>>() {})),
                account,
                payload,
                headers,
                SECRET);
    }

    boolean receive(Inbox inbox, String body) throws SQLException {
        return inbox.receive("acquirer", "event-of-" + account, "account", account, "Paid", body);
    }

    static Inbox.Builder builder() {
        return Inbox.builder(Database.POOL).secrets(SECRET);
    }

    static Inbox inbox(Handler.Function<Paid> function) {
        return builder().handler(Handler.of(PAID, function)).build();
    }

    static Connection begin() throws SQLException {
        Connection tx = Database.POOL.getConnection();
        tx.setAutoCommit(false);
        return tx;
    }

    static void book(Event<Paid> event, Connection tx) throws SQLException {
        value(
                tx,
                "INSERT INTO ledger VALUES ('%s', %d) RETURNING 1"
                        .formatted(event.aggregateId(), event.payload().cents()));
    }

    static String value(Connection connection, String query) throws SQLException {
        try (var statement = connection.createStatement();
                var rows = statement.executeQuery(query)) {
            return rows.next() ? rows.getString(1) : null;
        }
    }
}

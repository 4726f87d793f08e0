package tests;

import com.standardwebhooks.Webhook;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** Sends batches of {@code Paid}. The message {@code a2} pays 2 cents to the account {@code a}, in the trace 2. */
final class Batches {
    /** Returns the body of the response. */
    interface Endpoint {
        String post(Fixture.Request request) throws Exception;
    }

    /** For handlers to note what they see. */
    final List<Object> seen = new ArrayList<>();

    private String prefix = UUID.randomUUID().toString();
    private JsonNode results;

    String account(String name) {
        return prefix + name;
    }

    static String trace(int digit) {
        return "00-" + Integer.toString(digit).repeat(32) + "-" + "1".repeat(16) + "-01";
    }

    String body(String messages) {
        var body = new StringBuilder();
        for (String message : messages.split(" ")) {
            int cents = Integer.parseInt(message.substring(1));
            String envelope = Database.JDBC.queryForObject(
                    "SELECT body FROM inbox.outbox_test_request('account', ?, 'Paid', ?::jsonb, ?::jsonb, ?)",
                    String.class,
                    account(message.substring(0, 1)),
                    "{\"cents\": " + cents + "}",
                    "{\"traceparent\": \"" + trace(cents) + "\"}",
                    Fixture.SECRET);
            body.append('\u001e').append(envelope).append('\n');
        }
        return body.toString();
    }

    static Fixture.Request signed(String body) throws Exception {
        long now = Instant.now().getEpochSecond();
        return new Fixture.Request(
                body,
                Map.of(
                        "content-type",
                        "application/json-seq",
                        "webhook-id",
                        "batch",
                        "webhook-timestamp",
                        Long.toString(now),
                        "webhook-signature",
                        new Webhook(Fixture.SECRET).sign("batch", now, body)));
    }

    /** Returns the statuses. A batch that a cold or busy JVM may have cut short is repeated with new accounts. */
    List<Integer> send(String messages, Endpoint endpoint) throws Exception {
        for (int attempt = 0; attempt < 20; attempt++) {
            prefix = UUID.randomUUID().toString();
            seen.clear();
            Fixture.Request request = signed(body(messages));
            long start = System.nanoTime();
            String response = endpoint.post(request);
            boolean isSlow = System.nanoTime() - start >= 250_000_000;

            results = JsonMapper.shared().readTree(response).get("results");
            List<Integer> statuses = results.valueStream()
                    .map(result -> result.isNull() ? null : result.get("status").asInt())
                    .toList();
            if (!isSlow || !statuses.contains(null)) {
                return statuses;
            }
        }
        throw new AssertionError("no batch finished within 250 ms");
    }

    JsonNode result(int index) {
        return results.get(index);
    }

    /** A column of the messages that the handlers have enqueued. */
    List<String> written(String column) {
        return Database.written(column, prefix);
    }
}

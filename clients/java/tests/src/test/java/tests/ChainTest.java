package tests;

import static io.github.orderedoutbox.OutboxTesting.assertEnqueues;
import static io.github.orderedoutbox.OutboxTesting.deliver;
import static org.assertj.core.api.Assertions.assertThat;

import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Outbox;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Scope;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class ChainTest extends Fixture {
    private static final String INCOMING = parent("a", "1");

    private final Outbox outbox = new Outbox();

    private static String parent(String traceDigit, String spanDigit) {
        return "00-" + traceDigit.repeat(32) + "-" + spanDigit.repeat(16) + "-01";
    }

    private void handle(Handler.Function<Paid> function) throws IOException {
        var request = request("{\"cents\": 5}", "{\"traceparent\": \"" + INCOMING + "\"}");
        assertThat(request.sendTo(inbox(function)).status()).isEqualTo(204);
    }

    private void assertWrittenWith(String traceparent) {
        assertThat(Database.written("coalesce(headers ->> 'traceparent', 'none')", account))
                .containsExactly(traceparent);
    }

    @ParameterizedTest
    @CsvSource({"a, 2", "b, 1"})
    void onlyASpanOfTheSameTraceIsTheParent(String traceDigit, String parentDigit) throws IOException {
        var span = SpanContext.create(
                traceDigit.repeat(32), "2".repeat(16), TraceFlags.getSampled(), TraceState.getDefault());
        handle((_, tx) -> {
            Scope scope = Span.wrap(span).makeCurrent();
            try (scope) {
                outbox.enqueue(tx, paid);
            }
        });
        assertWrittenWith(parent("a", parentDigit));
    }

    @Test
    void theCallersTraceparentWins() throws IOException {
        handle((_, tx) -> outbox.enqueue(tx, paid.withHeader("traceparent", "mine")));
        assertWrittenWith("mine");
    }

    @Test
    void theTraceFollowsTxIntoAThread() throws IOException {
        handle((_, tx) -> {
            var task = new FutureTask<>(() -> outbox.enqueue(tx, paid));
            new Thread(task).start();
            task.get();
        });
        assertWrittenWith(INCOMING);
    }

    @Test
    void theTraceEndsWithItsRequest() throws IOException, SQLException {
        handle((_, _) -> {});
        try (Connection tx = begin()) {
            outbox.enqueue(tx, paid);
            tx.commit();
        }
        assertWrittenWith("none");
    }

    @Test
    void neitherTraceNorCauseIsCompared() throws Exception {
        var inbox = inbox((_, tx) -> outbox.enqueue(tx, paid));
        try (Connection tx = begin()) {
            assertEnqueues(tx, outbox, () -> deliver(tx, inbox, paid.withHeader("traceparent", INCOMING)), paid);
            assertThat(value(tx, "SELECT headers ?& '{traceparent,outbox-cause}' FROM outbox WHERE created_at = now()"))
                    .isEqualTo("t");
        }
    }
}

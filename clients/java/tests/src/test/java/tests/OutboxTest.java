package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.InvalidMessageException;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.NoTransactionException;
import io.github.orderedoutbox.Outbox;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Scope;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class OutboxTest extends Fixture {
    record Reading(String name, double value) {}

    private static final EventType<Reading> READ = EventType.json("Read", "account", Reading.class);

    private final Outbox outbox = new Outbox();

    private List<Long> commit(Message<?>... messages) throws SQLException {
        try (var tx = begin()) {
            List<Long> ids = outbox.enqueueAll(tx, List.of(messages));
            tx.commit();
            return ids;
        }
    }

    private void commitInTrace(Message<?> message) throws SQLException {
        var state = TraceState.builder().put("k", "v").build();
        Scope scope = Span.wrap(SpanContext.create("1".repeat(32), "2".repeat(16), TraceFlags.getSampled(), state))
                .makeCurrent();
        try (scope) {
            commit(message);
        }
    }

    @ParameterizedTest
    @ValueSource(ints = {1, 2})
    void optionsAreStored(int count) throws SQLException {
        var message =
                paid.withHeader("tenant", "eu").withDelay(Duration.ofHours(1)).unordered();
        commit(Collections.nCopies(count, message).toArray(Message<?>[]::new));
        assertThat(Database.written("headers ->> 'tenant', ordered, available_at > now() + '50min'", account))
                .hasSize(count)
                .containsOnly("(eu,f,t)");
    }

    @Test
    void anEmptyBatchHasNoIds() throws SQLException {
        assertThat(commit()).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(doubles = {Double.NaN, Double.POSITIVE_INFINITY})
    void numbersWithoutJsonAreInvalid(double value) {
        assertThatThrownBy(() -> commit(READ.message(account, new Reading("a", value))))
                .isInstanceOf(InvalidMessageException.class);
    }

    @Test
    void aNullComponentIsNamed() {
        assertThatThrownBy(() -> commit(READ.message(account, new Reading(null, 1))))
                .isInstanceOf(InvalidMessageException.class)
                .hasMessageContaining("at name");
    }

    @ParameterizedTest
    @ValueSource(chars = {'\0', '\ud83d', '\uffff'})
    void invalidTextIsNotQuoted(char character) {
        assertThatThrownBy(() -> commit(READ.message(account, new Reading("s3cret" + character, 1))))
                .isInstanceOf(InvalidMessageException.class)
                .hasMessageNotContaining("s3cret")
                .hasNoCause();
    }

    @Test
    void reservedHeadersAreInvalid() {
        assertThatThrownBy(() -> paid.withHeader("outbox:body", "text")).isInstanceOf(InvalidMessageException.class);
    }

    @Test
    void aReadOnlyTransactionIsRefused() throws SQLException {
        try (var tx = begin()) {
            tx.setReadOnly(true);
            assertThatThrownBy(() -> outbox.enqueue(tx, paid)).isInstanceOf(NoTransactionException.class);
        }
    }

    @Test
    void theCallersTraceWins() throws SQLException {
        commitInTrace(paid.withHeader("TraceParent", "mine"));
        assertThat(Database.written("headers", account)).containsExactly("{\"TraceParent\": \"mine\"}");
    }

    @Test
    void theTraceUsesOnlyFreeHeaders() throws SQLException {
        var message = paid;
        for (int count = 1; count <= 6; count++) {
            message = message.withHeader("h" + count, "v");
            if (count >= 5) {
                commitInTrace(message);
            }
        }
        assertThat(Database.written("headers -> 'traceparent' IS NOT NULL, headers ->> 'tracestate'", account))
                .containsExactly("(t,k=v)", "(t,)");
    }

    @Test
    void theTraceCountsTheBinaryHeader() throws SQLException {
        var message = SCANNED.message(account, new byte[1]);
        for (int count = 1; count <= 5; count++) {
            message = message.withHeader("h" + count, "v");
        }
        commitInTrace(message);
        assertThat(Database.written("headers -> 'traceparent' IS NOT NULL, headers ->> 'tracestate'", account))
                .containsExactly("(t,)");
    }
}

package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.DeferralException;
import io.github.orderedoutbox.Event;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.NoTransactionException;
import io.github.orderedoutbox.Response;
import io.github.orderedoutbox.TransactionRunner;
import java.io.IOException;
import java.sql.Connection;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.NullAndEmptySource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;

class InboxTest extends Fixture {
    @Test
    void theEventHasItsMetadata() throws IOException {
        String trace = "00-" + "1".repeat(32) + "-" + "2".repeat(16) + "-01";
        var seen = new AtomicReference<Event<Paid>>();
        request("{\"cents\": 5}", "{\"tenant\": \"eu\", \"traceparent\": \"" + trace + "\"}")
                .sendTo(inbox((event, _) -> seen.set(event)));
        assertThat(seen.get())
                .extracting(Event::source, Event::type, Event::aggregateType, Event::aggregateId, Event::headers)
                .containsExactly("test", "Paid", "account", account, Map.of("tenant", "eu"));
        assertThat(seen.get().traceparent()).contains(trace);
    }

    @ParameterizedTest
    @NullAndEmptySource
    @ValueSource(strings = {"whsec_", "whsec_s3cret!", "s3cret", "${WEBHOOK_SECRET}"})
    void aMalformedSecretIsRefused(String secret) {
        assertThatThrownBy(() -> builder().secrets(secret).build())
                .hasMessageContaining("whsec_ followed by")
                .hasMessageNotContaining("s3cret");
    }

    @Test
    void aSecretIsRequired() {
        assertThatThrownBy(() -> Inbox.builder(Database.POOL).build()).hasMessageContaining("no secret");
    }

    @Test
    void aSecondHandlerIsRefused() {
        var builder = builder().handler(Handler.of(PAID, Fixture::book));
        assertThatThrownBy(() -> builder.handler(Handler.of(PAID, Fixture::book)))
                .hasMessageContaining("two handlers");
    }

    @Test
    void aHandlerCannotCommit() throws IOException {
        Response response = request().sendTo(inbox((event, tx) -> {
            book(event, tx);
            tx.commit();
        }));
        assertThat(response.body()).contains("must not call commit()");
        assertThat(Database.ledger(account)).isEmpty();
    }

    @Test
    void aHandlerMayUseSavepointsAndClose() throws IOException {
        request().sendTo(inbox((event, tx) -> {
            try (tx) {
                book(event, tx);
                tx.rollback(tx.setSavepoint());
            }
        }));
        assertThat(Database.ledger(account)).containsExactly(5L);
    }

    @Test
    void theConnectionEndsWithTheCall() throws IOException {
        var leaked = new AtomicReference<Connection>();
        request().sendTo(inbox((_, tx) -> leaked.set(tx)));
        assertThatThrownBy(() -> value(leaked.get(), "SELECT 1")).isInstanceOf(NoTransactionException.class);
    }

    @Test
    @Timeout(30)
    void aBusyHandlerLosesItsConnection() throws IOException {
        Handler endless = Handler.of(PAID, (event, tx) -> {
            book(event, tx);
            while (!Thread.interrupted()) {
                value(tx, "SELECT 1");
            }
        });
        Response response = request()
                .sendTo(builder()
                        .timeout(Duration.ofMillis(300))
                        .handler(endless)
                        .build());
        assertThat(response.body()).startsWith("Timeout");
        assertThat(Database.ledger(account)).isEmpty();
    }

    @Test
    void anErrorRollsBack() throws IOException {
        Response response = request().sendTo(inbox((event, tx) -> {
            book(event, tx);
            throw new StackOverflowError();
        }));
        assertThat(response.body()).isEqualTo("StackOverflowError");
        assertThat(Database.ledger(account)).isEmpty();
    }

    @Test
    void aWrappedDeferralRoundsUp() throws IOException {
        Response response = request().sendTo(inbox((_, _) -> {
            throw new CompletionException(new DeferralException("later", Duration.ofMillis(1500)));
        }));
        assertThat(response.headers()).containsEntry("Retry-After", "2");
    }

    @Test
    void noConnectionIsAnOutage() throws IOException {
        var inbox = Inbox.builder(new DriverManagerDataSource("jdbc:none:"))
                .secrets(SECRET)
                .build();
        assertBlamesThePool(request().sendTo(inbox));
    }

    @Test
    void aLazyDataSourceWithoutAConnectionIsAnOutage() throws IOException {
        var lazy = new LazyConnectionDataSourceProxy(new DriverManagerDataSource("jdbc:none:"));
        lazy.setDefaultAutoCommit(true);
        lazy.setDefaultTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED);
        assertBlamesThePool(request().sendTo(Inbox.builder(lazy).secrets(SECRET).build()));
    }

    @ParameterizedTest
    @ValueSource(longs = {600, 1100})
    void aTimeoutAfterALongWaitBlamesThePool(long waitMillis) throws IOException {
        assertBlamesThePool(timeOutAfterWaiting(waitMillis));
    }

    @Test
    void aTimeoutAfterAShortWaitBlamesTheHandler() throws IOException {
        Response response = timeOutAfterWaiting(10);
        assertThat(response.status()).isEqualTo(500);
        assertThat(response.headers()).doesNotContainKey("Outbox-Failure");
    }

    /** The timeout is one second. */
    private Response timeOutAfterWaiting(long waitMillis) throws IOException {
        TransactionRunner slowPool = work -> {
            try (Connection tx = begin()) {
                Thread.sleep(waitMillis);
                work.apply(tx);
            }
        };
        return request()
                .sendTo(Inbox.builder(slowPool)
                        .secrets(SECRET)
                        .timeout(Duration.ofSeconds(1))
                        .handler(Handler.of(PAID, (_, tx) -> value(tx, "SELECT pg_sleep(30)")))
                        .build());
    }

    private static void assertBlamesThePool(Response response) {
        assertThat(response.status()).isEqualTo(503);
        assertThat(response.headers()).containsEntry("Outbox-Failure", "no-connection");
        assertThat(response.body()).contains("connection pool").doesNotContainIgnoringCase("timeout");
    }

    @Test
    void aMissingSchemaIsAnOutage() throws IOException {
        Response response = request().sendTo(builder().schema("absent").build());
        assertThat(response.status()).isEqualTo(503);
        assertThat(response.body()).contains("nothing is installed in the schema \"absent\"");
    }

    @Test
    void aConsumedBodyIsNamed() throws IOException {
        assertThat(new Request("", request().headers())
                        .sendTo(builder().build())
                        .body())
                .contains("filter");
    }

    @Test
    void aHugeBodyIsRejected() throws IOException {
        var request = new Request("x".repeat((10 << 20) + 1), Map.of());
        assertThat(request.sendTo(builder().build()).status()).isEqualTo(413);
    }
}

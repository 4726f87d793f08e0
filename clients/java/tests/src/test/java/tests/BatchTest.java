package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import io.github.orderedoutbox.DeferralException;
import io.github.orderedoutbox.Event;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.PermanentFailureException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

class BatchTest extends Fixture {
    private final Batches batch = new Batches();

    private List<Integer> send(String messages, Inbox inbox) throws Exception {
        return batch.send(messages, request -> request.sendTo(inbox).body());
    }

    private void noteTransaction(Event<Paid> event, Connection tx) throws SQLException {
        batch.seen.add(value(tx, "SELECT pg_current_xact_id()"));
    }

    @Test
    void onlySignedRequestsLearnTheLimit() throws Exception {
        Inbox inbox = builder().build();
        Request request = Batches.signed("{}");
        assertThat(request.sendTo(inbox).headers()).containsEntry("Outbox-Batch", "100");
        assertThat(new Request("[]", request.headers()).sendTo(inbox).headers()).doesNotContainKey("Outbox-Batch");
    }

    @Test
    void everyMessageHasItsOwnTransaction() throws Exception {
        assertThat(send("a1 a2 b3 a4", inbox(this::noteTransaction))).containsExactly(204, 204, 204, 204);
        assertThat(batch.seen).hasSize(4).doesNotHaveDuplicates();
    }

    @Test
    void withoutBatchingABatchIsStillHandled() throws Exception {
        Inbox inbox =
                builder().batching(false).handler(Handler.ignoring("Paid")).build();
        assertThat(send("a1 a2", inbox)).containsExactly(204, 204);
    }

    @Test
    void aFailureEndsTheBatchAndKeepsEarlierMessages() throws Exception {
        // The second booking violates the primary key.
        assertThat(send("a1 a2 a3 b4", inbox(Fixture::book))).containsExactly(204, 500, null, null);
        assertThat(Database.ledger(batch.account("a"))).containsExactly(1L);
        assertThat(Database.ledger(batch.account("b"))).isEmpty();
    }

    @Test
    void aDeferralEndsTheBatch() throws Exception {
        Inbox inbox = inbox((_, _) -> {
            throw new DeferralException("not yet", Duration.ofSeconds(30));
        });
        assertThat(send("a1 b2", inbox)).containsExactly(409, null);
    }

    @Test
    void aSwallowedErrorFailsItsOwnMessage() throws Exception {
        assertThat(send("a1 a2", inbox((_, tx) -> catchThrowable(() -> value(tx, "SELECT 1/0")))))
                .containsExactly(500, null);
    }

    @Test
    void anOutageEndsTheBatch() throws Exception {
        assertThat(send("a1 a2 b3", builder().schema("absent").build())).containsExactly(503, null, null);
    }

    @Test
    void aSlowMessageEndsTheBatch() throws Exception {
        var response = Batches.signed(batch.body("a1 a2 b3")).sendTo(inbox((event, tx) -> {
            book(event, tx);
            Thread.sleep(260);
        }));
        assertThat(response.body()).isEqualTo("{\"results\":[{\"status\":204},null,null]}");
        assertThat(Database.ledger(batch.account("a"))).containsExactly(1L);
    }

    @Test
    void noMessageStartsAfterHalfOfTheTimeout() throws Exception {
        Handler slow = Handler.of(PAID, (event, _) -> {
            batch.seen.add(event.payload().cents());
            Thread.sleep(130);
        });
        Inbox inbox = builder().timeout(Duration.ofMillis(250)).handler(slow).build();
        Batches.signed(batch.body("a1 b2")).sendTo(inbox);
        assertThat(batch.seen).doesNotContain(2L);
    }

    @Test
    void aLongReasonIsCutBetweenCharacters() throws Exception {
        String emoji = Character.toString(0x1F600);
        send("a1", inbox((_, _) -> {
            throw new PermanentFailureException("x" + emoji.repeat(3000));
        }));
        assertThat(batch.result(0).get("body").asString()).isEqualTo("x" + emoji.repeat(1999));
    }

    @Test
    void aMalformedBatchAppliesNothing() throws Exception {
        String element = batch.body("a1");
        for (String body : List.of("\u001e", element + "\u001e", element + "\u001e{}\n", element.repeat(101))) {
            assertThat(Batches.signed(body).sendTo(inbox(this::noteTransaction)).status())
                    .isEqualTo(400);
        }
        assertThat(batch.seen).isEmpty();
    }

    @Test
    void noTraceOutlivesTheBatch() throws Exception {
        send("a1 a2", inbox(this::noteTransaction));
        try (Connection tx = begin()) {
            new Outbox().enqueue(tx, paid);
            tx.commit();
        }
        assertThat(Database.written("headers", account)).containsExactly("{}");
    }
}

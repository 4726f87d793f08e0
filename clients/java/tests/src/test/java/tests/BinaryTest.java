package tests;

import static io.github.orderedoutbox.OutboxTesting.assertEnqueues;
import static io.github.orderedoutbox.OutboxTesting.deliver;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.InvalidMessageException;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.PermanentFailureException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class BinaryTest extends Fixture {
    /** Has the methods of a generated Protobuf class, with their overloads. */
    record Count(int value) {
        byte[] toByteArray() {
            return Integer.toString(value).getBytes(UTF_8);
        }

        static Count parseFrom(byte[] bytes) {
            return parseFrom(new String(bytes, UTF_8));
        }

        static Count parseFrom(String digits) {
            return new Count(Integer.parseUnsignedInt(digits));
        }
    }

    private static final EventType<Count> COUNTED =
            EventType.binary("Scanned", "account", "image/png", Count::toByteArray, Count::parseFrom);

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

    private <T> T received(EventType<T> type, Message<?> message) throws Exception {
        var payload = new AtomicReference<T>();
        Handler handler = Handler.of(type, (event, _) -> payload.set(event.payload()));
        deliver(tx, builder().handler(handler).build(), message);
        return payload.get();
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 256})
    void aDeliveryPassesTheBytes(int length) throws Exception {
        var bytes = new byte[length];
        for (int place = 0; place < length; place++) {
            bytes[place] = (byte) place;
        }
        assertThat(received(SCANNED, SCANNED.message(account, bytes))).isEqualTo(bytes);
    }

    @Test
    void bytesOfJsonStayBytes() throws Exception {
        var type = EventType.binary("Scanned", "account", "application/json");
        byte[] bytes = " {} ".getBytes(UTF_8);
        assertThat(received(type, type.message(account, bytes))).isEqualTo(bytes);
    }

    @Test
    void assertEnqueuesComparesTheBytes() throws Exception {
        OutboxTesting.Action action = () -> outbox.enqueue(tx, SCANNED.message(account, new byte[] {1}));
        assertEnqueues(tx, outbox, action, SCANNED.message(account, new byte[] {1}));
        assertThatThrownBy(() -> assertEnqueues(tx, outbox, action, SCANNED.message(account, new byte[] {2})))
                .isInstanceOf(AssertionError.class);
    }

    @Test
    void convertersGiveATypedPayload() throws Exception {
        assertThat(received(COUNTED, COUNTED.message(account, new Count(7)))).isEqualTo(new Count(7));
    }

    @Test
    void aDecodingErrorIsPermanentWithoutValues() {
        assertThatThrownBy(() -> received(COUNTED, SCANNED.message(account, "s3cret".getBytes(UTF_8))))
                .isInstanceOf(PermanentFailureException.class)
                .hasMessageContaining("NumberFormatException")
                .hasMessageNotContaining("s3cret")
                .hasNoCause();
    }

    @Test
    void anUnreadablePayloadFailsInTheProducer() {
        assertThatThrownBy(() -> outbox.enqueue(tx, COUNTED.message(account, new Count(-1))))
                .isInstanceOf(InvalidMessageException.class);
    }

    @Test
    void theBinaryHeaderIsReserved() {
        assertThatThrownBy(() -> paid.withHeader("outbox-binary", "image/png"))
                .isInstanceOf(InvalidMessageException.class);
    }

    @Test
    void aMalformedContentTypeIsRefused() {
        assertThatThrownBy(() -> EventType.binary("Scanned", "account", "png")).hasMessageContaining("content type");
    }

    @Test
    void aJsonEventCanAcceptATombstone() throws Exception {
        var type = PAID.orTombstone();
        assertThat(received(type, paid)).contains(paid.payload());
        assertThat(received(type, type.message(account, Optional.empty()))).isEmpty();
    }

    @Test
    void aTombstoneIsNotZeroBytes() {
        assertThatThrownBy(() -> received(SCANNED, SCANNED.orTombstone().message(account, Optional.empty())))
                .isInstanceOf(PermanentFailureException.class)
                .hasMessageContaining("orTombstone");
    }

    @Test
    void aTombstoneCannotBeEnqueued() {
        assertThatThrownBy(() -> outbox.enqueue(tx, SCANNED.orTombstone().message(account, Optional.empty())))
                .isInstanceOf(InvalidMessageException.class);
    }
}

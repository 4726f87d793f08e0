package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.InvalidMessageException;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import java.math.BigDecimal;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/** Enqueue refuses a payload that would arrive changed, and no other. */
class RoundTripTest extends Fixture {
    static final class Fluent {
        private long cents = 0;

        Fluent cents(long value) {
            cents = value;
            return this;
        }

        long cents() {
            return cents;
        }
    }

    static class Charge {
        public long cents = 5;
    }

    static final class Refund extends Charge {
        public String reason = "1999";
    }

    static final class Cached {
        public long cents = 5;

        @JsonIgnore
        String label;

        transient int hash;

        Cached filled() {
            label = "five";
            hash = 7;
            return this;
        }
    }

    record Masked(String card) {
        @JsonProperty("card")
        String masked() {
            return "****";
        }
    }

    record Invoice(Fluent total) {}

    record Lines(Map<String, List<Fluent>> byName) {}

    record Movement(Charge charge) {}

    record Rounded(
            @JsonFormat(pattern = "yyyy-MM-dd'T'HH:mm:ssX", timezone = "UTC")
            Instant at) {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
    record Tagged(long cents) {}

    record Untyped(Map<String, Object> values) {}

    record Times(OffsetDateTime offset, ZonedDateTime zoned, Duration duration) {}

    record Values(BigDecimal amount, long[] parts, Set<Paid> items, Optional<URI> link) {}

    static Stream<Arguments> changed() {
        Fluent amount = new Fluent().cents(1999);
        return Stream.of(
                Arguments.of(new Invoice(amount), "total.cents"),
                Arguments.of(new Lines(Map.of("1999", List.of(amount))), "byName.*.*.cents"),
                Arguments.of(new Movement(new Refund()), "charge"),
                Arguments.of(new Rounded(Instant.ofEpochMilli(1999)), "at"),
                Arguments.of(new Untyped(Map.of("total", amount)), "values.*.cents"),
                Arguments.of(new Untyped(Map.of("total", new Tagged(1999))), "values.*"),
                Arguments.of(new Masked("1999"), "card"));
    }

    static Stream<Object> unchanged() {
        var time = ZonedDateTime.parse("2026-03-01T10:00:00.123456789+01:00[Europe/Paris]");
        return Stream.of(
                new Movement(new Charge()),
                new Cached().filled(),
                new Rounded(Instant.EPOCH),
                new Times(time.toOffsetDateTime(), time, Duration.ofMillis(1)),
                new Values(new BigDecimal("1.10"), new long[] {1}, Set.of(new Paid(1), new Paid(2)), Optional.empty()),
                new Untyped(Map.of("long", 5L, "ratio", 0.1, "id", new UUID(1, 2), "paid", new Paid(5))));
    }

    private <T> Message<T> message(Class<T> type, Object payload) {
        return EventType.json("Sent", "account", type).message(account, type.cast(payload));
    }

    private static void commit(Message<?> message) throws SQLException {
        try (Connection tx = begin()) {
            new Outbox().enqueue(tx, message);
            tx.commit();
        }
    }

    @ParameterizedTest
    @MethodSource("changed")
    void aChangedFieldIsNamed(Object payload, String path) {
        assertThatThrownBy(() -> commit(message(payload.getClass(), payload)))
                .isInstanceOf(InvalidMessageException.class)
                .hasMessageContaining("changed at " + path + ":")
                .hasMessageNotContaining("1999");
    }

    @ParameterizedTest
    @MethodSource("unchanged")
    void theSameMeaningPasses(Object payload) throws SQLException {
        commit(message(payload.getClass(), payload));
        assertThat(Database.written("id", account)).hasSize(1);
    }

    @Test
    void lossyConvertersAreRefused() {
        EventType<Paid> type = EventType.binary(
                "Sent",
                "account",
                "application/x-paid",
                sent -> new byte[] {(byte) sent.cents()},
                bytes -> new Paid(bytes[0]));
        assertThatThrownBy(() -> commit(type.message(account, new Paid(1999))))
                .hasMessageContaining("changed at cents");
    }
}

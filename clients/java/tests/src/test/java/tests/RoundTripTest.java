package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.ObjectIdGenerators;
import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.InvalidMessageException;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import java.math.BigDecimal;
import java.math.RoundingMode;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Collectors;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.NullSource;
import org.junit.jupiter.params.provider.ValueSource;
import tools.jackson.core.JsonGenerator;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.annotation.JsonDeserialize;
import tools.jackson.databind.annotation.JsonSerialize;

/** Enqueue refuses only a loss that nobody asked for. The test helpers refuse any change. */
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

    static final class Promotion extends Charge {}

    @JsonIgnoreProperties(ignoreUnknown = true)
    static class Tolerant {
        public long cents = 5;
    }

    static final class Detailed extends Tolerant {
        public String reason = "1999";
    }

    record Note(Tolerant entry) {}

    record Narrowed(@JsonSerialize(as = Charge.class) Charge charge) {}

    record Charges(Set<Charge> items) {}

    static final class Aliased {
        private long cents;

        @JsonProperty("amount")
        long getCents() {
            return cents;
        }

        @JsonProperty("cents")
        Aliased setCents(long value) {
            cents = value;
            return this;
        }
    }

    /** Does not list {@code Voucher}, so the decoder takes the wrong member of the union. */
    @JsonTypeInfo(use = JsonTypeInfo.Id.DEDUCTION)
    @JsonSubTypes(@JsonSubTypes.Type(Card.class))
    interface Method {}

    record Card(long cents) implements Method {}

    record Voucher(long cents, String code) implements Method {}

    record Payment(Method method) {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
    static final class TaggedFluent {
        private long cents;

        TaggedFluent cents(long value) {
            cents = value;
            return this;
        }
    }

    record Millis(
            @JsonFormat(
                    shape = JsonFormat.Shape.NUMBER,
                    without = {
                        JsonFormat.Feature.WRITE_DATE_TIMESTAMPS_AS_NANOSECONDS,
                        JsonFormat.Feature.READ_DATE_TIMESTAMPS_AS_NANOSECONDS
                    })
            Instant at) {}

    record Normalized(BigDecimal amount) {
        @JsonProperty("amount")
        BigDecimal rounded() {
            return amount.setScale(2, RoundingMode.HALF_UP);
        }

        public boolean isWhole() {
            return amount.scale() == 0;
        }
    }

    static final class Hidden {
        public long cents = 5;
        private String note = "";

        Hidden note(String value) {
            note = value;
            return this;
        }
    }

    record Identified(UUID id) {
        @JsonProperty("id")
        String compact() {
            return id.toString().replace("-", "");
        }

        @JsonCreator
        static Identified parse(@JsonProperty("id") String hex) {
            return new Identified(new UUID(
                    Long.parseUnsignedLong(hex.substring(0, 16), 16), Long.parseUnsignedLong(hex.substring(16), 16)));
        }
    }

    @JsonDeserialize(builder = Built.Builder.class)
    static final class Built {
        private final String name;

        Built(String name) {
            this.name = name;
        }

        public String getName() {
            return name;
        }

        static final class Builder {
            private String name;

            public Builder withName(String value) {
                name = value.trim();
                return this;
            }

            public Built build() {
                return new Built(name);
            }
        }
    }

    static final class InHundreds extends ValueSerializer<Fluent> {
        @Override
        public void serialize(Fluent value, JsonGenerator json, SerializationContext context) {
            json.writeStartObject(value)
                    .writeNumberProperty("hundreds", value.cents() / 100)
                    .writeEndObject();
        }
    }

    record Summary(@JsonSerialize(using = InHundreds.class) Fluent total) {}

    /** Is equal only to itself, has a default for null, and has a member that its constructor computes. */
    static final class Line {
        static final AtomicLong COMPARISONS = new AtomicLong();

        @JsonInclude(JsonInclude.Include.NON_NULL)
        public String currency = "EUR";

        private final long cents;
        private final long doubled;

        @JsonCreator
        Line(@JsonProperty("cents") long cents) {
            this.cents = cents;
            this.doubled = 2 * cents;
        }

        public long getCents() {
            return cents;
        }

        public long getDoubled() {
            return doubled;
        }

        @Override
        public boolean equals(Object other) {
            COMPARISONS.incrementAndGet();
            return this == other;
        }

        @Override
        public int hashCode() {
            return System.identityHashCode(this);
        }
    }

    record Basket(Set<Line> lines) {}

    record Ping() {}

    @JsonIdentityInfo(generator = ObjectIdGenerators.IntSequenceGenerator.class)
    static final class Node {
        static final AtomicLong WRITES = new AtomicLong();

        public Node parent;
        public Set<Node> children = new HashSet<>();

        public Node getParent() {
            WRITES.incrementAndGet();
            return parent;
        }
    }

    static Stream<Arguments> lost() {
        Fluent amount = new Fluent().cents(1999);
        return Stream.of(
                Arguments.of(amount, "cents"),
                Arguments.of(new Invoice(amount), "total.cents"),
                Arguments.of(new Lines(Map.of("1999", List.of(amount))), "byName.*.*.cents"),
                Arguments.of(new Untyped(Map.of("total", amount)), "values.*.cents"),
                Arguments.of(new TaggedFluent().cents(1999), "cents"),
                Arguments.of(new Movement(new Refund()), "charge"),
                Arguments.of(new Note(new Detailed()), "entry"),
                Arguments.of(new Charges(Set.of(new Charge(), new Refund())), "items.*"),
                Arguments.of(new Payment(new Voucher(5, "1999")), "method"),
                Arguments.of(new Aliased().setCents(1999), "cents"));
    }

    static Stream<Arguments> converted() {
        return Stream.of(
                Arguments.of(new Rounded(Instant.ofEpochMilli(1999)), "at"),
                Arguments.of(new Millis(Instant.ofEpochSecond(1, 1999)), "at"),
                Arguments.of(new Masked("1999"), "card"),
                Arguments.of(new Movement(new Promotion()), "charge"),
                Arguments.of(new Narrowed(new Refund()), "charge"),
                Arguments.of(new Normalized(new BigDecimal("0.1999")), "amount"),
                Arguments.of(new Hidden().note("1999"), "note"),
                Arguments.of(new Built(" 1999 "), "name"),
                Arguments.of(new Summary(new Fluent().cents(1999)), "total.cents"),
                Arguments.of(new Untyped(Map.of("total", new Tagged(1999))), "values.*"));
    }

    static Stream<Object> unchanged() {
        var time = ZonedDateTime.parse("2026-03-01T10:00:00.123456789+01:00[Europe/Paris]");
        return Stream.of(
                new Movement(new Charge()),
                new Cached().filled(),
                new Ping(),
                new Invoice(new Fluent()),
                new Line(5),
                new Identified(new UUID(1, 2)),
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

    private static void assertEnqueues(Message<?> message) throws Exception {
        try (Connection tx = begin()) {
            var outbox = new Outbox();
            OutboxTesting.assertEnqueues(tx, outbox, () -> outbox.enqueue(tx, message), message);
        }
    }

    private static void deliver(Message<?> message) throws Exception {
        try (Connection tx = begin()) {
            OutboxTesting.deliver(
                    tx, builder().handler(Handler.ignoring("Sent")).build(), message);
        }
    }

    private static <T> Message<T> inexact(Message<T> message) {
        return message.type().exact(false).message(message.aggregateId(), message.payload());
    }

    private static void assertRefuses(ThrowingCallable call, String path) {
        assertThatThrownBy(call)
                .isInstanceOf(InvalidMessageException.class)
                .hasMessageContaining("changed at " + path + ":")
                .hasMessageNotContaining("1999");
    }

    @ParameterizedTest
    @MethodSource("lost")
    void enqueueNamesALostField(Object payload, String path) {
        assertRefuses(() -> commit(message(payload.getClass(), payload)), path);
    }

    @Test
    void anInexactEventCannotLoseAFieldEither() {
        assertRefuses(() -> commit(inexact(message(Movement.class, new Movement(new Refund())))), "charge");
    }

    @ParameterizedTest
    @MethodSource("unchanged")
    void enqueueAcceptsTheSameMeaning(Object payload) throws SQLException {
        commit(message(payload.getClass(), payload));
        assertThat(Database.written("id", account)).hasSize(1);
    }

    @ParameterizedTest
    @MethodSource("converted")
    void enqueueNamesAChangedField(Object payload, String path) {
        assertRefuses(() -> commit(message(payload.getClass(), payload)), path);
    }

    @Test
    void deliverNamesTheOptOut() {
        assertThatThrownBy(() -> deliver(message(Masked.class, new Masked("1999"))))
                .hasMessageContainingAll("changed at card:", "exact(false)");
    }

    @ParameterizedTest
    @MethodSource("converted")
    void anInexactEventPassesTheHelpers(Object payload) throws Exception {
        assertEnqueues(inexact(message(payload.getClass(), payload)));
    }

    @Test
    void aTombstoneEventKeepsTheOptOut() throws Exception {
        var type = EventType.json("Sent", "account", Masked.class).exact(false).orTombstone();
        deliver(type.message(account, Optional.of(new Masked("1999"))));
    }

    @ParameterizedTest
    @MethodSource("unchanged")
    void theSameMeaningPassesTheHelpers(Object payload) throws Exception {
        assertEnqueues(message(payload.getClass(), payload));
    }

    @ParameterizedTest
    @NullSource
    @ValueSource(strings = "USD")
    void aLargeSetTakesLinearTime(String currency) throws Exception {
        Set<Line> lines = LongStream.range(0, 5000).mapToObj(Line::new).collect(Collectors.toSet());
        lines.forEach(line -> line.currency = currency);
        Line.COMPARISONS.set(0);
        assertEnqueues(message(Basket.class, new Basket(lines)));
        // A search for each line would take over six million comparisons in each check.
        assertThat(Line.COMPARISONS).hasValueLessThan(200L * lines.size());
    }

    @Test
    void aLargeSetWithBackReferencesTakesLinearTime() throws SQLException {
        var root = new Node();
        Stream.generate(Node::new).limit(5000).forEach(root.children::add);
        root.children.forEach(child -> child.parent = root);
        commit(message(Node.class, root));
        // Writing each child with all its siblings would take 50 million calls.
        assertThat(Node.WRITES).hasValueLessThan(1000L * root.children.size());
    }

    @Test
    void aLossInALargeSetIsFound() {
        Set<Charge> items = Stream.generate(Charge::new).limit(5000).collect(Collectors.toSet());
        items.add(new Refund());
        assertRefuses(() -> commit(message(Charges.class, new Charges(items))), "items.*");
    }

    private Message<Paid> withLossyConverters() {
        EventType<Paid> type = EventType.binary(
                "Sent",
                "account",
                "application/x-paid",
                sent -> new byte[] {(byte) sent.cents()},
                bytes -> new Paid(bytes[0]));
        return type.message(account, new Paid(1999));
    }

    @Test
    void enqueueTrustsConverters() throws SQLException {
        commit(withLossyConverters());
        assertThat(Database.written("id", account)).hasSize(1);
    }

    @Test
    void theHelpersRefuseLossyConverters() {
        assertRefuses(() -> assertEnqueues(withLossyConverters()), "cents");
    }
}

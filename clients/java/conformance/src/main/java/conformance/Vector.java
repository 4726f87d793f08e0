package conformance;

import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Message;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDateTime;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import tools.jackson.databind.json.JsonMapper;

/** A kind of tests/conformance/vectors.json, with the type that the package's README recommends. */
record Vector<T>(EventType<T> type, Function<String, T> value, Function<T, String> meaning) {
    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
    @JsonSubTypes({
        @JsonSubTypes.Type(value = Charge.class, name = "charge"),
        @JsonSubTypes.Type(value = Refund.class, name = "refund")
    })
    sealed interface Movement {}

    record Charge(long cents) implements Movement {}

    record Refund(long cents, String reason) implements Movement {}

    enum Status {
        OPEN,
        PAID
    }

    /** Jackson does not see a fluent accessor, and writes {@code {}}. */
    static final class Amount {
        private long cents;

        Amount cents(long value) {
            cents = value;
            return this;
        }

        long cents() {
            return cents;
        }
    }

    record Money(BigDecimal value) {}

    record Moment(Instant value) {}

    record Local(LocalDateTime value) {}

    record Whole(long value) {}

    record Maybe(Optional<Instant> value) {}

    record Patch(Map<String, String> value) {}

    record Named(Status value) {}

    record Union(Movement value) {}

    record Untyped(Map<String, Object> value) {}

    record Lossy(Amount value) {}

    private static final JsonMapper JSON = JsonMapper.shared();

    static final List<Vector<?>> ALL = List.of(
            kind(
                    "money",
                    Money.class,
                    text -> new Money(new BigDecimal(text)),
                    it -> it.value().toPlainString()),
            kind("instant", Moment.class, text -> new Moment(instant(text)), it -> millis(it.value())),
            kind(
                    "local",
                    Local.class,
                    text -> new Local(LocalDateTime.parse(text)),
                    it -> it.value().toString()),
            kind("integer", Whole.class, text -> new Whole(Long.parseLong(text)), it -> Long.toString(it.value())),
            kind(
                    "optional",
                    Maybe.class,
                    Vector::maybe,
                    it -> it.value().map(Vector::millis).orElse("none")),
            kind(
                    "patch",
                    Patch.class,
                    Vector::patch,
                    it -> String.valueOf(it.value().getOrDefault("note", "absent"))),
            kind(
                    "enum",
                    Named.class,
                    text -> new Named(Status.valueOf(text)),
                    it -> it.value().name()),
            kind("union", Union.class, Vector::union, it -> members(it.value())),
            kind(
                    "untyped",
                    Untyped.class,
                    text -> JSON.readValue("{\"value\":" + text + "}", Untyped.class),
                    it -> JSON.writeValueAsString(it.value())),
            kind(
                    "lossy",
                    Lossy.class,
                    text -> new Lossy(new Amount().cents(Long.parseLong(text))),
                    it -> Long.toString(it.value().cents())));

    static Vector<?> of(String kind) {
        return ALL.stream()
                .filter(vector -> vector.type().name().equals("Vector." + kind))
                .findFirst()
                .orElseThrow();
    }

    Message<T> message(String aggregateId, String text) {
        return type.message(aggregateId, value.apply(text));
    }

    private static <T> Vector<T> kind(
            String name, Class<T> type, Function<String, T> value, Function<T, String> meaning) {
        return new Vector<>(EventType.json("Vector." + name, "order", type), value, meaning);
    }

    private static Instant instant(String millis) {
        return Instant.ofEpochMilli(Long.parseLong(millis));
    }

    private static String millis(Instant instant) {
        return Long.toString(instant.toEpochMilli());
    }

    private static Maybe maybe(String text) {
        return new Maybe(text.equals("none") ? Optional.empty() : Optional.of(instant(text)));
    }

    private static Patch patch(String text) {
        return new Patch(
                text.equals("absent") ? Map.of() : Collections.singletonMap("note", text.equals("null") ? null : text));
    }

    private static Union union(String text) {
        String[] words = text.split(" ");
        long cents = Long.parseLong(words[1]);
        return new Union(words[0].equals("charge") ? new Charge(cents) : new Refund(cents, words[2]));
    }

    private static String members(Movement movement) {
        return switch (movement) {
            case Charge(long cents) -> "charge " + cents;
            case Refund(long cents, String reason) -> "refund " + cents + " " + reason;
        };
    }
}

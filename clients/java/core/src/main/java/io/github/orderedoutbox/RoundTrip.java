package io.github.orderedoutbox;

import java.lang.reflect.Field;
import java.math.BigDecimal;
import java.sql.Timestamp;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.time.temporal.Temporal;
import java.util.Calendar;
import java.util.Collection;
import java.util.Collections;
import java.util.Date;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.exc.InvalidTypeIdException;
import tools.jackson.databind.json.JsonMapper;

/**
 * Compares a payload with its decoded copy by meaning. {@code equals} alone would refuse a class that lacks it, an
 * array, 1.10 for 1.1, and another zone for the same instant. A difference is a path such as {@code .lines.*.cents}.
 */
final class RoundTrip {
    private static final Optional<String> SAME = Optional.empty();
    private static final Optional<String> HERE = Optional.of("");

    private final JsonMapper mapper;
    private final PayloadFields fields;
    private final Elements elements;
    // Back references form cycles.
    private final Set<Object> ancestors = Collections.newSetFromMap(new IdentityHashMap<>());

    private RoundTrip(PayloadFields fields) {
        this.mapper = fields.mapper();
        this.fields = fields;
        this.elements = new Elements(mapper, this::difference);
    }

    /** Throws {@link InvalidMessageException}, which names the first field that differs, but not its value. */
    static void requireSame(Object sent, Object read, PayloadFields fields, String remedy) {
        new RoundTrip(fields).difference(sent, read).ifPresent(path -> {
            throw changed(sent, path, remedy + ". If the change is intended, define the event with exact(false)");
        });
    }

    static boolean differ(Object sent, Object read, PayloadFields fields) {
        return new RoundTrip(fields).difference(sent, read).isPresent();
    }

    static InvalidMessageException changed(Object payload, String path, String remedy) {
        return new InvalidMessageException("this " + typeOf(payload).getSimpleName() + " would arrive changed"
                + path.replaceFirst("^\\.", " at ") + ": " + remedy);
    }

    /** An anonymous subclass only initializes its superclass. */
    static Class<?> typeOf(Object value) {
        return value.getClass().isAnonymousClass() ? value.getClass().getSuperclass() : value.getClass();
    }

    private Optional<String> difference(Object original, Object copy) {
        Object sent = unwrap(original);
        Object read = unwrap(copy);
        // A null may come back as the type's default.
        if (sent == null || isEqual(sent, read) || !ancestors.add(sent)) {
            return SAME;
        }
        try {
            return ofUnequal(sent, read);
        } finally {
            ancestors.remove(sent);
        }
    }

    private Optional<String> ofUnequal(Object sent, Object read) {
        if (read == null) {
            return sameIf(sent instanceof Collection<?> items && items.isEmpty()
                    || Map.of().equals(sent));
        } else if (sent instanceof Number && read instanceof Number) {
            return ofNumbers(sent, read);
        } else if (sent instanceof Map<?, ?> left && read instanceof Map<?, ?> right) {
            return elements.ofMaps(left, right);
        } else if (Elements.areSequences(sent, read)) {
            return Elements.size(sent) == Elements.size(read) ? elements.ofSequences(sent, read) : HERE;
        } else if (sent instanceof JsonNode && read instanceof JsonNode) {
            return difference(mapper.convertValue(sent, Object.class), mapper.convertValue(read, Object.class));
        }
        Class<?> type = typeOf(sent);
        if (type != read.getClass()) {
            return isPlainJson(read) ? ofUntyped(sent, read, type) : HERE;
        } else if (sent instanceof Enum || withoutZone(sent) instanceof Instant || sent instanceof Temporal) {
            return HERE;
        }
        Optional<List<Field>> state = fields.of(type);
        return state.isPresent() ? ofFields(sent, read, state.get()) : sameIf(isSameJson(sent, read));
    }

    private Optional<String> ofNumbers(Object sent, Object read) {
        try {
            return sameIf(new BigDecimal(sent.toString()).compareTo(new BigDecimal(read.toString())) == 0);
        } catch (NumberFormatException _) {
            return sameIf(sent.toString().equals(read.toString()));
        }
    }

    private Optional<String> ofFields(Object sent, Object read, List<Field> state) {
        for (Field field : state) {
            Optional<String> found = difference(PayloadFields.get(field, sent), PayloadFields.get(field, read));
            if (found.isPresent()) {
                return found.map(path -> "." + field.getName() + path);
            }
        }
        return SAME;
    }

    /** A field of the type {@code Object} promises only JSON. That JSON must still hold all of the value. */
    private Optional<String> ofUntyped(Object sent, Object read, Class<?> type) {
        try {
            Object typed = mapper.convertValue(read, type);
            if (isEqual(sent, typed)) {
                return SAME;
            }
            return typed != null && typed.getClass() == type ? ofUnequal(sent, typed) : HERE;
        } catch (InvalidTypeIdException _) {
            // Jackson writes a subtype's tag only where its type is declared.
            return HERE;
        } catch (JacksonException | IllegalArgumentException _) {
            return sameIf(
                    !Map.of().equals(read) || fields.of(type).orElse(List.of()).isEmpty());
        }
    }

    /** For a class whose fields are closed to reflection, such as those of the JDK. */
    private boolean isSameJson(Object sent, Object read) {
        try {
            return mapper.writeValueAsString(sent).equals(mapper.writeValueAsString(read));
        } catch (JacksonException _) {
            return true;
        }
    }

    static Object unwrap(Object value) {
        return value instanceof Optional<?> optional ? unwrap(optional.orElse(null)) : value;
    }

    private static boolean isEqual(Object sent, Object read) {
        return Objects.deepEquals(withoutZone(sent), withoutZone(read));
    }

    private static Object withoutZone(Object value) {
        return switch (value) {
            case OffsetDateTime time -> time.toInstant();
            case ZonedDateTime time -> time.toInstant();
            case Calendar time -> time.toInstant();
            case Timestamp time -> time.toInstant();
            case Date time -> Instant.ofEpochMilli(time.getTime());
            case null, default -> value;
        };
    }

    private static boolean isPlainJson(Object value) {
        return value instanceof String
                || value instanceof Number
                || value instanceof Boolean
                || value instanceof Map
                || value instanceof List;
    }

    private static Optional<String> sameIf(boolean condition) {
        return condition ? SAME : HERE;
    }
}

package io.github.orderedoutbox;

import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.math.BigDecimal;
import java.sql.Timestamp;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.time.temporal.Temporal;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.Collection;
import java.util.Collections;
import java.util.Date;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.IntStream;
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
    // Back references form cycles.
    private final Set<Object> ancestors = Collections.newSetFromMap(new IdentityHashMap<>());

    private RoundTrip(PayloadFields fields) {
        this.mapper = fields.mapper();
        this.fields = fields;
    }

    /** Throws {@link InvalidMessageException}, which names the first field that differs, but not its value. */
    static void requireSame(Object sent, Object read, PayloadFields fields, String remedy) {
        new RoundTrip(fields).difference(sent, read).ifPresent(path -> {
            throw new InvalidMessageException("this " + sent.getClass().getSimpleName() + " would arrive changed"
                    + path.replaceFirst("^\\.", " at ") + ": " + remedy);
        });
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
            return ofMaps(left, right);
        } else if (isSequence(sent) && isSequence(read)) {
            return ofSequences(items(sent), items(read), read instanceof Collection && !(read instanceof List));
        } else if (sent instanceof JsonNode && read instanceof JsonNode) {
            return difference(mapper.convertValue(sent, Object.class), mapper.convertValue(read, Object.class));
        }
        // An anonymous subclass only initializes its superclass.
        Class<?> type = sent.getClass().isAnonymousClass() ? sent.getClass().getSuperclass() : sent.getClass();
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
        } catch (NumberFormatException noDecimal) {
            return sameIf(sent.toString().equals(read.toString()));
        }
    }

    /** The keys of a map are data, so they are hidden. */
    private Optional<String> ofMaps(Map<?, ?> sent, Map<?, ?> read) {
        var rest = new LinkedHashMap<Object, Object>(read);
        for (var entry : sent.entrySet()) {
            Optional<String> found = rest.containsKey(entry.getKey())
                    ? difference(entry.getValue(), rest.remove(entry.getKey()))
                    : sameIf(removeFirst(
                            rest.entrySet(),
                            other -> difference(entry.getKey(), other.getKey()).isEmpty()
                                    && difference(entry.getValue(), other.getValue())
                                            .isEmpty()));
            if (found.isPresent()) {
                return found.map(path -> ".*" + path);
            }
        }
        return SAME;
    }

    private Optional<String> ofSequences(List<?> sent, List<?> read, boolean isUnordered) {
        if (sent.size() != read.size()) {
            return HERE;
        }
        var rest = new LinkedList<Object>(read);
        for (Object item : sent) {
            if (isUnordered
                    && removeFirst(rest, other -> difference(item, other).isEmpty())) {
                continue;
            }
            Optional<String> found = difference(item, rest.removeFirst());
            if (found.isPresent()) {
                return found.map(path -> ".*" + path);
            }
        }
        return SAME;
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
        } catch (InvalidTypeIdException untagged) {
            // Jackson writes a subtype's tag only where its type is declared.
            return HERE;
        } catch (JacksonException | IllegalArgumentException writeOnly) {
            return sameIf(
                    !Map.of().equals(read) || fields.of(type).orElse(List.of()).isEmpty());
        }
    }

    /** For a class whose fields are closed to reflection, such as those of the JDK. */
    private boolean isSameJson(Object sent, Object read) {
        try {
            return mapper.writeValueAsString(sent).equals(mapper.writeValueAsString(read));
        } catch (JacksonException unknown) {
            return true;
        }
    }

    private static Object unwrap(Object value) {
        return value instanceof Optional<?> optional ? unwrap(optional.orElse(null)) : value;
    }

    private static boolean isEqual(Object sent, Object read) {
        return Objects.deepEquals(withoutZone(sent), withoutZone(read));
    }

    private static Object withoutZone(Object value) {
        if (value instanceof OffsetDateTime time) {
            return time.toInstant();
        } else if (value instanceof ZonedDateTime time) {
            return time.toInstant();
        } else if (value instanceof Calendar time) {
            return time.toInstant();
        } else if (value instanceof Timestamp time) {
            return time.toInstant();
        }
        return value instanceof Date time ? Instant.ofEpochMilli(time.getTime()) : value;
    }

    private static boolean isPlainJson(Object value) {
        return value instanceof String
                || value instanceof Number
                || value instanceof Boolean
                || value instanceof Map
                || value instanceof List;
    }

    private static boolean isSequence(Object value) {
        return value instanceof Collection || value.getClass().isArray();
    }

    private static List<?> items(Object sequence) {
        return sequence instanceof Collection<?> collection
                ? new ArrayList<>(collection)
                : IntStream.range(0, Array.getLength(sequence))
                        .mapToObj(index -> Array.get(sequence, index))
                        .toList();
    }

    private static <T> boolean removeFirst(Collection<T> items, Predicate<T> condition) {
        for (var iterator = items.iterator(); iterator.hasNext(); ) {
            if (condition.test(iterator.next())) {
                iterator.remove();
                return true;
            }
        }
        return false;
    }

    private static Optional<String> sameIf(boolean condition) {
        return condition ? SAME : HERE;
    }
}

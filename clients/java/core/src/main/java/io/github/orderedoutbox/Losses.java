package io.github.orderedoutbox;

import java.lang.reflect.Field;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import tools.jackson.core.JacksonException;

/**
 * Finds a field that a payload loses although nobody asked for that: the decoder ignores its member, or its bean has no
 * properties. Any other difference from the decoded copy is a conversion by the application's own code.
 *
 * <p>A field is lost only if {@link RoundTrip} also finds it changed, so a constructor may compute it again.
 */
final class Losses {
    private static final Optional<String> NONE = Optional.empty();

    private record Place(Class<?> sentType, Field field, Class<?> readType) {}

    private final PayloadFields fields;
    private final WrittenJson json;
    private final Elements elements;
    // Each answer costs a pass over the whole payload, so it is reused for all beans of a class.
    private final Map<Place, Boolean> isLost = new HashMap<>();
    // Back references form cycles.
    private final Set<Object> ancestors = Collections.newSetFromMap(new IdentityHashMap<>());

    private Losses(PayloadFields fields, WrittenJson json) {
        this.fields = fields;
        this.json = json;
        this.elements = new Elements(fields.mapper(), this::find);
    }

    /** Throws {@link InvalidMessageException}, which names the first lost field, but not its value. */
    static void requireNone(Object sent, Object read, PayloadFields fields, WrittenJson json) {
        new Losses(fields, json).find(sent, read).ifPresent(path -> {
            throw RoundTrip.changed(
                    sent,
                    path,
                    "a field is not written, or not read again: use records, and declare subtypes by a type with"
                            + " @JsonTypeInfo; or mark the field @JsonIgnore");
        });
    }

    private Optional<String> find(Object original, Object copy) {
        Object sent = RoundTrip.unwrap(original);
        Object read = RoundTrip.unwrap(copy);
        if (sent == null || read == null || Objects.deepEquals(sent, read) || !ancestors.add(sent)) {
            return NONE;
        }
        try {
            if (sent instanceof Map<?, ?> left && read instanceof Map<?, ?> right) {
                return elements.ofMaps(left, right);
            } else if (Elements.areSequences(sent, read)) {
                return elements.ofSequences(sent, read);
            }
            return read instanceof Map<?, ?> members ? inUntyped(sent, members) : inBean(sent, read);
        } finally {
            ancestors.remove(sent);
        }
    }

    /** A field of the type {@code Object} keeps every member, but a bean in it may have written none. */
    private Optional<String> inUntyped(Object sent, Map<?, ?> read) {
        try {
            Object typed = fields.mapper().convertValue(read, RoundTrip.typeOf(sent));
            return typed == null || sent.equals(typed) ? NONE : inBean(sent, typed);
        } catch (JacksonException | IllegalArgumentException _) {
            return read.isEmpty() ? inBean(sent, read) : NONE;
        }
    }

    private Optional<String> inBean(Object sent, Object read) {
        for (Field field : fields.of(RoundTrip.typeOf(sent)).orElse(List.of())) {
            var place = new Place(RoundTrip.typeOf(sent), field, read.getClass());
            if (!field.getDeclaringClass().isInstance(read)) {
                // The copy has another class, such as the declared superclass.
                if (mayBeLost(place) && confirm(sent, place)) {
                    return Optional.of("");
                }
                continue;
            }
            Object value = PayloadFields.get(field, sent);
            Object copy = PayloadFields.get(field, read);
            Optional<String> found = mayBeLost(place) && RoundTrip.differ(value, copy, fields) && confirm(sent, place)
                    ? Optional.of("")
                    : find(value, copy);
            if (found.isPresent()) {
                return found.map(path -> "." + field.getName() + path);
            }
        }
        return NONE;
    }

    /** Asks only the classes, which know nothing of builders, custom serializers or the annotations of an owner. */
    private boolean mayBeLost(Place place) {
        PayloadFields.Members written = fields.members(place.sentType());
        String member = written.ofField().get(place.field());
        return written.isEmpty()
                || member != null
                        && !fields.members(place.readType()).settable().contains(member);
    }

    /** Asks the JSON that was really written, and the real decoder. */
    private boolean confirm(Object bean, Place place) {
        return isLost.computeIfAbsent(place, _ -> {
            PayloadFields.Members written = fields.members(place.sentType());
            return written.isEmpty()
                    ? json.hasAtMost(bean, written.hasTypeTag() ? 1 : 0)
                    : json.hasIgnoredMember(bean, written.ofField().get(place.field()));
        });
    }
}

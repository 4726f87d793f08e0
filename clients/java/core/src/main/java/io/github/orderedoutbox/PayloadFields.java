package io.github.orderedoutbox;

import com.fasterxml.jackson.annotation.JsonProperty;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import tools.jackson.databind.introspect.AnnotatedMember;
import tools.jackson.databind.json.JsonMapper;

/** Finds the fields that hold a payload's state: all but those that its author has left out on purpose. */
final class PayloadFields {
    private final JsonMapper mapper;
    private final Map<Class<?>, Optional<List<Field>>> known = new ConcurrentHashMap<>();

    PayloadFields(JsonMapper mapper) {
        this.mapper = mapper;
    }

    JsonMapper mapper() {
        return mapper;
    }

    /** Returns nothing if the class is closed to reflection. */
    Optional<List<Field>> of(Class<?> type) {
        return known.computeIfAbsent(type, this::find);
    }

    static Object get(Field field, Object owner) {
        try {
            return field.get(owner);
        } catch (IllegalAccessException error) {
            throw new IllegalStateException(error);
        }
    }

    private Optional<List<Field>> find(Class<?> type) {
        if (!type.getModule().isOpen(type.getPackageName(), PayloadFields.class.getModule())) {
            return Optional.empty();
        }
        Set<String> ignored = ignored(type);
        var fields = new ArrayList<Field>();
        for (Class<?> owner = type; owner != null; owner = owner.getSuperclass()) {
            for (Field field : owner.getDeclaredFields()) {
                if ((field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0
                        && !field.isSynthetic()
                        && !ignored.contains(property(field.getName()))
                        && field.trySetAccessible()) {
                    fields.add(field);
                }
            }
        }
        return Optional.of(fields);
    }

    /** Asks Jackson, so that mix-ins count too. */
    private Set<String> ignored(Class<?> type) {
        var config = mapper.serializationConfig();
        var annotations = config.getAnnotationIntrospector();
        var annotated = config.classIntrospectorInstance().introspectClassAnnotations(mapper.constructType(type));
        var names = new HashSet<String>();
        annotations
                .findPropertyIgnoralByName(config, annotated)
                .getIgnored()
                .forEach(name -> names.add(property(name)));
        var members = new ArrayList<AnnotatedMember>();
        annotated.fields().forEach(members::add);
        annotated.memberMethods().forEach(members::add);
        for (AnnotatedMember member : members) {
            JsonProperty.Access access = annotations.findPropertyAccess(config, member);
            if (annotations.hasIgnoreMarker(config, member)
                    || access == JsonProperty.Access.READ_ONLY
                    || access == JsonProperty.Access.WRITE_ONLY) {
                names.add(property(member.getName()));
            }
        }
        return names;
    }

    /** The same for a field, its accessors and its name in JSON. */
    private static String property(String name) {
        return name.replaceFirst("^(get|set|is)(?=\\p{Lu})", "")
                .replace("_", "")
                .toLowerCase(Locale.ROOT);
    }
}

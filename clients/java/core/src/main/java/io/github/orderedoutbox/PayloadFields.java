package io.github.orderedoutbox;

import com.fasterxml.jackson.annotation.JsonProperty;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.introspect.AnnotatedMember;
import tools.jackson.databind.introspect.BeanPropertyDefinition;
import tools.jackson.databind.json.JsonMapper;

/** Finds the fields that hold a payload's state: all but those that its author has left out on purpose. */
final class PayloadFields {
    /**
     * How Jackson maps a class by itself.
     *
     * @param isEmpty whether it has no property to write
     * @param ofField the member's name for each field that is written
     * @param settable the members that have a setter, a field or a constructor parameter
     */
    record Members(boolean isEmpty, boolean hasTypeTag, Map<Field, String> ofField, Set<String> settable) {}

    private final JsonMapper mapper;
    private final Map<Class<?>, Optional<List<Field>>> known = new ConcurrentHashMap<>();
    private final Map<Class<?>, Members> members = new ConcurrentHashMap<>();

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

    Members members(Class<?> type) {
        return members.computeIfAbsent(type, _ -> {
            try {
                return findMembers(type);
            } catch (JacksonException | IllegalArgumentException | IllegalStateException _) {
                // Such a class works only with a custom serializer.
                return new Members(false, false, Map.of(), Set.of());
            }
        });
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

    private Members findMembers(Class<?> type) {
        JavaType javaType = mapper.constructType(type);
        var config = mapper.serializationConfig();
        var writing = config.classIntrospectorInstance();
        var annotated = writing.introspectClassAnnotations(javaType);
        var names = new HashMap<String, String>();
        writing.introspectForSerialization(javaType, annotated).findProperties().stream()
                .filter(BeanPropertyDefinition::couldSerialize)
                .forEach(written -> {
                    names.put(property(written.getInternalName()), written.getName());
                    names.putIfAbsent(property(written.getName()), written.getName());
                });
        Map<Field, String> ofField = of(type).orElse(List.of()).stream()
                .filter(field -> names.containsKey(property(field.getName())))
                .collect(Collectors.toMap(field -> field, field -> names.get(property(field.getName()))));
        var reading = mapper.deserializationConfig().classIntrospectorInstance();
        Set<String> settable = reading.introspectForDeserialization(javaType, annotated).findProperties().stream()
                .filter(BeanPropertyDefinition::couldDeserialize)
                .map(BeanPropertyDefinition::getName)
                .collect(Collectors.toSet());
        boolean hasTypeTag = config.getAnnotationIntrospector().findPolymorphicTypeInfo(config, annotated) != null;
        return new Members(names.isEmpty(), hasTypeTag, ofField, settable);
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
        var accessors = new ArrayList<AnnotatedMember>();
        annotated.fields().forEach(accessors::add);
        annotated.memberMethods().forEach(accessors::add);
        for (AnnotatedMember member : accessors) {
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

package io.github.orderedoutbox;

import java.math.BigDecimal;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.exc.StreamReadException;
import tools.jackson.core.json.JsonReadFeature;
import tools.jackson.core.json.JsonWriteFeature;
import tools.jackson.core.util.JsonParserDelegate;
import tools.jackson.databind.AnnotationIntrospector;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.cfg.CoercionAction;
import tools.jackson.databind.cfg.CoercionInputShape;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.cfg.EnumFeature;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.exc.InvalidDefinitionException;
import tools.jackson.databind.introspect.AnnotatedMember;
import tools.jackson.databind.introspect.AnnotatedParameter;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.type.LogicalType;

/** Maps JSON without guessing. Jackson's errors quote values, so they are replaced and not chained. */
final class JsonCodec<T> implements Codec<T> {
    static final JsonMapper DEFAULT_MAPPER = strict(JsonMapper.shared());

    private static final String REMEDY =
            "use records, declare subtypes by a type with @JsonTypeInfo, and round before enqueueing;"
                    + " or mark the field @JsonIgnore";

    private final Class<T> type;
    private final JsonMapper mapper;
    private final PayloadFields fields;

    JsonCodec(Class<T> type, JsonMapper mapper) {
        this.type = type;
        this.mapper = mapper;
        this.fields = new PayloadFields(mapper);
    }

    static JsonMapper strict(JsonMapper mapper) {
        var builder = mapper.rebuild();
        return builder.annotationIntrospector(
                        AnnotationIntrospector.pair(new RequiredParameters(), builder.annotationIntrospector()))
                .disable(MapperFeature.ALLOW_COERCION_OF_SCALARS)
                .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
                .enable(
                        DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES,
                        DeserializationFeature.FAIL_ON_NULL_CREATOR_PROPERTIES,
                        DeserializationFeature.FAIL_ON_TRAILING_TOKENS,
                        DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
                // In UTC, a time near midnight would have another date.
                .disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .enable(EnumFeature.FAIL_ON_NUMBERS_FOR_ENUMS)
                // A bare NaN is no JSON, so reading it back fails.
                .disable(JsonWriteFeature.WRITE_NAN_AS_STRINGS)
                .disable(JsonReadFeature.ALLOW_NON_NUMERIC_NUMBERS)
                .withCoercionConfig(
                        LogicalType.Textual,
                        text -> text.setCoercion(CoercionInputShape.Integer, CoercionAction.Fail)
                                .setCoercion(CoercionInputShape.Float, CoercionAction.Fail)
                                .setCoercion(CoercionInputShape.Boolean, CoercionAction.Fail))
                // Languages without exact JSON numbers write a decimal as a string.
                .withCoercionConfig(
                        BigDecimal.class,
                        decimal -> decimal.setCoercion(CoercionInputShape.String, CoercionAction.TryConvert)
                                .setCoercion(CoercionInputShape.EmptyString, CoercionAction.Fail))
                .build();
    }

    /** Reads the result back, so that the producer fails instead of its consumers. */
    @Override
    public String encode(T payload) {
        try {
            String json = mapper.writeValueAsString(payload);
            Losses.requireNone(payload, read(json), fields, new WrittenJson(payload, mapper, this::read));
            return json;
        } catch (JacksonException error) {
            throw new InvalidMessageException("a handler could not read this " + type.getSimpleName() + place(error)
                    + ": avoid NaN and infinity, and use Optional instead of null");
        }
    }

    @Override
    public void requireExact(T payload) {
        RoundTrip.requireSame(payload, read(encode(payload)), fields, REMEDY);
    }

    @Override
    public T decode(Body body) {
        try {
            return read(body.requireText());
        } catch (JacksonException error) {
            throw InvalidPayloadException.unlessPermanent(
                    error, "the payload is no valid " + type.getSimpleName() + place(error));
        }
    }

    @Override
    public Map<String, String> headers(T payload) {
        return Map.of();
    }

    private T read(String json) {
        try (var parser = new ExactNumbers(mapper.createParser(json))) {
            T payload = mapper.readValue(parser, type);
            if (payload == null) {
                throw new StreamReadException(parser, "null");
            }
            return payload;
        } catch (InvalidDefinitionException error) {
            // The fault of the class, and not of one message.
            throw new IllegalStateException("Jackson cannot create a " + error.getType() + place(error)
                    + ": make it a record, or give it a @JsonCreator; an interface needs @JsonTypeInfo");
        }
    }

    /** The keys of a map are data, so they are hidden. */
    private static String place(JacksonException error) {
        String path = error.getPath().stream()
                .map(step ->
                        step.from() instanceof Map || step.getPropertyName() == null ? "*" : step.getPropertyName())
                .collect(Collectors.joining("."));
        return path.isEmpty() ? "" : " at " + path;
    }

    /** Without this, a missing number would be 0. */
    private static final class RequiredParameters extends NopAnnotationIntrospector {
        private static final long serialVersionUID = 1;

        @Override
        public Boolean hasRequiredMarker(MapperConfig<?> config, AnnotatedMember member) {
            return member instanceof AnnotatedParameter && member.getRawType() != Optional.class ? true : null;
        }
    }

    /** Refuses to round an integer to a floating-point number, or any number to infinity. */
    private static final class ExactNumbers extends JsonParserDelegate {
        ExactNumbers(JsonParser parser) {
            super(parser);
        }

        @Override
        public double getDoubleValue() {
            double value = super.getDoubleValue();
            requireExact(value, Double.toString(value));
            return value;
        }

        @Override
        public float getFloatValue() {
            float value = super.getFloatValue();
            requireExact(value, Float.toString(value));
            return value;
        }

        // PostgreSQL prints 1e30 as an integer, which equals only the printed form of its double.
        private void requireExact(double value, String printed) {
            if (Double.isInfinite(value)
                    || hasToken(JsonToken.VALUE_NUMBER_INT)
                            && differs(new BigDecimal(value))
                            && differs(new BigDecimal(printed))) {
                throw new StreamReadException(this, "the number would lose digits");
            }
        }

        private boolean differs(BigDecimal value) {
            return value.compareTo(new BigDecimal(getString())) != 0;
        }
    }
}

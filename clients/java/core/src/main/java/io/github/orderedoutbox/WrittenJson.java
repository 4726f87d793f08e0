package io.github.orderedoutbox;

import java.io.StringWriter;
import java.util.Optional;
import java.util.function.Function;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonPointer;
import tools.jackson.core.util.JsonGeneratorDelegate;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.node.ObjectNode;

/** Answers questions about the JSON object that a bean of this payload becomes. Each takes a pass over the payload. */
record WrittenJson(Object payload, JsonMapper mapper, Function<String, ?> decoder) {
    private static final String MARKER = "ordered-outbox-probe";

    private record Found(JsonNode document, ObjectNode object) {}

    /** Returns whether the bean is written as an object with no more than this number of members. */
    boolean hasAtMost(Object bean, int members) {
        return find(bean).filter(found -> found.object().size() <= members).isPresent();
    }

    /**
     * Returns whether the bean is written with this member, and the decoder ignores it. Jackson has many ways to skip a
     * member, and reports only some. So the member gets a marker as its value, which a decoder either rejects or keeps
     * if it reads the member.
     */
    boolean hasIgnoredMember(Object bean, String member) {
        return find(bean)
                .filter(found -> found.object().has(member))
                .filter(found -> {
                    found.object().putArray(member).addArray().addObject().putArray(MARKER);
                    return dropsMarker(found.document());
                })
                .isPresent();
    }

    private boolean dropsMarker(JsonNode document) {
        try {
            return !mapper.writeValueAsString(decoder.apply(document.toString()))
                    .contains(MARKER);
        } catch (RuntimeException _) {
            return false;
        }
    }

    private Optional<Found> find(Object bean) {
        var text = new StringWriter();
        var locator = new Locator(mapper.createGenerator(text), bean);
        try (locator) {
            mapper.writeValue(locator, payload);
        }
        JsonNode document = JsonCodec.DEFAULT_MAPPER.readTree(text.toString());
        return locator.pointer != null && document.at(locator.pointer) instanceof ObjectNode object
                ? Optional.of(new Found(document, object))
                : Optional.empty();
    }

    private static final class Locator extends JsonGeneratorDelegate {
        private final Object bean;
        private JsonPointer pointer;

        Locator(JsonGenerator generator, Object bean) {
            super(generator, false);
            this.bean = bean;
        }

        @Override
        public JsonGenerator writeEndObject() {
            boolean isBean = pointer == null && currentValue() == bean;
            super.writeEndObject();
            if (isBean) {
                pointer = streamWriteContext().pathAsPointer();
            }
            return this;
        }
    }
}

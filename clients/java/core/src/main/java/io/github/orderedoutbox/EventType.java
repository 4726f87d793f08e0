package io.github.orderedoutbox;

import java.util.Map;
import java.util.Optional;
import tools.jackson.databind.json.JsonMapper;

/**
 * The definition of an event, shared by its producer and its handler. Keep it in a constant.
 *
 * @param <T> the type of the payload
 */
public final class EventType<T> {
    /**
     * Converts a payload to the bytes of a binary body, or back.
     *
     * @param <A> the input
     * @param <B> the result
     */
    @FunctionalInterface
    public interface Converter<A, B> {
        /** Any exception, or a null result, makes the payload invalid. */
        B convert(A value) throws Exception;
    }

    private final String name;
    private final String aggregateType;
    private final Codec<T> codec;
    private final boolean isExact;

    private EventType(String name, String aggregateType, Codec<T> codec) {
        this(name, aggregateType, codec, true);
    }

    private EventType(String name, String aggregateType, Codec<T> codec, boolean isExact) {
        if (name.isEmpty() || aggregateType.isEmpty()) {
            throw new IllegalArgumentException("the event type or the aggregate type is empty: provide a name");
        }
        this.name = name;
        this.aggregateType = aggregateType;
        this.codec = codec;
        this.isExact = isExact;
    }

    /**
     * Defines an event with a JSON payload. Every component of a record is required unless it is an
     * {@link Optional}. Unknown members are ignored, and no value is coerced to another type, except that a
     * {@code BigDecimal} may be a string. A payload cannot be enqueued if the decoder would ignore one of its
     * fields, or if it has a bean without properties.
     */
    public static <T> EventType<T> json(String name, String aggregateType, Class<T> payloadType) {
        return new EventType<>(name, aggregateType, new JsonCodec<>(payloadType, JsonCodec.DEFAULT_MAPPER));
    }

    /** Defines a JSON event with the modules and naming of your mapper. A copy of it is made strict. */
    public static <T> EventType<T> json(String name, String aggregateType, Class<T> payloadType, JsonMapper mapper) {
        return new EventType<>(name, aggregateType, new JsonCodec<>(payloadType, JsonCodec.strict(mapper)));
    }

    /** Defines an event whose body is text, such as XML. */
    public static EventType<String> text(String name, String aggregateType) {
        return new EventType<>(name, aggregateType, new TextCodec());
    }

    /**
     * Defines an event whose body is bytes of a content type, such as {@code image/png}. A message does not copy its
     * array, so leave that unchanged until it is enqueued.
     */
    public static EventType<byte[]> binary(String name, String aggregateType, String contentType) {
        return binary(name, aggregateType, contentType, bytes -> bytes, bytes -> bytes);
    }

    /** Defines a binary event with a typed payload. For Protobuf, pass {@code X::toByteArray, X::parseFrom}. */
    public static <T> EventType<T> binary(
            String name,
            String aggregateType,
            String contentType,
            Converter<T, byte[]> encoder,
            Converter<byte[], T> decoder) {
        return new EventType<>(name, aggregateType, new BinaryCodec<>(contentType, encoder, decoder));
    }

    /**
     * Returns the same event, for a handler that gets a Kafka tombstone as an empty payload. For any other handler, a
     * tombstone is invalid. A message with an empty payload can be delivered in a test, but not enqueued.
     */
    public EventType<Optional<T>> orTombstone() {
        return new EventType<>(name, aggregateType, new TombstoneCodec<>(codec), isExact);
    }

    /**
     * Returns the same event, with or without the check that a payload arrives unchanged. The default is true. Pass
     * false if the event's types round, mask or otherwise convert a value on purpose.
     */
    public EventType<T> exact(boolean isOn) {
        return new EventType<>(name, aggregateType, codec, isOn);
    }

    /** Returns a message to enqueue. The aggregate id, such as {@code order-42}, is the unit of ordering. */
    public Message<T> message(String aggregateId, T payload) {
        return new Message<>(this, aggregateId, payload, Map.of(), Optional.empty(), true);
    }

    /** Returns the event type, such as {@code OrderPaid}. */
    public String name() {
        return name;
    }

    /** Returns the aggregate type, which selects the route. */
    public String aggregateType() {
        return aggregateType;
    }

    boolean isExact() {
        return isExact;
    }

    Codec<T> codec() {
        return codec;
    }

    @Override
    public String toString() {
        return name;
    }
}

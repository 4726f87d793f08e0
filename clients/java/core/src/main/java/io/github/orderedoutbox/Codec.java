package io.github.orderedoutbox;

import java.util.Map;

/** Converts between a payload and the body of a message. */
interface Codec<T> {
    /** Returns the JSON for the column {@code payload}. */
    String encode(T payload);

    /** Throws {@link InvalidMessageException} if the payload would arrive changed. Only the test helpers ask. */
    default void requireExact(T payload) {}

    /** Throws {@link InvalidPayloadException} if the body is invalid. */
    T decode(Body body);

    /** Returns the headers that tell the dispatcher how the body is stored. */
    Map<String, String> headers(T payload);
}

package io.github.orderedoutbox;

/** The body of a received message, not decoded yet. A codec that asks for another kind finds it invalid. */
sealed interface Body {
    /** JSON or any other text, verbatim. */
    record Text(String text) implements Body {}

    record Binary(String contentType, byte[] bytes) implements Body {}

    /** A Kafka record without a value. */
    record Tombstone() implements Body {
        static final String HEADER = "kafka-tombstone";
    }

    default String requireText() {
        if (this instanceof Text(String text)) {
            return text;
        }
        throw mismatch("the body is binary: define the event with EventType.binary");
    }

    default Binary requireBinary() {
        if (this instanceof Binary body) {
            return body;
        }
        throw mismatch("the body is not binary: define the event as its producer does");
    }

    private InvalidPayloadException mismatch(String problem) {
        return new InvalidPayloadException(
                this instanceof Tombstone ? "the event is a Kafka tombstone: handle it with orTombstone()" : problem);
    }
}

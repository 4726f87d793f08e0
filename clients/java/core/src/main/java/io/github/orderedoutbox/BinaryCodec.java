package io.github.orderedoutbox;

import java.util.Base64;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.regex.Pattern;
import tools.jackson.databind.json.JsonMapper;

/** Stores bytes as a text body of Base64. The converters' errors can quote values, so they are not chained. */
final class BinaryCodec<T> implements Codec<T> {
    static final String HEADER = "outbox-binary";

    private static final Pattern CONTENT_TYPE = Pattern.compile("([\\w.+-]+/[\\w.+-]+) *(?:;[ -~]*)?");

    private record Encoded<T>(byte[] bytes, T copy) {}

    private final PayloadFields fields = new PayloadFields(JsonCodec.DEFAULT_MAPPER);
    private final String contentType;
    private final EventType.Converter<T, byte[]> encoder;
    private final EventType.Converter<byte[], T> decoder;

    BinaryCodec(String contentType, EventType.Converter<T, byte[]> encoder, EventType.Converter<byte[], T> decoder) {
        if (mediaType(contentType).isEmpty()) {
            throw new IllegalArgumentException(
                    "the content type is malformed: pass one such as application/x-protobuf");
        }
        this.contentType = contentType;
        this.encoder = Objects.requireNonNull(encoder, "encoder");
        this.decoder = Objects.requireNonNull(decoder, "decoder");
    }

    /** Reads the result back, so that the producer fails instead of its consumers. */
    @Override
    public String encode(T payload) {
        String text = Base64.getEncoder().encodeToString(roundTrip(payload).bytes());
        // A body cannot be empty.
        return JsonMapper.shared().writeValueAsString(text.isEmpty() ? "\n" : text);
    }

    @Override
    public void requireExact(T payload) {
        RoundTrip.requireSame(
                payload,
                roundTrip(payload).copy(),
                fields,
                "correct the event's converters, or mark the field transient");
    }

    @Override
    public T decode(Body body) {
        Body.Binary binary = body.requireBinary();
        if (!mediaType(binary.contentType()).equals(mediaType(contentType))) {
            throw new InvalidPayloadException(
                    "the content type is not " + contentType + ": define the event as its producer does");
        }
        try {
            return read(binary.bytes());
        } catch (Exception error) {
            throw InvalidPayloadException.unlessPermanent(
                    error, "the payload cannot be decoded (" + error.getClass().getSimpleName() + ")");
        }
    }

    @Override
    public Map<String, String> headers(T payload) {
        return Map.of(TextCodec.HEADER, "text", HEADER, contentType);
    }

    private Encoded<T> roundTrip(T payload) {
        try {
            byte[] bytes = Objects.requireNonNull(encoder.convert(payload));
            // The decoder gets a copy, because it may work in place.
            return new Encoded<>(bytes, read(bytes.clone()));
        } catch (Exception error) {
            throw new InvalidMessageException("the payload cannot be encoded and decoded again ("
                    + error.getClass().getSimpleName() + "): correct it, or the event's converters");
        }
    }

    private T read(byte[] bytes) throws Exception {
        return Objects.requireNonNull(decoder.convert(bytes));
    }

    /** In lowercase, and without parameters. */
    private static Optional<String> mediaType(String contentType) {
        var match = CONTENT_TYPE.matcher(contentType);
        return match.matches() ? Optional.of(match.group(1).toLowerCase(Locale.ROOT)) : Optional.empty();
    }
}

package io.github.orderedoutbox;

import java.util.Map;
import java.util.Optional;

/** Maps a Kafka tombstone to an empty payload, and leaves any other body to another codec. */
record TombstoneCodec<T>(Codec<T> other) implements Codec<Optional<T>> {
    @Override
    public String encode(Optional<T> payload) {
        return payload.map(other::encode).orElse("null");
    }

    @Override
    public void requireExact(Optional<T> payload) {
        payload.ifPresent(other::requireExact);
    }

    @Override
    public Optional<T> decode(Body body) {
        return body instanceof Body.Tombstone ? Optional.empty() : Optional.of(other.decode(body));
    }

    @Override
    public Map<String, String> headers(Optional<T> payload) {
        return payload.map(other::headers).orElse(Map.of(Body.Tombstone.HEADER, "true"));
    }
}

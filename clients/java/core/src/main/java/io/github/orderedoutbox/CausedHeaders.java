package io.github.orderedoutbox;

import java.util.AbstractMap;
import java.util.Map;
import java.util.Set;

/**
 * The headers of an event that has a cause. They carry it, because a further component of {@link Event} would break
 * the record patterns of released programs.
 */
final class CausedHeaders extends AbstractMap<String, String> {
    private final Map<String, String> headers;
    private final Event.Cause cause;

    CausedHeaders(Map<String, String> headers, Event.Cause cause) {
        this.headers = Map.copyOf(headers);
        this.cause = cause;
    }

    Event.Cause cause() {
        return cause;
    }

    @Override
    public Set<Entry<String, String>> entrySet() {
        return headers.entrySet();
    }
}

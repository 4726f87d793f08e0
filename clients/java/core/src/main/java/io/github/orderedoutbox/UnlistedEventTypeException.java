package io.github.orderedoutbox;

/** An event type has a handler, but the inbox does not list it, and would discard its events. */
public final class UnlistedEventTypeException extends OutboxException {
    private static final long serialVersionUID = 1;

    UnlistedEventTypeException(String message) {
        super(message, null);
    }
}

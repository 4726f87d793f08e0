package io.github.orderedoutbox;

import java.util.Objects;

/** Thrown by a handler if no retry can help. The message becomes a gate, and waits for an operator. */
public sealed class PermanentFailureException extends RuntimeException permits InvalidPayloadException {
    private static final long serialVersionUID = 1;

    /** Creates it with the reason that the operator sees. */
    public PermanentFailureException(String reason) {
        this(reason, null);
    }

    /** Creates it with a cause, which is only logged. */
    public PermanentFailureException(String reason, Throwable cause) {
        super(Objects.requireNonNull(reason, "reason"), cause);
    }
}

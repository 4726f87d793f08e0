package io.github.orderedoutbox;

/**
 * A received payload does not fit the handler's type. Unlike other permanent failures, the dispatcher retries it,
 * because the next release of the handler may understand it.
 */
public final class InvalidPayloadException extends PermanentFailureException {
    private static final long serialVersionUID = 1;

    InvalidPayloadException(String reason) {
        super(reason);
    }

    /** Returns the permanent failure that the user's decoder or constructor threw, or else an invalid payload. */
    static PermanentFailureException unlessPermanent(Exception error, String problem) {
        return new Failure(error)
                .find(PermanentFailureException.class)
                .orElseGet(() -> new InvalidPayloadException(
                        problem + ": deploy a handler that can read it, or replace the message"));
    }
}

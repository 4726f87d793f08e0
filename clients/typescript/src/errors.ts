import { shareClass } from "./copies.js";

/** The base of the errors that this package throws. */
export class OutboxError extends Error {
    static {
        shareClass(OutboxError, "OutboxError");
    }
    override name = "OutboxError";
}

/** There is no open transaction, or it has ended. Nothing was written. */
export class NoTransactionError extends OutboxError {
    static {
        shareClass(NoTransactionError, "NoTransactionError");
    }
    override name = "NoTransactionError";
}

/** The message does not match its event, or exceeds a limit. Roll the transaction back. */
export class InvalidMessageError extends OutboxError {
    static {
        shareClass(InvalidMessageError, "InvalidMessageError");
    }
    override name = "InvalidMessageError";
}

/** Another transaction held the aggregate until `lock_timeout` expired. Retry the transaction. */
export class LockTimeoutError extends OutboxError {
    static {
        shareClass(LockTimeoutError, "LockTimeoutError");
    }
    override name = "LockTimeoutError";
}

/** The schema is not installed, or is older than this package needs. */
export class OutdatedSchemaError extends OutboxError {
    static {
        shareClass(OutdatedSchemaError, "OutdatedSchemaError");
    }
    override name = "OutdatedSchemaError";
}

/** Throw it in a handler if no retry can help. The message becomes a gate, which shows the reason. */
export class PermanentError extends Error {
    static {
        shareClass(PermanentError, "PermanentError");
    }
    override name = "PermanentError";
}

/**
 * The handler cannot read the payload. Operators see that at once, and the dispatcher retries the
 * message, because the next release may understand it. Throw it if your own decoding fails.
 *
 * For code that catches it as a {@link PermanentError}, it has that type and `name`.
 */
export class InvalidPayloadError extends PermanentError {
    static {
        shareClass(InvalidPayloadError, "InvalidPayloadError");
    }
}

/** Throw it in a handler to get the message again later, without spending an attempt. */
export class DeferError extends Error {
    static {
        shareClass(DeferError, "DeferError");
    }
    override name = "DeferError";
    /** The dispatcher waits between 1 s and 5 minutes. */
    readonly delayMs: number;

    constructor(reason: string, options: { delayMs: number }) {
        super(reason);
        if (!(Number.isFinite(options.delayMs) && options.delayMs >= 0)) {
            throw new RangeError("delayMs must be a number of milliseconds, 0 or more");
        }
        this.delayMs = options.delayMs;
    }
}

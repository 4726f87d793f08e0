"""The errors that the package raises, and the two that a handler function can raise."""

from datetime import timedelta


class OutboxError(Exception):
    """The base of the errors that the package raises."""


class NoTransactionError(OutboxError):
    """No transaction is open, so the message would not commit together with the business change."""


class InvalidMessageError(OutboxError):
    """The message cannot be sent. If `enqueue` raised this, the transaction is aborted."""


class LockTimeoutError(OutboxError):
    """Another transaction held the aggregate's lock beyond `lock_timeout`. Retry the whole transaction."""


class OutdatedSchemaError(OutboxError):
    """The schema is missing, or older than this package needs."""


class TransactionError(OutboxError):
    """A transaction was misused.

    The inbox could not begin one of its own, the handler function ended or broke it, a commit came
    before `aenqueue` was awaited, or a session was closed with a message that came after its commit.
    """


class UnknownEventTypeError(OutboxError):
    """The event type has no handler function, and is not ignored."""


class PermanentError(Exception):
    """Raise this if a retry cannot help. The event blocks its aggregate until an operator resolves it."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)


class InvalidPayloadError(PermanentError):
    """The event's payload does not fit its type. It is retried, because the next release may understand it."""


class Deferral(Exception):  # noqa: N818
    """Raise this to get the event again after `delay` (1 s to 5 minutes), without spending an attempt."""

    def __init__(self, reason: str, *, delay: timedelta) -> None:
        if not isinstance(delay, timedelta):
            raise TypeError("delay must be a timedelta")
        super().__init__(reason)
        self.delay = delay

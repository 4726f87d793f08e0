"""Enqueue events in your own transaction, and apply each of them once.

Define an `EventType`, enqueue its messages with an `Outbox`, and handle them with an `Inbox` or an
`AsyncInbox`. See also `ordered_outbox.testing`, `ordered_outbox.django` and `ordered_outbox.alembic`.
"""

from ._errors import (
    Deferral,
    InvalidMessageError,
    InvalidPayloadError,
    LockTimeoutError,
    NoTransactionError,
    OutboxError,
    OutdatedSchemaError,
    PermanentError,
    TransactionError,
    UnknownEventTypeError,
)
from ._events import Cause, Event, EventType, Message
from ._http import Response
from ._inbox import AsyncInbox, BaseInbox, Inbox
from ._outbox import Outbox
from ._schema import inbox_sql, outbox_sql

__all__ = [
    "AsyncInbox",
    "BaseInbox",
    "Cause",
    "Deferral",
    "Event",
    "EventType",
    "Inbox",
    "InvalidMessageError",
    "InvalidPayloadError",
    "LockTimeoutError",
    "Message",
    "NoTransactionError",
    "Outbox",
    "OutboxError",
    "OutdatedSchemaError",
    "PermanentError",
    "Response",
    "TransactionError",
    "UnknownEventTypeError",
    "inbox_sql",
    "outbox_sql",
]

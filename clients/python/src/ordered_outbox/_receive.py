"""Stores an event that comes from no outbox."""

import math
import re
from typing import NamedTuple

from ._drivers import Driver
from ._drivers.errors import typed_errors
from ._errors import InvalidMessageError, TransactionError
from ._schema import Schema

# PostgreSQL then releases the aggregate's lock even if this process is stuck.
_LIMITS = """
SELECT set_config('statement_timeout', $1, true), set_config('idle_in_transaction_session_timeout', $1, true)
"""

_UNSTORABLE = re.compile(r"[\x00\ud800-\udfff]")


class ExternalEvent(NamedTuple):
    """The arguments of `outbox_receive_event`, in order."""

    source: str
    id: str
    aggregate_type: str
    aggregate_id: str
    type: str
    body: str | bytes


async def store(driver: Driver, schema: Schema, seconds: float, event: ExternalEvent, is_skipped: bool) -> bool:
    """A skipped event is stored, but reaches no handler."""
    values = [_text(name, value) for name, value in event._asdict().items()]
    if not await driver.can_commit():
        raise TransactionError(
            "a transaction is open already, and could roll back an acknowledged event: call receive outside of it. "
            "With Django, use transaction.non_atomic_requests on the view, and TransactionTestCase in a test. "
            "With SQLAlchemy, give the inbox engine.connect instead of engine.begin"
        )
    async with driver.transaction():
        await driver.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        await driver.fetch(_LIMITS, str(math.ceil(seconds * 1000)))
        await schema.check(driver)
        function = "outbox_receive_unhandled_event" if is_skipped else "outbox_receive_event"
        query = f"SELECT {schema.identifier}.{function}($1, $2, $3, $4, $5, $6)"
        with typed_errors():
            [[is_stored]] = await driver.write(query, *values)
    return bool(is_stored)


def _text(name: str, value: object) -> str:
    """Each library would reject these values with an error of its own, or convert them."""
    if name == "body" and isinstance(value, bytes | bytearray):
        value = value.decode(errors="surrogateescape")
    if not isinstance(value, str):
        raise InvalidMessageError(f"{name} has the type {type(value).__name__}: pass a str")
    if _UNSTORABLE.search(value):
        raise InvalidMessageError(f"{name} cannot be stored as text: pass valid UTF-8 without NUL")
    return value

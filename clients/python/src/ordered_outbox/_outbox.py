"""Writes messages in the caller's transaction."""

import inspect
import json
from collections.abc import Callable, Coroutine, Iterable
from contextlib import nullcontext, suppress
from datetime import timedelta
from importlib import import_module
from typing import Any

from . import _sync
from ._async_calls import NOT_AWAITED, Call
from ._drivers import Driver, driver_for
from ._drivers.errors import typed_errors
from ._errors import InvalidMessageError, NoTransactionError
from ._events import Message
from ._schema import Schema
from ._tracing import handled_event, headers_with_trace
from ._writes import Enqueued, recordings

# The sort locks aggregates in one order, so that two batches cannot deadlock. The subquery runs once,
# before the first message is written.
_ENQUEUE = """
SELECT m.place, (SELECT pg_current_xact_id_if_assigned() IS NULL), CAST({schema}.outbox_enqueue_text(
         m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
         coalesce(m.available_at, now() + m.delay), m.ordered) AS text)
FROM ROWS FROM (json_to_recordset(CAST(CAST($1 AS text) AS json)) AS (
         aggregate_type text, aggregate_id text, event_type text, payload text, headers text,
         available_at timestamptz, delay interval, ordered boolean))
     WITH ORDINALITY AS m (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                           delay, ordered, place)
ORDER BY m.aggregate_id COLLATE "C", m.place
"""

# Its listeners must see a session's commit, which can come before the first call of this package.
with suppress(ImportError):
    import_module("._drivers.sqlalchemy_close", __package__)


class Outbox:
    """Enqueues messages. It has no connection of its own, so one instance serves the whole process.

    `tx` is a connection of psycopg, asyncpg, SQLAlchemy or Django, or a SQLAlchemy session. Its
    transaction must have begun. Otherwise `NoTransactionError` is raised, or, with
    `allow_no_transaction=True`, the messages are committed at once.
    """

    def __init__(self, schema: str = "public") -> None:
        self._schema = Schema(schema, "outbox")
        self._statement = _ENQUEUE.format(schema=self._schema.identifier)

    def check(self, tx: object) -> None:
        """For startup: raises `OutdatedSchemaError` if `enqueue` would, and logs a missing migration."""
        _sync.run(self._schema.check_at_startup(driver_for(tx, is_async=False, remedy="use acheck")))

    async def acheck(self, tx: object) -> None:
        """`check` for an async connection or session."""
        await self._schema.check_at_startup(driver_for(tx, is_async=True, remedy="use check"))

    def enqueue(self, tx: object, message: Message, *, allow_no_transaction: bool = False) -> int:
        """Writes a message, and returns its id. Its aggregate stays locked until the transaction ends."""
        return self.enqueue_many(tx, [message], allow_no_transaction=allow_no_transaction)[0]

    def enqueue_many(self, tx: object, messages: Iterable[Message], *, allow_no_transaction: bool = False) -> list[int]:
        """Writes messages in one statement, and returns their ids in the same order."""
        driver = driver_for(tx, is_async=False, remedy="use `await outbox.aenqueue(...)` or aenqueue_many")
        return _sync.run(self._write(driver.identify(tx), driver, messages, allow_no_transaction))

    # Without the mark, FastAPI would call this plain function in a thread, and drop its coroutine.
    @inspect.markcoroutinefunction
    def aenqueue(self, tx: object, message: Message, *, allow_no_transaction: bool = False) -> Coroutine[Any, Any, int]:
        """`enqueue` for an async connection or session. With SQLAlchemy, a commit fails until this is awaited."""
        write = self._prepare_async(tx, [message], allow_no_transaction)

        async def aenqueue() -> int:
            return (await write())[0]

        return aenqueue()

    @inspect.markcoroutinefunction
    def aenqueue_many(
        self, tx: object, messages: Iterable[Message], *, allow_no_transaction: bool = False
    ) -> Coroutine[Any, Any, list[int]]:
        """`enqueue_many` for an async connection or session. With SQLAlchemy, a commit fails until this is awaited."""
        return self._prepare_async(tx, messages, allow_no_transaction)()

    def _prepare_async(
        self, tx: object, messages: Iterable[Message], allow_no_transaction: bool
    ) -> Callable[[], Coroutine[Any, Any, list[int]]]:
        """Not `async def`, so that these checks run even if the caller forgets `await`."""
        driver = driver_for(tx, is_async=True, remedy="use outbox.enqueue(...) or enqueue_many")
        # All tasks share a scoped session, so they would wait for each other's calls.
        tx = driver.identify(tx)
        allow_commit = driver.forbid_commit(NOT_AWAITED)
        call = Call(tx)

        # Python's "never awaited" warning shows this name.
        async def aenqueue_many() -> list[int]:
            allow_commit()
            async with call.turn():
                return await self._write(tx, driver, messages, allow_no_transaction)

        return aenqueue_many

    async def _write(
        self, tx: object, driver: Driver, messages: Iterable[Message], allow_no_transaction: bool
    ) -> list[int]:
        messages = list(messages)
        records = json.dumps([_record(message, tx) for message in messages])
        is_open = await driver.in_transaction()
        if not is_open and not allow_no_transaction:
            raise NoTransactionError(
                f"no transaction is open: write the business change and the message inside {driver.begin_hint}. "
                "If there is no such change, pass allow_no_transaction=True"
            )
        async with nullcontext() if is_open else driver.transaction():
            await self._schema.check(driver)
            # The change's row locks come before the aggregate's, or two transactions could deadlock.
            await driver.autoflush()
            with typed_errors():
                rows = await driver.fetch(self._statement, records)
            ids = [int(message_id) for _, _, message_id in sorted(map(tuple, rows))]
            if messages:
                driver.expect_commit(messages[0].type.name, is_first_write=any(is_first for _, is_first, _ in rows))
            for writes in list(recordings):
                note = Enqueued(await driver.unit(), handled_event(tx) is not None, allow_no_transaction)
                for message_id in ids:
                    writes.messages[self._schema.identifier, message_id] = note
        return ids


def _record(message: Message, tx: object) -> dict[str, object]:
    if not isinstance(message, Message):
        raise TypeError(f"expected a Message, not {type(message).__name__}: call an EventType to make one")
    if message._is_tombstone:
        raise InvalidMessageError(f"invalid {message.type.name}: a tombstone cannot be enqueued: pass a payload")
    return {
        "aggregate_type": message.type.aggregate_type,
        "aggregate_id": message.aggregate_id,
        "event_type": message.type.name,
        "payload": message._json,
        "headers": json.dumps(headers_with_trace(message, tx)),
        "available_at": message._available_at and message._available_at.isoformat(),
        "delay": f"{(message._delay or timedelta()).total_seconds():f} seconds",
        "ordered": message._ordered,
    }

"""Test producers and handlers without the program.

`tx` is the test's own connection or session. Its role must own the tables, as it does after the
test database was migrated with it.
"""

import dataclasses
import json
from contextlib import ExitStack
from datetime import timedelta
from typing import Any

from . import _json, _sync
from ._attempt import Attempt
from ._batch import Clock
from ._commit_check import check_commits
from ._drivers import Driver, driver_for
from ._envelope import read_envelopes
from ._events import CAUSE_HEADER, Message
from ._inbox import AsyncInbox, BaseInbox, Inbox
from ._outbox import Outbox
from ._rollback_check import rollback_check as _rollback_check
from ._tracing import TRACE_HEADERS
from ._writes import recording

__all__ = ["adeliver", "assert_enqueued", "deliver"]


_NOT_COMPARED = (*TRACE_HEADERS, CAUSE_HEADER)

_REQUEST = """
SELECT body, CAST(headers AS text)
FROM {schema}.outbox_test_request($1, $2, $3, CAST(CAST($4 AS text) AS jsonb), CAST(CAST($5 AS text) AS jsonb), $6)
"""

_LAST_ID = "SELECT CAST(coalesce(max(id), 0) AS text), now() FROM {schema}.outbox"

# An unordered message has its own id appended to the aggregate id.
# A stored-once message that a test delivers has the source `test`.
_NEW_MESSAGES = """
SELECT CASE WHEN ordered THEN aggregate_id ELSE regexp_replace(aggregate_id, '#[0-9]+$', '') END,
       aggregate_type, event_type, CAST(payload AS text), CAST(headers AS text), ordered,
       available_at - created_at, created_at, id
FROM {schema}.outbox
WHERE id > CAST(CAST($1 AS text) AS bigint) AND headers ->> 'outbox:source' IS DISTINCT FROM 'test'
ORDER BY id
"""

# When this transaction began, and whether it has written to any table but an outbox's own.
_TRANSACTION = """
SELECT now(), EXISTS (
    SELECT FROM pg_locks AS l JOIN pg_class AS c ON c.oid = l.relation
    WHERE l.pid = pg_backend_pid() AND l.mode = 'RowExclusiveLock' AND c.relkind IN ('r', 'p')
      AND NOT (c.relname ~ '^outbox(_|$)' AND EXISTS (
          SELECT FROM pg_class AS m WHERE m.relname = 'outbox_migrations' AND m.relnamespace = c.relnamespace)))
"""


def deliver(inbox: Inbox[Any], tx: object, message: Message, *, rollback_check: bool = True) -> None:
    """Delivers a signed request twice, as production can, and raises what the handler function raises.

    The rollback check comes first. It delivers the event, rolls back, and raises AssertionError if
    the function wrote outside its transaction. So the function is called twice, unless you turn it off.

    Each delivery is a savepoint in the transaction of `tx`. There is no timeout, so you can stop in
    a debugger. In autocommit mode, each delivery commits.
    """
    if not isinstance(inbox, Inbox):
        raise TypeError("for an AsyncInbox, use `await adeliver(...)`")
    _sync.run(_deliver(inbox, tx, message, rollback_check))


async def adeliver[Tx](inbox: AsyncInbox[Tx], tx: Tx, message: Message, *, rollback_check: bool = True) -> None:
    """`deliver` for an `AsyncInbox`."""
    if not isinstance(inbox, AsyncInbox):
        raise TypeError("for an Inbox, use deliver(...)")
    await _deliver(inbox, tx, message, rollback_check)


async def _deliver(inbox: BaseInbox[Any, Any], tx: object, message: Message, has_check: bool) -> None:
    driver = inbox._driver(tx)
    await inbox._schema.check(driver)
    [(body, headers)] = await driver.fetch(
        _REQUEST.format(schema=inbox._schema.identifier),
        message.type.aggregate_type,
        message.aggregate_id,
        message.type.name,
        message._json,
        json.dumps(message._headers),
        inbox._verifier.secrets[0],
    )

    async def apply() -> None:
        inbox._verifier.verify(body.encode(), json.loads(headers))
        [envelope] = read_envelopes(body.encode())
        if not message._ordered:
            event = dataclasses.replace(envelope.event, aggregate_id=f"{message.aggregate_id}#{envelope.event.id}")
            envelope = dataclasses.replace(envelope, event=event)
        await inbox._apply(Attempt(inbox._schema, Clock(timeout=None)), tx, envelope)

    if has_check:
        async with _rollback_check(driver):
            await apply()
    await apply()
    await apply()


class assert_enqueued:  # noqa: N801
    """Asserts that a `with` or `async with` block enqueues exactly these messages.

    It reads the table, so a message that was rolled back does not count, and neither does one from
    before the block. Order matters within an aggregate. The trace context and the cause are not compared.

    It also fails if a message is alone in a transaction that the block leaves open. With Django and
    SQLAlchemy, it fails if a message commits alone, and the block's change in another transaction.
    Like `deliver`, it fails if a payload would arrive changed.
    """

    def __init__(self, outbox: Outbox, tx: object, *expected: Message) -> None:
        self._schema, self._tx, self._expected = outbox._schema, tx, expected

    def __enter__(self) -> None:
        _sync.run(self._start(driver_for(self._tx, is_async=False, remedy="use `async with`")))

    def __exit__(self, error_type: object, *_: object) -> None:
        _sync.run(self._finish(has_failed=error_type is not None))

    async def __aenter__(self) -> None:
        await self._start(driver_for(self._tx, is_async=True, remedy="use a plain `with`"))

    async def __aexit__(self, error_type: object, *_: object) -> None:
        await self._finish(has_failed=error_type is not None)

    async def _start(self, driver: Driver) -> None:
        self._driver = driver
        # In a block of its own, so that it leaves no transaction open for the code under test.
        async with driver.transaction():
            await self._schema.check(driver)
            [(self._last_id, self._began)] = await driver.fetch(_LAST_ID.format(schema=self._schema.identifier))
        self._recording = ExitStack()
        self._writes = self._recording.enter_context(recording())
        self._recording.enter_context(driver.record(self._writes))

    async def _finish(self, *, has_failed: bool) -> None:
        with self._recording:
            if has_failed:
                return
            await self._driver.flush()
        await self._compare()

    async def _compare(self) -> None:
        async with self._driver.transaction():
            rows = await self._driver.fetch(_NEW_MESSAGES.format(schema=self._schema.identifier), self._last_id)
            [(began, has_change)] = await self._driver.fetch(_TRANSACTION)
        rows = sorted(rows, key=lambda row: row[0])
        messages = sorted(self._expected, key=lambda message: message.aggregate_id)
        actual = [_describe(*row[:-2]) for row in rows]
        expected = []
        for place, message in enumerate(messages):
            delay = message._delay or timedelta()
            if message._available_at and place < len(rows):
                delay = message._available_at - rows[place][-2]
            identity = (message.aggregate_id, message.type.aggregate_type, message.type.name)
            expected.append(_describe(*identity, message._json, json.dumps(message._headers), message._ordered, delay))
        if actual != expected:
            lines = ["the block enqueued other messages than expected", "expected:", *expected, "enqueued:", *actual]
            raise AssertionError("\n".join(line if isinstance(line, str) else f"  {line}" for line in lines))
        is_open = {message_id: self._began != began == created for *_, created, message_id in rows}
        check_commits(self._writes, self._schema.identifier, is_open, has_change)


def _describe(
    aggregate_id: str, aggregate_type: str, name: str, payload: str, headers: str, ordered: bool, delay: timedelta
) -> dict[str, object]:
    return {
        "type": name,
        "aggregate_type": aggregate_type,
        "aggregate_id": aggregate_id,
        "payload": _json.loads(payload),
        "headers": {key: value for key, value in json.loads(headers).items() if key.lower() not in _NOT_COMPARED},
        "ordered": ordered,
        "delay": delay,
    }

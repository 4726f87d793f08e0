"""Keeps the calls of `aenqueue` on one transaction in order, and finds those that are not awaited."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from weakref import WeakValueDictionary

from ._errors import TransactionError

NOT_AWAITED = "aenqueue or aenqueue_many was not awaited, so its messages are missing from the commit: add `await`"

# By the id of a `tx`, while calls on it are running. A lock is fair, so they are written in their order.
_turns: WeakValueDictionary[int, asyncio.Lock] = WeakValueDictionary()

# By the id of a `tx`, while its handler function is running.
_handler_calls: dict[int, list[Call]] = {}


class Call:
    """One call of `aenqueue` or `aenqueue_many`. It exists before its coroutine starts."""

    def __init__(self, tx: object) -> None:
        self._tx = tx
        self.has_ended = False
        self.has_succeeded = False
        if id(tx) in _handler_calls:
            _handler_calls[id(tx)].append(self)

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        try:
            async with _lock_of(self._tx):
                yield
                self.has_succeeded = True
        finally:
            self.has_ended = True


@asynccontextmanager
async def finishing_calls(tx: object) -> AsyncIterator[None]:
    """Waits for the calls on `tx` that the block leaves running. Fails if one of them fails, or never starts."""
    calls = _handler_calls[id(tx)] = []
    try:
        yield
    finally:
        _handler_calls.pop(id(tx), None)
    if unfinished := [call for call in calls if not call.has_ended]:
        # A new task needs one pass of the loop to queue for the lock.
        await asyncio.sleep(0)
        async with _lock_of(tx):
            if not all(call.has_succeeded for call in unfinished):
                raise TransactionError(NOT_AWAITED)


def _lock_of(tx: object) -> asyncio.Lock:
    return _turns.setdefault(id(tx), asyncio.Lock())

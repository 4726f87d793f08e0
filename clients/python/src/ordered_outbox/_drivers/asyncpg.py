from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from asyncpg import Connection, InterfaceError

from . import Driver, Rows


def wrap(tx: object) -> Driver | None:
    # A pool's proxy counts as a Connection too.
    return Asyncpg(tx) if isinstance(tx, Connection) else None


class Asyncpg(Driver):
    is_async = True
    begin_hint = "connection.transaction()"

    def __init__(self, connection: Connection[Any]) -> None:
        self.connection = connection
        self._block = AsyncExitStack()

    async def fetch(self, sql: str, *parameters: str) -> Rows:
        return [tuple(row) for row in await self.connection.fetch(sql, *parameters)]

    async def execute(self, sql: str) -> None:
        await self.connection.execute(sql)

    async def in_transaction(self) -> bool:
        return self.connection.is_in_transaction()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        async with AsyncExitStack() as self._block:
            await self._block.enter_async_context(self.connection.transaction())
            yield

    async def discard(self) -> None:
        # asyncpg would fail to roll back, and raise that error instead of the cause.
        self._block.pop_all()
        self.connection.terminate()

    def is_lost(self) -> bool:
        try:
            return self.connection.is_closed()
        except InterfaceError:
            # The pool takes a broken connection back by itself.
            return True

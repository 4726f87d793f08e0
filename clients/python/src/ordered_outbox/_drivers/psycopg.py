from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any

from psycopg import AsyncConnection, AsyncCursor, Connection, Cursor
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from . import Driver, Rows, with_names


def wrap(tx: object) -> Driver | None:
    if isinstance(tx, AsyncConnection):
        return Async(tx)
    return Blocking(tx) if isinstance(tx, Connection) else None


class Psycopg[C: (Connection[Any], AsyncConnection[Any])](Driver):
    """The subclasses make their own cursors, because the connection's factories can change rows and placeholders."""

    begin_hint = "connection.transaction()"

    def __init__(self, connection: C) -> None:
        self.connection: C = connection

    async def in_transaction(self) -> bool:
        return self.connection.info.transaction_status in (TransactionStatus.INTRANS, TransactionStatus.INERROR)

    def is_lost(self) -> bool:
        return self.connection.broken


class Blocking(Psycopg[Connection[Any]]):
    async def fetch(self, sql: str, *parameters: str) -> Rows:
        with Cursor(self.connection, row_factory=tuple_row) as cursor:
            return cursor.execute(*with_names(sql, parameters, "%({})s")).fetchall()

    async def execute(self, sql: str) -> None:
        self.connection.execute(sql)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        with self.connection.transaction():
            yield

    async def discard(self) -> None:
        self.connection.close()


class Async(Psycopg[AsyncConnection[Any]]):
    is_async = True

    async def fetch(self, sql: str, *parameters: str) -> Rows:
        async with AsyncCursor(self.connection, row_factory=tuple_row) as cursor:
            await cursor.execute(*with_names(sql, parameters, "%({})s"))
            return await cursor.fetchall()

    async def execute(self, sql: str) -> None:
        await self.connection.execute(sql)

    def transaction(self) -> AbstractAsyncContextManager[object]:
        return self.connection.transaction()

    async def discard(self) -> None:
        await self.connection.close()

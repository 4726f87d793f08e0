"""One interface to the database libraries, each of which is imported only when it is used."""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext
from importlib import import_module
from typing import Any

from .._errors import NoTransactionError
from .._writes import Unit, Writes
from .errors import READ_ONLY, library_of, sqlstate

LIBRARIES = ("asyncpg", "django", "psycopg", "sqlalchemy")

type Rows = Sequence[Sequence[Any]]


class Driver(ABC):
    """Wraps a connection or session. If `is_async` is false, no method suspends."""

    is_async = False

    begin_hint: str
    """How a user of this library begins a transaction."""

    @abstractmethod
    async def fetch(self, sql: str, *parameters: str) -> Rows:
        """Runs a query with the placeholders `$1`, `$2` and so on. Without parameters, it is sent unchanged."""

    @abstractmethod
    async def execute(self, sql: str) -> None:
        """Runs a statement that returns no rows."""

    @abstractmethod
    async def in_transaction(self) -> bool:
        """Whether the application has begun a transaction, and not ended it."""

    @abstractmethod
    def transaction(self) -> AbstractAsyncContextManager[object]:
        """A transaction, or a savepoint if one is open."""

    @abstractmethod
    def is_lost(self) -> bool:
        """Whether the connection broke during `transaction`."""

    @abstractmethod
    async def discard(self) -> None:
        """Closes the connection in the block of `transaction`, so that its pool opens another. Raise next."""

    async def write(self, sql: str, *parameters: str) -> Rows:
        """`fetch` for the first write of the inbox's own transaction. It discards a read-only connection.

        After a switchover, a pool would keep its connections to a standby, although new ones reach the primary.
        """
        try:
            return await self.fetch(sql, *parameters)
        except Exception as error:
            if sqlstate(error) == READ_ONLY:
                await self.discard()
            raise

    def identify(self, tx: object) -> object:
        """`tx`, or the session for which it stands at the moment."""
        return tx

    def may_have_committed(self) -> bool:
        """False if `transaction` is known to have failed before it sent the commit."""
        return True

    async def can_commit(self) -> bool:
        """Whether the end of `transaction` would be a real commit."""
        return not await self.in_transaction()

    async def flush(self) -> None:  # noqa: B027
        """Sends the changes that an ORM has buffered."""

    async def autoflush(self) -> None:  # noqa: B027
        """`flush`, if the ORM would do that before a query."""

    def forbid_commit(self, reason: str) -> Callable[[], None]:
        """Makes the open transaction's commit fail until the result is called, if the library has a commit hook."""
        return lambda: None

    def expect_commit(self, event_type: str, *, is_first_write: bool) -> None:  # noqa: B027
        """Reports the message if its transaction is dropped without a commit or rollback, where that shows."""

    def record(self, writes: Writes) -> AbstractContextManager[object]:
        """For tests: notes the statements on all of the library's connections, if it has a hook for them."""
        return nullcontext()

    def keep_loaded(self) -> AbstractAsyncContextManager[object]:
        """For tests: loads the attributes of an ORM's objects again that a rollback in the block has expired."""
        return nullcontext()

    async def unit(self) -> Unit | None:
        """The current transaction, as `record` identifies it."""
        return None


def driver_for(tx: object, *, is_async: bool, remedy: str) -> Driver:
    """`remedy` is for a `tx` that is blocking instead of async, or the reverse."""
    for library in map(library_of, type(tx).__mro__):
        if library in LIBRARIES:
            driver: Driver | None = import_module(f"{__name__}.{library}").wrap(tx)
            if driver and driver.is_async != is_async:
                raise TypeError(f"this {type(tx).__name__} is {'async' if driver.is_async else 'blocking'}: {remedy}")
            if driver:
                return driver
    raise NoTransactionError(
        f"expected a connection or session of psycopg 3, asyncpg, SQLAlchemy or Django, not {type(tx).__name__}: "
        "pass the one that writes the business change"
    )


def with_names(sql: str, parameters: Sequence[str], placeholder: str) -> tuple[str, dict[str, str] | None]:
    """Rewrites `$1` for a library with named parameters. `placeholder` has `{}` in place of the name."""
    if not parameters:
        return sql, None
    named = re.sub(r"\$(\d)", lambda match: placeholder.format(f"p{match[1]}"), sql)
    return named, {f"p{number}": value for number, value in enumerate(parameters, 1)}

import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from functools import partial
from typing import Any

from sqlalchemy import Connection, Engine, MetaData, Table, event, text
from sqlalchemy.exc import DBAPIError, UnboundExecutionError
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.util import ScopedRegistry

from .._errors import NoTransactionError, TransactionError
from .._writes import Unit, Writes
from . import Driver, Rows, sqlalchemy_close, with_names

_A_WRITE = Table("outbox", MetaData()).update()

# While a test records writes: the sessions' transactions on each connection. With a test's outer
# transaction they are only savepoints, but in production each commits by itself.
_session_transactions: weakref.WeakKeyDictionary[Connection, list[SessionTransaction]] = weakref.WeakKeyDictionary()

_NO_COMMIT = "the handler function must not commit: the inbox commits when it returns. To get an id, use flush()"


def wrap(tx: Any) -> Driver | None:
    # A scoped_session or async_scoped_session returns its current session.
    if isinstance(getattr(tx, "registry", None), ScopedRegistry):
        tx = tx()
    if isinstance(tx, Session | Connection):
        return SqlAlchemy(tx, None)
    # Importing the async classes would need greenlet.
    inner = getattr(tx, "sync_session", None) or getattr(tx, "sync_connection", None)
    return SqlAlchemy(inner, tx) if inner else None


class SqlAlchemy(Driver):
    """Uses the blocking API. An AsyncSession or AsyncConnection is a `facade` that can run such calls."""

    begin_hint = "begin(), on an engine without AUTOCOMMIT"

    def __init__(self, tx: Session | Connection, facade: Any) -> None:
        self.tx, self._facade = tx, facade
        self.is_async = facade is not None
        self._is_lost = False
        self._has_sent_commit = False

    async def _call[T](self, function: Callable[[], T]) -> T:
        result: T = await self._facade.run_sync(lambda _: function()) if self.is_async else function()
        return result

    async def fetch(self, sql: str, *parameters: str) -> Rows:
        named, values = with_names(sql, parameters, ":{}")
        if values is None:
            options = {"no_parameters": True}
            return await self._call(lambda: self._connection().exec_driver_sql(sql, execution_options=options).all())
        return await self._call(lambda: self._connection().execute(text(named), values).all())

    async def execute(self, sql: str) -> None:
        await self._call(lambda: self._connection().exec_driver_sql(sql))

    async def in_transaction(self) -> bool:
        return self.tx.in_transaction() and not await self._call(self._is_autocommit)

    async def can_commit(self) -> bool:
        bind = _writer(self.tx) if isinstance(self.tx, Session) else None
        return not self.tx.in_transaction() and not (isinstance(bind, Connection) and bind.in_transaction())

    async def flush(self) -> None:
        if isinstance(self.tx, Session):
            await self._call(self.tx.flush)

    async def autoflush(self) -> None:
        # A listener of the flush can enqueue too.
        if isinstance(self.tx, Session) and self.tx.autoflush and not self.tx._flushing:
            await self.flush()

    def forbid_commit(self, reason: str) -> Callable[[], None]:
        transaction = self.tx.get_transaction()

        def refuse(tx: Session | Connection) -> None:
            # The listener outlives a rollback, and must not affect later transactions.
            if tx.get_transaction() is transaction:
                _refuse_commit(tx, reason)

        name = "before_commit" if isinstance(self.tx, Session) else "commit"
        event.listen(self.tx, name, refuse)
        return lambda: event.remove(self.tx, name, refuse)

    def expect_commit(self, event_type: str, *, is_first_write: bool) -> None:
        # A session on a connection may leave the commit to the connection's owner.
        if isinstance(self.tx, Session) and not isinstance(_writer(self.tx), Connection):
            sqlalchemy_close.expect_commit(self.tx, self._facade, event_type, is_first_write=is_first_write)

    @contextmanager
    def record(self, writes: Writes) -> Iterator[None]:
        def begun(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
            if transaction.parent is None:
                _session_transactions.setdefault(connection, []).append(transaction)
                writes.uncommitted.add(transaction)

        def committed(session: Session) -> None:
            if not session.in_nested_transaction():
                writes.uncommitted.discard(session.get_transaction())

        def ended(session: Session, transaction: SessionTransaction) -> None:
            for transactions in list(_session_transactions.values()):
                transactions[:] = [other for other in transactions if other is not transaction]

        def executed(connection: Connection, cursor: object, sql: str, *_: object) -> None:
            writes.note_statement(_unit(connection), sql)

        with (
            _listening(Session, "after_begin", begun),
            _listening(Session, "after_commit", committed),
            _listening(Session, "after_transaction_end", ended),
            _listening(Engine, "after_cursor_execute", executed),
        ):
            try:
                yield
            finally:
                # Nothing will report the end of those that are still open.
                for transactions in list(_session_transactions.values()):
                    transactions[:] = [other for other in transactions if other not in writes.uncommitted]

    @asynccontextmanager
    async def keep_loaded(self) -> AsyncIterator[None]:
        session = self.tx
        if not isinstance(session, Session):
            yield
            return
        loaded = {state: set(state.dict) for state in session.identity_map.all_states()}
        yield
        # An async test cannot load them by reading them.
        for state, names in loaded.items():
            if state.persistent and (expired := names & state.unloaded):
                await self._call(partial(session.refresh, state.obj(), expired))

    async def unit(self) -> Unit:
        return await self._call(lambda: _unit(self._connection()))

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        block = self._transaction()
        await self._call(block.__enter__)
        try:
            yield
        except BaseException as error:
            details = (type(error), error, error.__traceback__)
            await self._call(lambda: block.__exit__(*details))
            raise
        try:
            await self._call(lambda: block.__exit__(None, None, None))
        except DBAPIError as error:
            # The commit's listeners and its flush run statements too.
            self._is_lost |= error.connection_invalidated
            raise

    async def discard(self) -> None:
        await self._call(lambda: self._connection().invalidate())

    def identify(self, tx: object) -> object:
        return self._facade if self.is_async else self.tx

    def is_lost(self) -> bool:
        return self._is_lost

    def may_have_committed(self) -> bool:
        return self._has_sent_commit

    def _connection(self) -> Connection:
        return (
            self.tx.connection(bind_arguments={"bind": _writer(self.tx)}) if isinstance(self.tx, Session) else self.tx
        )

    def _is_autocommit(self) -> bool:
        return bool(getattr(self._connection().connection.dbapi_connection, "autocommit", False))

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        def note_commit(*_: object) -> None:
            self._has_sent_commit = True

        with ExitStack() as through_commit, ExitStack() as stack:
            if isinstance(self.tx, Session):
                through_commit.enter_context(sqlalchemy_close.own_transaction(self.tx))
            if not self.tx.in_transaction():
                stack.enter_context(self.tx.begin())
            elif not self._is_autocommit():
                stack.enter_context(self.tx.begin_nested())
            connection = self._connection()
            for name in ("commit", "prepare_twophase"):
                through_commit.enter_context(_listening(connection, name, note_commit))
            # A function of its own, since SQLAlchemy would merge the listeners of nested blocks.
            stack.enter_context(_listening(connection, "commit", lambda tx: _refuse_commit(tx)))
            if isinstance(self.tx, Session):
                stack.enter_context(_listening(self.tx, "before_commit", _commit_guard(self.tx)))
            try:
                yield
            finally:
                self._is_lost = connection.invalidated


def _writer(session: Session) -> Engine | Connection:
    """Where the session writes. A `get_bind` that routes looks at the statement, or at `_flushing`."""
    # The flag is private, but SQLAlchemy's documentation recommends it for this purpose.
    was_flushing, session._flushing = session._flushing, True
    try:
        return session.get_bind(clause=_A_WRITE)
    except (UnboundExecutionError, AssertionError, AttributeError, LookupError) as error:
        # The last three come from a `get_bind` that expects a model.
        raise NoTransactionError(
            f"the session has no engine for a statement without a model ({type(error).__name__} in get_bind): "
            "pass bind=engine beside `binds`, or return a default engine from get_bind"
        ) from error
    finally:
        session._flushing = was_flushing


def _unit(connection: Connection) -> Unit:
    transactions = _session_transactions.get(connection)
    transaction = transactions[-1] if transactions else connection.get_transaction()
    return Unit(f"the database {connection.engine.url.database!r}", connection, transaction)


@contextmanager
def _listening(target: object, name: str, listener: Callable[..., None]) -> Iterator[None]:
    event.listen(target, name, listener)
    try:
        yield
    finally:
        event.remove(target, name, listener)


def _refuse_commit(tx: Session | Connection, reason: str = _NO_COMMIT) -> None:
    if isinstance(tx, Connection):
        # After a failed commit SQLAlchemy sends no ROLLBACK, so the connection must not be used again.
        tx.invalidate()
    raise TransactionError(reason)


def _commit_guard(session: Session) -> Callable[[Session], None]:
    own_savepoint = session.get_nested_transaction()

    def refuse(session: Session) -> None:
        # The function may release savepoints that it has made itself.
        if session.get_nested_transaction() is own_savepoint:
            raise TransactionError(_NO_COMMIT)

    return refuse

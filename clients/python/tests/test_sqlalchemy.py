import asyncio
import gc
import os
import socket
from contextlib import suppress

import pytest
from examples import eventually
from libraries import engine_for
from sqlalchemy import NullPool, Update, make_url, text, update
from sqlalchemy.event import listen
from sqlalchemy.exc import DataError
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker
from support import BOOK, PAID, SECRET, Paid, count, is_untouched, signed_batch, signed_request, statuses

from ordered_outbox import AsyncInbox, Inbox, NoTransactionError, Outbox, TransactionError
from ordered_outbox.testing import adeliver, assert_enqueued, deliver

MESSAGE = PAID("order-1", Paid(1))


class Base(DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = "ledger"
    cents: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)


class Account(Base):
    __tablename__ = "account"
    id: Mapped[int] = mapped_column(primary_key=True)
    cents: Mapped[int]


@pytest.fixture
def engine(url):
    engine = engine_for(url)
    yield engine
    engine.dispose()


@pytest.fixture
def autocommit(engine):
    return engine.execution_options(isolation_level="AUTOCOMMIT")


def respond(connect, database, function=lambda event, tx: None):
    inbox = Inbox(connect, secrets=SECRET)
    inbox.on(PAID)(function)
    return inbox.respond(*signed_request(database))


def test_an_engine_is_no_transaction(engine):
    with pytest.raises(NoTransactionError, match="not Engine"):
        Outbox().enqueue(engine, MESSAGE)


def test_autocommit_is_no_transaction(autocommit, database):
    with autocommit.begin() as tx:
        with pytest.raises(NoTransactionError, match="AUTOCOMMIT"):
            Outbox().enqueue(tx, MESSAGE)
        Outbox().enqueue(tx, MESSAGE, allow_no_transaction=True)
        assert count(database, "outbox") == 1


def test_an_inbox_refuses_autocommit(autocommit, database):
    response = respond(sessionmaker(autocommit), database)
    assert (response.status, b"AUTOCOMMIT" in response.body, is_untouched(database)) == (500, True, True)


def test_a_session_on_an_open_connection_is_refused(engine, database):
    with engine.begin() as outer:
        assert respond(sessionmaker(outer), database).status == 500


def test_a_scoped_session_enqueues(engine, database):
    session = scoped_session(sessionmaker(engine))
    session.add(Entry(cents=1))
    Outbox().enqueue(session, MESSAGE)
    session.commit()
    assert count(database, "outbox") == 1


@pytest.fixture
async def task_session(url):
    engine = create_async_engine(make_url(url).set(drivername="postgresql+asyncpg"))
    yield async_scoped_session(async_sessionmaker(engine), asyncio.current_task)
    await engine.dispose()


@pytest.mark.anyio
@pytest.mark.parametrize(("end", "kept"), [("commit", 2), ("rollback", 0)])
async def test_an_async_scoped_session_enqueues_in_the_callers_session(task_session, database, end, kept):
    task_session.add_all([Entry(cents=1), Entry(cents=2)])
    # Each call runs in a task of its own, which has another scope.
    await asyncio.gather(*(Outbox().aenqueue(task_session, MESSAGE) for _ in range(2)))
    await getattr(task_session, end)()
    await task_session.remove()
    assert (count(database, "ledger"), count(database, "outbox")) == (kept, kept)


@pytest.mark.anyio
async def test_the_scopes_of_a_session_do_not_wait_for_each_other(task_session, database):
    async def enqueue_and_commit():
        async with task_session() as session, session.begin():
            await Outbox().aenqueue(task_session, MESSAGE)

    async with asyncio.timeout(30), task_session() as session, session.begin():
        await Outbox().aenqueue(task_session, MESSAGE)
        other = asyncio.create_task(enqueue_and_commit())
        waits = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
        await asyncio.to_thread(eventually, lambda: database.execute(waits).fetchall())
        await Outbox().aenqueue(task_session, MESSAGE)
    await other
    assert count(database, "outbox") == 3


def test_a_failed_flush_is_no_invalid_message(engine):
    with Session(engine) as session:
        session.add(Entry(cents=2**70))
        with pytest.raises(DataError):
            Outbox().enqueue(session, MESSAGE)


def test_added_objects_are_committed(engine, database):
    response = respond(sessionmaker(engine), database, lambda event, tx: tx.add(Entry(cents=1)))
    assert (response.status, count(database, "ledger")) == (204, 1)


@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_function_can_use_savepoints(engine, database, kind):
    def book(event, tx):
        with suppress(DataError), tx.begin_nested():
            tx.execute(text("SELECT 1/0"))
        with tx.begin_nested():
            tx.execute(text(BOOK))

    response = respond(sessionmaker(engine) if kind == "session" else engine.connect, database, book)
    assert (response.status, count(database, "ledger")) == (204, 1)


@pytest.mark.parametrize("method", ["rollback", "close"])
def test_ending_the_session_is_no_success(engine, database, method):
    response = respond(sessionmaker(engine), database, lambda event, tx: getattr(tx, method)())
    assert (response.status, response.body.partition(b":")[0]) == (500, b"TransactionError")


@pytest.mark.parametrize("autoflush", [True, False])
def test_enqueue_flushes_as_a_query_does(engine, database, autoflush):
    with Session(engine, autoflush=autoflush) as session, session.begin():
        session.add(entry := Entry(cents=1))
        Outbox().enqueue(session, MESSAGE)
        assert (entry not in session.new) == autoflush


def test_a_flush_listener_can_enqueue(engine, database):
    with Session(engine) as session, session.begin():
        listen(session, "after_flush", lambda session, _: Outbox().enqueue(session, MESSAGE))
        session.add(Entry(cents=1))
    assert count(database, "outbox") == 1


def enqueue_after_the_commit(session):
    session.add(entry := Entry(cents=1))
    session.commit()
    Outbox().enqueue(session, PAID("order-1", Paid(entry.cents)))


@pytest.fixture(params=["none", "create_savepoint", "rollback_only"])
def session(request, engine, database):
    """A test's session: one that commits, or one that joins an outer transaction."""
    with engine.connect() as connection:
        connection.begin()
        is_joined = request.param != "none"
        with Session(connection, join_transaction_mode=request.param) if is_joined else Session(engine) as session:
            yield session


def test_closing_with_a_message_after_the_commit_raises(engine, database):
    with pytest.raises(TransactionError, match="Paid is lost"), Session(engine) as session:
        enqueue_after_the_commit(session)
    assert (count(database, "ledger"), count(database, "outbox")) == (1, 0)
    session.close()


def test_a_write_before_that_message_does_not_hide_it(engine, database):
    session = Session(engine)
    session.commit()
    session.add(Entry(cents=2))
    Outbox().enqueue(session, MESSAGE)
    with pytest.raises(TransactionError, match="Paid is lost"):
        session.close()


def test_a_failing_session_keeps_its_own_error(engine, database):
    def pay():
        with Session(engine) as session:
            enqueue_after_the_commit(session)
            raise KeyError

    with pytest.raises(KeyError):
        pay()


@pytest.mark.anyio
@pytest.mark.parametrize("expected", [TransactionError, KeyError])
async def test_an_async_session_raises_unless_it_is_failing(task_session, database, expected):
    async def pay():
        async with task_session() as session:
            await session.commit()
            await session.connection()
            await Outbox().aenqueue(session, MESSAGE)
            if expected is KeyError:
                raise KeyError

    with pytest.raises(expected):
        await pay()


def test_a_message_that_a_savepoint_took_back_is_not_missed(engine, database, caplog):
    with Session(engine) as session:
        session.commit()
        savepoint = session.begin_nested()
        Outbox().enqueue(session, MESSAGE)
        savepoint.rollback()
    assert caplog.messages == []


def test_a_later_savepoint_does_not_take_the_message_back(engine, database):
    session = Session(engine)
    enqueue_after_the_commit(session)
    session.begin_nested().rollback()
    with pytest.raises(TransactionError):
        session.close()


def test_a_lone_message_of_a_session_that_never_committed_is_logged(engine, database, caplog):
    with Session(engine) as session:
        session.connection()
        Outbox().enqueue(session, MESSAGE)
    assert ["Paid is lost" in message for message in caplog.messages] == [True]


def test_a_message_in_an_abandoned_session_is_logged(engine, database, caplog):
    enqueue_after_the_commit(Session(engine))
    gc.collect()
    assert "Paid is lost" in caplog.text


@pytest.mark.parametrize("end", [Session.commit, Session.rollback])
def test_an_ended_transaction_is_not_logged(engine, database, caplog, end):
    with Session(engine) as session:
        enqueue_after_the_commit(session)
        end(session)
    assert caplog.messages == []


def test_a_message_lost_with_its_change_is_not_logged(engine, database, caplog):
    with Session(engine) as session:
        session.add(Entry(cents=1))
        Outbox().enqueue(session, MESSAGE)
    assert caplog.messages == []


def test_a_message_after_the_commit_fails_the_test(session):
    with pytest.raises(AssertionError, match="did not commit"), assert_enqueued(Outbox(), session, MESSAGE):
        enqueue_after_the_commit(session)
    session.rollback()


def test_a_second_commit_fails_the_test(session):
    def pay():
        enqueue_after_the_commit(session)
        session.commit()

    with pytest.raises(AssertionError, match="commits alone"), assert_enqueued(Outbox(), session, MESSAGE):
        pay()


@pytest.mark.filterwarnings("error")
def test_a_change_after_its_message_passes(session):
    with assert_enqueued(Outbox(), session, MESSAGE), session.begin():
        with session.begin_nested():
            Outbox().enqueue(session, MESSAGE)
        session.add(Entry(cents=1))


def test_a_commit_that_is_left_to_the_caller_warns(session):
    def pay():
        session.connection()
        Outbox().enqueue(session, MESSAGE)
        session.add(Entry(cents=1))

    with pytest.warns(UserWarning, match="did not commit"), assert_enqueued(Outbox(), session, MESSAGE):
        pay()


@pytest.fixture(params=["flush", "statement"])
def routing(request, engine, url):
    """Sessions that send only writes to `engine`."""
    reader = engine_for(url)

    class Routing(Session):
        def get_bind(self, mapper=None, clause=None, **options):
            is_write = self._flushing if request.param == "flush" else mapper or isinstance(clause, Update)
            return engine if is_write else reader

    yield Routing
    reader.dispose()


SAME_TRANSACTION = "SELECT ledger.xmin = other.xmin FROM ledger, {} AS other"


def test_a_routing_session_enqueues_where_it_writes(routing, database):
    with routing() as session, session.begin():
        session.add(Entry(cents=1))
        Outbox().enqueue(session, MESSAGE)
    assert database.execute(SAME_TRANSACTION.format("outbox")).fetchall() == [(True,)]


def test_a_routing_session_records_where_it_writes(routing, database):
    respond(routing, database, lambda event, tx: tx.add(Entry(cents=1)))
    assert database.execute(SAME_TRANSACTION.format("inbox.outbox_applied")).fetchall() == [(True,)]


def test_a_write_on_the_sessions_reader_fails_the_check(routing, database):
    inbox = Inbox(routing, secrets=SECRET)
    inbox.on(PAID)(lambda event, tx: tx.execute(text(BOOK)) and None)
    with routing() as session, pytest.raises(AssertionError, match="outside its transaction, to ledger"):
        deliver(inbox, session, MESSAGE)


@pytest.mark.anyio
async def test_the_check_leaves_objects_loaded(url, database):
    engine = create_async_engine(engine_for(url).url, poolclass=NullPool)
    inbox = AsyncInbox(async_sessionmaker(engine), secrets=SECRET)

    @inbox.on(PAID)
    async def book(event, tx):
        await tx.execute(update(Account).values(cents=Account.cents + event.payload.cents))

    async with AsyncSession(engine) as session:
        await session.execute(text("CREATE TEMPORARY TABLE account (id int, cents int)"))
        session.add(account := Account(id=1, cents=10))
        await adeliver(inbox, session, MESSAGE)
        assert (account.id, account.cents) == (1, 11)


def test_a_model_of_another_database_fails_the_test(engine, other_url, database):
    def pay():
        session.add(Entry(cents=1))
        Outbox().enqueue(session, MESSAGE)
        session.commit()

    with (
        Session(engine, binds={Entry: engine_for(other_url, poolclass=NullPool)}) as session,
        pytest.raises(AssertionError, match="commits alone"),
        assert_enqueued(Outbox(), session, MESSAGE),
    ):
        pay()


def batch_statuses(engine, database, aggregates, function, **listeners):
    sessions = sessionmaker(engine)
    for name, listener in listeners.items():
        listen(sessions, name, listener)
    inbox = Inbox(sessions, secrets=SECRET)
    inbox.on(PAID)(function)
    return statuses(inbox.respond(*signed_batch(database, aggregates)))


def test_a_batch_forgets_loaded_objects(engine, database):
    database.execute(BOOK)
    loaded = []

    def take(event, tx):
        loaded.append(tx.get(Entry, 1))
        tx.execute(text("DELETE FROM ledger"))

    assert (batch_statuses(engine, database, "aa", take), loaded[1]) == ([204, 204], None)


def test_a_failed_flush_fails_its_own_message(engine, database):
    def book(event, tx):
        tx.add(Entry(cents=2**70 if event.payload.cents == 2 else 1))

    assert (batch_statuses(engine, database, "aaa", book), count(database, "ledger")) == ([204, 500, None], 1)


def test_a_batch_keeps_a_flush_listeners_changes(engine, database):
    def book(event, tx):
        tx.add(Entry(cents=event.payload.cents))
        listen(tx, "after_flush_postexec", lambda *_: tx.add(Entry(cents=-event.payload.cents)), once=True)

    assert (batch_statuses(engine, database, "aa", book), count(database, "ledger")) == ([204, 204], 4)


def test_each_after_commit_listener_runs_once(engine, database):
    calls = []

    def notify(event, tx):
        listen(tx, "after_commit", lambda _: calls.append(event.payload.cents))

    assert (batch_statuses(engine, database, "aab", notify), calls) == ([204] * 3, [1, 2, 3])


@pytest.mark.parametrize("name", ["before_commit", "after_commit"])
def test_a_commit_listener_sees_every_message(engine, database, name):
    entries, seen = [], []

    def book(event, tx):
        entries.append(Entry(cents=event.payload.cents))
        tx.add(entries[-1])

    results = batch_statuses(engine, database, "aaa", book, **{name: lambda session: seen.extend(session)})
    assert (results, seen) == ([204] * 3, entries)


def reject(*_):
    raise ValueError("the ledger is unbalanced")


@pytest.mark.anyio
@pytest.mark.parametrize("library", ["session", "async-session"], indirect=True)
async def test_an_error_before_the_commit_is_the_handlers_failure(library, database):
    listen(library.tx.sync_session if library.is_async else library.tx, "before_commit", reject)
    library.handle_with(lambda: library.execute(BOOK))
    response = await library.respond(*signed_request(database))
    assert (response.status, response.body) == (500, b"ValueError: the ledger is unbalanced")
    assert is_untouched(database)


def test_an_error_in_the_commits_flush_is_the_handlers_failure(engine, database):
    listeners = {"before_commit": lambda session: session.add(Entry(cents=1)), "before_flush": reject}
    assert batch_statuses(engine, database, "a", lambda event, tx: None, **listeners) == [500]


def test_an_error_after_the_commit_is_not_the_handlers_failure(engine, database):
    results = batch_statuses(engine, database, "a", lambda event, tx: tx.add(Entry(cents=1)), after_commit=reject)
    assert (results, count(database, "ledger")) == ([503], 1)


def test_a_connection_lost_before_the_commit_is_an_outage(engine, database):
    def disconnect(session):
        session.execute(text("SELECT pg_terminate_backend(pg_backend_pid())"))

    assert batch_statuses(engine, database, "a", lambda event, tx: None, before_commit=disconnect) == [503]


def test_a_connection_cut_without_a_sqlstate_before_the_commit_is_an_outage(engine, database):
    def cut(session):
        with socket.socket(fileno=os.dup(session.connection().connection.fileno())) as connection:
            connection.shutdown(socket.SHUT_RDWR)
        session.execute(text("SELECT 1"))

    assert batch_statuses(engine, database, "a", lambda event, tx: None, before_commit=cut) == [503]


class ByModel(Session):
    def get_bind(self, mapper=None, **options):
        return super().get_bind(mapper.class_)


@pytest.mark.parametrize("session_class", [Session, ByModel])
def test_a_session_without_a_default_engine_is_no_outage(engine, database, session_class):
    response = respond(sessionmaker(class_=session_class, binds={Base: engine}), database)
    assert (response.status, b"bind=engine" in response.body) == (500, True)

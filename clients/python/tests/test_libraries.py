"""What must hold for every database library."""

import asyncio
import traceback
from contextlib import AsyncExitStack, suppress

import pytest
from fastapi import BackgroundTasks
from libraries import LIBRARIES, enter, resolved
from support import BOOK, PAID, Paid, count, is_untouched, signed_request

from ordered_outbox import InvalidMessageError, NoTransactionError, Outbox, TransactionError

pytestmark = pytest.mark.anyio

MESSAGE = PAID("order-1", Paid(1))
TIMEOUTS = "SELECT string_agg(setting, ' ' ORDER BY name) FROM pg_settings WHERE name ~ '_timeout$'"

every_async = pytest.mark.parametrize(
    "library", [name for name in LIBRARIES if name.startswith("async")], indirect=True
)
async_sqlalchemy = pytest.mark.parametrize("library", ["async-session", "async-connection"], indirect=True)


@pytest.fixture
async def begun(library):
    """The library inside a test's transaction."""
    if library.name == "asyncpg":
        await library.tx.transaction().start()
    await library.value("SELECT 1")
    return library


async def test_enqueue_after_the_commit_is_refused(library, database):
    async with AsyncExitStack() as block:
        await enter(block, library.begin())
        await library.enqueue(MESSAGE)
    with pytest.raises(NoTransactionError):
        await library.enqueue(MESSAGE)
    assert count(database, "outbox") == 1


async def test_allowing_no_transaction_keeps_an_open_one(begun, database):
    await begun.enqueue(MESSAGE, allow_no_transaction=True)
    assert count(database, "outbox") == 0


async def test_the_wrong_kind_of_call_is_refused(begun):
    wrong = begun.outbox.enqueue if begun.is_async else begun.outbox.aenqueue
    with pytest.raises(TypeError, match="enqueue_many"):
        await resolved(wrong(begun.tx, MESSAGE))


async def test_a_blocking_connection_is_refused_without_await(tx):
    with pytest.raises(TypeError, match="enqueue_many"):
        Outbox().aenqueue(tx, MESSAGE)


@async_sqlalchemy
@pytest.mark.parametrize(("method", "argument"), [("aenqueue", MESSAGE), ("aenqueue_many", [MESSAGE])])
async def test_a_forgotten_await_fails_the_commit(library, database, method, argument):
    async def pay():
        async with library.begin():
            await library.execute(BOOK)
            getattr(library.outbox, method)(library.tx, argument).close()
            await library.enqueue(MESSAGE)

    with pytest.raises(TransactionError, match="add `await`"):
        await pay()
    assert count(database, "ledger") == count(database, "outbox") == 0
    async with library.begin():
        await library.enqueue(MESSAGE)
    assert (count(database, "ledger"), count(database, "outbox")) == (0, 1)


@every_async
async def test_a_forgotten_await_fails_the_handler(library, database):
    library.handle_with(lambda: library.execute(BOOK), lambda: library.outbox.aenqueue(library.tx, MESSAGE).close())
    response = await library.respond(*signed_request(database))
    assert (response.status, b"add `await`" in response.body, is_untouched(database)) == (500, True, True)


@every_async
async def test_a_forgotten_await_fails_the_test(begun):
    begun.handle_with(lambda: begun.outbox.aenqueue_many(begun.tx, [MESSAGE]).close())
    with pytest.raises(TransactionError, match="add `await`"):
        await begun.deliver(MESSAGE)


@every_async
@pytest.mark.parametrize(("second", "status", "messages"), [(MESSAGE, 204, 2), ("no message", 500, 0)])
async def test_a_handlers_commit_waits_for_calls_in_tasks(library, database, second, status, messages):
    tasks = []

    @library.inbox.on(PAID)
    async def forward(event, tx):
        tasks.extend(asyncio.create_task(library.outbox.aenqueue(tx, message)) for message in (MESSAGE, second))

    response = await library.respond(*signed_request(database))
    await asyncio.gather(*tasks, return_exceptions=True)
    assert (response.status, count(database, "outbox")) == (status, messages)


@every_async
async def test_a_handler_can_catch_an_awaited_calls_error(library, database):
    @library.inbox.on(PAID)
    async def forward(event, tx):
        with suppress(TypeError):
            await library.outbox.aenqueue(tx, "no message")

    assert (await library.respond(*signed_request(database))).status == 204


@every_async
@pytest.mark.parametrize(("method", "argument"), [("aenqueue", MESSAGE), ("aenqueue_many", [MESSAGE])])
async def test_a_background_task_is_awaited(library, database, method, argument):
    tasks = BackgroundTasks()
    async with library.begin():
        tasks.add_task(getattr(library.outbox, method), library.tx, argument, allow_no_transaction=True)
        tasks.add_task(getattr(library.outbox, method), library.tx, argument)
    with pytest.raises(NoTransactionError):
        await tasks()
    assert count(database, "outbox") == 1


async def test_an_invalid_message_hides_its_payload(begun):
    message = PAID("order 1", Paid(424242))
    with pytest.raises(InvalidMessageError) as raised:
        await begun.enqueue(message)
    assert "424242" not in "".join(traceback.format_exception(raised.value))


async def test_deliver_applies_once_without_committing(begun, database):
    begun.handle_with(lambda: begun.execute(BOOK))
    await begun.deliver(MESSAGE)
    assert await begun.value("SELECT count(*) FROM ledger") == 1
    assert is_untouched(database)


async def test_deliver_raises_the_functions_error(begun):
    begun.handle_with(lambda: begun.execute(BOOK), lambda: {}["cents"])
    with pytest.raises(KeyError, match="cents"):
        await begun.deliver(MESSAGE)
    assert await begun.value("SELECT count(*) FROM ledger") == 0


async def test_deliver_leaves_no_timeout_behind(begun):
    before = await begun.value(TIMEOUTS)
    begun.handle_with()
    await begun.deliver(MESSAGE)
    assert await begun.value(TIMEOUTS) == before


async def test_assert_enqueued_leaves_no_transaction_open(library, database):
    async with AsyncExitStack() as blocks:
        await library.assert_enqueued(blocks, MESSAGE)
        await enter(blocks, library.begin())
        await library.enqueue(MESSAGE)
    assert count(database, "outbox") == 1


async def test_an_outer_transaction_is_refused(begun, database):
    begun.handle_with()
    response = await begun.respond(*signed_request(database))
    assert (response.status, b"would commit after the response" in response.body) == (500, True)


async def test_a_function_cannot_commit(library, database):
    if library.name == "asyncpg":
        pytest.skip("it has no commit method")
    library.handle_with(lambda: library.execute(BOOK), library.tx.commit)
    response = await library.respond(*signed_request(database))
    assert (response.status, b"commit" in response.body, is_untouched(database)) == (500, True, True)


async def test_deliver_notices_a_commit(begun, database):
    if not begun.is_sqlalchemy:
        pytest.skip("the library has its own guard, or no such method")
    begun.handle_with(lambda: begun.execute(BOOK), begun.tx.commit)
    with pytest.raises(TransactionError, match="must not commit"):
        await begun.deliver(MESSAGE)
    assert is_untouched(database)


async def test_a_commit_statement_is_reported(library, database):
    library.handle_with(lambda: library.execute("COMMIT"))
    response = await library.respond(*signed_request(database))
    assert (response.status, response.body.partition(b":")[0]) == (500, b"TransactionError")


async def test_a_database_error_omits_statement_and_row(library, database):
    create = "CREATE TEMP TABLE t (card text CONSTRAINT short CHECK (card = ''))"
    library.handle_with(lambda: library.execute(create), lambda: library.execute("INSERT INTO t VALUES ('s3cret')"))
    response = await library.respond(*signed_request(database))
    assert response.body.endswith(b': new row for relation "t" violates check constraint "short"')


@every_async
async def test_concurrent_calls_keep_their_order(begun):
    ids = await asyncio.gather(*(begun.outbox.aenqueue(begun.tx, MESSAGE) for _ in range(5)))
    assert ids == sorted(ids)


async def test_the_rollback_check_leaves_no_lock(begun):
    begun.handle_with()
    await begun.deliver(MESSAGE)
    assert await begun.value("SELECT count(*) FROM pg_locks WHERE relation = 'ledger'::regclass") == 0


async def test_the_startup_checks_leave_no_transaction(library, caplog):
    await resolved((library.outbox.acheck if library.is_async else library.outbox.check)(library.tx))
    await resolved(library.inbox.check())
    assert caplog.messages == []
    with pytest.raises(NoTransactionError):
        await library.enqueue(MESSAGE)

from contextlib import AsyncExitStack
from datetime import timedelta

import psycopg
import pytest
from examples import eventually
from libraries import enter, resolved
from support import PAID, SECRET, external_event, received

from ordered_outbox import Inbox, InvalidMessageError, OutdatedSchemaError, TransactionError, inbox_sql

pytestmark = pytest.mark.anyio


async def test_an_event_is_committed_once(library, database):
    event = external_event(body='{"note":  "€"}'.encode())
    assert [await resolved(library.inbox.receive(**event)) for _ in range(2)] == [True, False]
    assert received(database, event) == [("acquirer", "Paid", '{"note":  "€"}')]


async def test_an_invalid_argument_is_named(library):
    for name, value in [("source", "a b"), ("id", None), ("body", {}), ("body", b"\xff"), ("body", "\0")]:
        with pytest.raises(InvalidMessageError, match=name):
            await resolved(library.inbox.receive(**external_event(**{name: value})))


async def test_an_outer_transaction_is_refused(library):
    async with AsyncExitStack() as block:
        await enter(block, library.begin())
        with pytest.raises(TransactionError, match="open already"):
            await resolved(library.inbox.receive(**external_event()))


async def test_a_read_only_connection_is_closed(library, database):
    async with AsyncExitStack() as block:
        await enter(block, library.begin())
        await resolved(library.execute("SET default_transaction_read_only = on"))
        pid = await library.value("SELECT pg_backend_pid()")
    with pytest.raises(Exception, match="read-only transaction"):
        await resolved(library.inbox.receive(**external_event()))
    assert eventually(lambda: not database.execute("SELECT FROM pg_stat_activity WHERE pid = %s", [pid]).fetchall())


def test_the_default_isolation_is_overridden(url):
    inbox = Inbox(lambda: psycopg.connect(url, options="-c default_transaction_isolation=serializable"), secrets=SECRET)
    assert inbox.receive(**external_event())


def test_the_timeout_ends_a_lock_wait(url, tx):
    tx.execute("LOCK TABLE inbox.outbox")
    inbox = Inbox(lambda: psycopg.connect(url), secrets=SECRET, timeout=timedelta(seconds=1))
    with pytest.raises(psycopg.errors.QueryCanceled):
        inbox.receive(**external_event())


def test_an_older_schema_is_refused(url, database):
    database.execute(inbox_sql("before_receive", version=40))
    inbox = Inbox(lambda: psycopg.connect(url), secrets=SECRET, schema="before_receive")
    with pytest.raises(OutdatedSchemaError, match="needs 50"):
        inbox.receive(**external_event())
    database.execute("DROP SCHEMA before_receive CASCADE")


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({}, "pending"),
        ({"type": "Viewed"}, "pending"),
        ({"type": "Disputed"}, "done"),
        ({"aggregate_type": "invoice"}, "done"),
    ],
)
def test_only_an_event_without_a_function_is_skipped(url, database, changes, status):
    inbox = Inbox(lambda: psycopg.connect(url), secrets=SECRET)
    inbox.on(PAID)(lambda _event, _tx: None)
    inbox.ignore("Viewed")
    event = external_event(**{"aggregate_type": PAID.aggregate_type} | changes)
    assert [inbox.receive_or_skip(**event) for _ in range(2)] == [True, False]
    query = "SELECT status FROM inbox.outbox WHERE aggregate_id = %s"
    assert database.execute(query, [event["aggregate_id"]]).fetchall() == [(status,)]


async def test_an_inbox_without_functions_refuses_to_skip_everything(library):
    with pytest.raises(ValueError, match="would skip every event"):
        await resolved(library.inbox.receive_or_skip(**external_event()))

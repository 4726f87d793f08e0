import asyncio
from contextlib import nullcontext
from datetime import timedelta

import psycopg
import pytest
from support import BOOK, PAID, SECRET, count, is_untouched, signed_batch, signed_request, statuses

from ordered_outbox import AsyncInbox, Deferral, Inbox, PermanentError

pytestmark = pytest.mark.anyio


def book_but_the_second(event, tx):
    tx.execute(BOOK)
    assert event.payload.cents != 2


async def test_each_message_has_its_own_transaction(library, database):
    library.handle_with(lambda: library.execute(BOOK))
    assert statuses(await library.respond(*signed_batch(database, "aab"))) == [204] * 3
    assert database.execute("SELECT count(*) FROM ledger GROUP BY xmin").fetchall() == [(1,)] * 3


async def test_an_ended_transaction_records_nothing_more(library, database):
    library.handle_with(lambda: library.execute("ROLLBACK"))
    assert statuses(await library.respond(*signed_batch(database, "aa"))) == [500, None]
    assert is_untouched(database)


async def test_a_refused_key_fails_its_own_message(library, database):
    library.handle_with()
    request = signed_batch(database, "aa")
    database.execute("DELETE FROM inbox.outbox WHERE id = (SELECT max(id) FROM inbox.outbox)")
    assert statuses(await library.respond(*request)) == [204, 500]


@pytest.mark.parametrize(
    ("error", "status"), [(KeyError(), 500), (PermanentError("no"), 422), (Deferral("later", delay=timedelta(1)), 409)]
)
def test_a_failure_ends_the_batch(inbox, database, error, status):
    @inbox.on(PAID)
    def fail_the_second(event, tx):
        tx.execute(BOOK)
        if event.payload.cents == 2:
            raise error

    assert statuses(inbox.respond(*signed_batch(database, "aaba"))) == [204, status, None, None]
    assert count(database, "ledger") == 1


def test_an_outage_ends_the_batch(url, database):
    inbox = Inbox(lambda: psycopg.connect(url + "_missing"), secrets=SECRET)
    assert statuses(inbox.respond(*signed_batch(database, "aab"))) == [503, None, None]


def test_a_late_batch_commits_what_it_applied(inbox, database, monkeypatch):
    monkeypatch.setattr("ordered_outbox._batch.BATCH_SECONDS", 0)
    inbox.on(PAID)(book_but_the_second)
    assert statuses(inbox.respond(*signed_batch(database, "aab"))) == [204, None, None]
    assert count(database, "ledger") == 1


def test_no_message_starts_after_half_the_timeout(inbox, database, clock):
    inbox.on(PAID)(lambda event, tx: clock.advance(3))
    assert statuses(inbox.respond(*signed_batch(database, "abc"))) == [204, 204, None]


async def test_a_timeout_keeps_earlier_results(url, database):
    async with await psycopg.AsyncConnection.connect(url) as connection:
        inbox = AsyncInbox(lambda: nullcontext(connection), secrets=SECRET, timeout=timedelta(seconds=1))

        @inbox.on(PAID)
        async def hang(event, tx):
            if event.payload.cents == 3:
                await asyncio.Future()

        assert statuses(await inbox.respond(*signed_batch(database, "abbc"))) == [204, 204, 500, None]


@pytest.mark.parametrize(("batching", "header"), [(True, "100"), (False, None)])
def test_batching_is_announced_unless_off(url, database, batching, header):
    inbox = Inbox(lambda: psycopg.connect(url), secrets=SECRET, batching=batching)
    assert inbox.respond(*signed_request(database)).headers.get("Outbox-Batch") == header


def test_a_batch_is_handled_with_batching_off(url, database):
    inbox = Inbox(lambda: psycopg.connect(url), secrets=SECRET, batching=False)
    inbox.on(PAID)(book_but_the_second)
    assert statuses(inbox.respond(*signed_batch(database, "aaa"))) == [204, 500, None]
    assert count(database, "ledger") == 1

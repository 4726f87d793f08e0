from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import psycopg
import pytest
from support import BOOK, PAID, Paid

from ordered_outbox import EventType, InvalidPayloadError, Outbox, PermanentError, UnknownEventTypeError
from ordered_outbox.testing import assert_enqueued, deliver

outbox = Outbox()
FIRST, SECOND = PAID("order-1", Paid(1)), PAID("order-1", Paid(2))


def test_earlier_messages_do_not_count(tx):
    outbox.enqueue(tx, FIRST)
    with assert_enqueued(outbox, tx, SECOND):
        outbox.enqueue(tx, SECOND)


def test_a_rolled_back_message_does_not_count(tx):
    with assert_enqueued(outbox, tx), tx.transaction(force_rollback=True):
        outbox.enqueue(tx, FIRST)


def test_a_batch_with_every_option_matches(tx):
    messages = [
        PAID("order-3", Paid(1), ordered=False, headers={"tenant": "eu"}),
        PAID("order-2", Paid(1), delay=timedelta(hours=1)),
        PAID("order-1", Paid(1), available_at=datetime(2099, 1, 1, tzinfo=UTC)),
        EventType("Noted", aggregate_type="order", payload=str)("order-1", "<a/>"),
    ]
    with assert_enqueued(outbox, tx, *messages):
        outbox.enqueue_many(tx, messages)


@pytest.mark.parametrize(
    "written",
    [
        [],
        [SECOND, FIRST],
        [FIRST, SECOND, SECOND],
        [FIRST, PAID("order-2", Paid(2))],
        [FIRST, PAID("order-1", Paid(2), headers={"tenant": "eu"})],
        [FIRST, PAID("order-1", Paid(2), delay=timedelta(1))],
        [FIRST, PAID("order-1", Paid(2), ordered=False)],
    ],
    ids=["missing", "order", "extra", "aggregate", "headers", "delay", "unordered"],
)
def test_a_difference_fails(tx, written):
    with pytest.raises(AssertionError, match="'cents': 2"), assert_enqueued(outbox, tx, FIRST, SECOND):
        outbox.enqueue_many(tx, written)


def test_the_blocks_own_error_is_raised(tx):
    with pytest.raises(KeyError), assert_enqueued(outbox, tx, FIRST):
        raise KeyError


def test_deliver_calls_the_function_once_per_event(inbox, tx):
    amounts = []
    inbox.on(PAID)(lambda event, tx: amounts.append(event.payload.cents))
    deliver(inbox, tx, FIRST, rollback_check=False)
    deliver(inbox, tx, SECOND, rollback_check=False)
    assert amounts == [1, 2]


def test_deliver_reports_a_type_without_a_function(inbox, tx):
    with pytest.raises(UnknownEventTypeError, match="Paid"):
        deliver(inbox, tx, FIRST)


def test_an_unordered_event_gets_its_suffix(inbox, tx):
    events = []
    inbox.on(PAID)(lambda event, tx: events.append(event))
    deliver(inbox, tx, PAID("order#1", Paid(1), ordered=False))
    assert {(event.aggregate_id, event.enqueued_aggregate_id) for event in events} == {
        (f"order#1#{events[0].id}", "order#1")
    }


def test_an_invalid_payload_is_a_permanent_error_too(inbox, tx):
    inbox.on(PAID)(print)
    with pytest.raises(PermanentError) as raised:
        deliver(inbox, tx, EventType("Paid", aggregate_type="order", payload=str)("order-1", "{}"))
    assert raised.type is InvalidPayloadError


def test_a_write_outside_the_transaction_fails(inbox, tx, database):
    @inbox.on(PAID)
    def leak(event, tx):
        database.execute(BOOK)
        outbox.enqueue(database, FIRST, allow_no_transaction=True)

    with pytest.raises(AssertionError, match=r"outside its transaction, to public\.ledger, public\.outbox,"):
        deliver(inbox, tx, FIRST)


def test_other_writers_make_the_check_a_warning(inbox, tx, database, url):
    @inbox.on(PAID)
    def leak(event, tx):
        database.execute(BOOK)

    # Another test's write, which arrives during the check's wait.
    wait = """DO $$ BEGIN
        WHILE NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database()
                          AND pid <> pg_backend_pid() AND wait_event = 'PgSleep')
        LOOP PERFORM pg_stat_clear_snapshot(), pg_sleep(0.01); END LOOP; INSERT INTO ledger VALUES (2); END $$"""
    with (
        psycopg.connect(url, autocommit=True, options="-c statement_timeout=30s") as other,
        ThreadPoolExecutor() as threads,
    ):
        threads.submit(other.execute, wait)
        with pytest.warns(UserWarning, match="other tests write"):
            deliver(inbox, tx, FIRST)


def test_a_locked_table_makes_the_check_a_warning(inbox, tx, database):
    inbox.ignore(PAID)
    with database.transaction():
        database.execute("LOCK ledger")
        with pytest.warns(UserWarning, match="has locked"):
            deliver(inbox, tx, FIRST)


def test_a_snapshot_makes_the_check_a_warning(inbox, url, database):
    inbox.ignore(PAID)
    with psycopg.connect(url) as tx:
        tx.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        with pytest.warns(UserWarning, match="READ COMMITTED"):
            deliver(inbox, tx, FIRST)


def test_the_check_reads_tables_of_any_name(inbox, tx):
    tx.execute('CREATE TABLE "100% :a $1" ()')
    inbox.on(PAID)(lambda event, tx: tx.execute(BOOK) and None)
    deliver(inbox, tx, FIRST)
    assert tx.execute("SELECT cents FROM ledger").fetchall() == [(1,)]


def test_a_message_after_the_commit_fails(url, database):
    def pay(connection):
        connection.execute(BOOK)
        connection.commit()
        connection.execute("SELECT 1")
        outbox.enqueue(connection, FIRST)

    with (
        psycopg.connect(url) as connection,
        pytest.raises(AssertionError, match="did not commit"),
        assert_enqueued(outbox, connection, FIRST),
    ):
        pay(connection)


def test_a_commit_that_is_left_to_the_caller_warns(url, database):
    def pay(connection):
        connection.execute(BOOK)
        outbox.enqueue(connection, FIRST)

    with (
        psycopg.connect(url) as connection,
        pytest.warns(UserWarning, match="did not commit"),
        assert_enqueued(outbox, connection, FIRST),
    ):
        pay(connection)

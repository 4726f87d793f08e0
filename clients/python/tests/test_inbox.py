import asyncio
import json
from contextlib import asynccontextmanager, contextmanager, nullcontext
from datetime import timedelta

import psycopg
import pytest
from support import BOOK, PAID, SECRET, Paid, count, is_untouched, signed_request

from ordered_outbox import AsyncInbox, Deferral, Inbox

SHORT = timedelta(milliseconds=300)


async def asynchronous(event, tx):
    pass


def generator(event, tx):
    yield


@pytest.mark.parametrize("secrets", [None, "", " ", [], [""], [None], "whsec_", "s3cret", [SECRET, "whsec_s3cret!"]])
def test_a_usable_secret_is_required(secrets):
    with pytest.raises(ValueError, match="missing or malformed") as raised:
        Inbox(nullcontext, secrets=secrets)
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize("timeout", [10, timedelta(), timedelta(days=30)])
def test_a_usable_timeout_is_required(timeout):
    with pytest.raises(ValueError, match="timedelta"):
        Inbox(nullcontext, secrets=SECRET, timeout=timeout)


def test_a_connection_is_no_source_of_connections(tx):
    with pytest.raises(TypeError, match="pass a function"):
        Inbox(tx, secrets=SECRET)


def test_a_type_has_one_function(inbox):
    inbox.on(PAID)(print)
    with pytest.raises(ValueError, match="already"):
        inbox.on(PAID)(print)
    with pytest.raises(ValueError, match="already"):
        inbox.ignore(PAID)


def test_the_decorator_needs_its_event_type(inbox):
    with pytest.raises(TypeError, match="name the event type"):
        inbox.on(print)


def test_a_function_of_the_wrong_kind_is_refused(inbox):
    with pytest.raises(TypeError, match="use AsyncInbox"):
        inbox.on(PAID)(asynchronous)
    with pytest.raises(TypeError, match="use Inbox"):
        AsyncInbox(nullcontext, secrets=SECRET).on(PAID)(lambda event, tx: None)


@pytest.mark.parametrize("function", [lambda *_: ("no", 400), lambda *both: asynchronous(*both), generator])
def test_a_returned_value_is_no_success(inbox, database, function):
    inbox.on(PAID)(function)
    response = inbox.respond(*signed_request(database))
    assert (response.status, b"return None" in response.body, is_untouched(database)) == (500, True, True)


def test_psycopgs_rollback_is_no_success(inbox, database):
    @inbox.on(PAID)
    def roll_back(event, tx):
        raise psycopg.Rollback

    assert inbox.respond(*signed_request(database)).status == 500


def test_the_event_has_the_messages_attributes(inbox, database):
    events = []
    inbox.on(PAID)(lambda event, tx: events.append(event))
    trace = {"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "tracestate": "a=b"}
    body, headers = signed_request(database, headers=json.dumps({"x": ',"data":', "data": "1", **trace}))
    inbox.respond(body, headers)
    [(written,)] = database.execute("SELECT max(created_at) FROM inbox.outbox")
    assert vars(events[0]) == {
        "id": json.loads(body)["id"],
        "source": "test",
        "type": "Paid",
        "aggregate_type": "order",
        "aggregate_id": "order-1",
        "time": written,
        "headers": {"x": ',"data":', "data": "1"},
        "payload": Paid(1),
        "cause": None,
        **trace,
    }


def test_a_short_deferral_is_rounded_up(inbox, database):
    @inbox.on(PAID)
    def defer(event, tx):
        raise Deferral("not yet", delay=timedelta(milliseconds=1200))

    assert inbox.respond(*signed_request(database)).headers["Retry-After"] == "2"


def test_a_parsed_body_is_refused(inbox, database):
    body, headers = signed_request(database)
    with pytest.raises(TypeError, match="raw body"):
        inbox.respond(json.loads(body), headers)


def assert_blames_the_pool(response):
    assert (response.status, response.headers["Outbox-Failure"]) == (503, "no-connection")
    assert b"pool" in response.body
    assert b"timeout" not in response.body.lower()


def test_no_connection_is_an_outage(url, database):
    inbox = Inbox(lambda: psycopg.connect(url + "_missing"), secrets=SECRET)
    assert_blames_the_pool(inbox.respond(*signed_request(database)))


def time_out(url, database, clock, connection_wait):
    def connect():
        clock.advance(connection_wait)
        return psycopg.connect(url)

    inbox = Inbox(connect, secrets=SECRET, timeout=timedelta(seconds=10))
    inbox.on(PAID)(lambda event, tx: clock.advance(10))
    return inbox.respond(*signed_request(database))


@pytest.mark.parametrize("wait", [6, 11])
def test_a_timeout_after_a_long_wait_blames_the_pool(url, database, clock, wait):
    assert_blames_the_pool(time_out(url, database, clock, wait))


def test_a_timeout_after_a_short_wait_blames_the_handler(url, database, clock):
    response = time_out(url, database, clock, 4)
    assert (response.status, response.headers.get("Outbox-Failure")) == (500, None)


def test_a_missing_schema_is_an_outage(url, database):
    response = Inbox(lambda: psycopg.connect(url), secrets=SECRET, schema="other").respond(*signed_request(database))
    assert (response.status, b"inbox_sql('other', version=" in response.body) == (503, True)


def test_a_failure_after_the_commit_is_success(url, database):
    @contextmanager
    def connect():
        with psycopg.connect(url) as connection:
            yield connection
        raise OSError

    inbox = Inbox(connect, secrets=SECRET)
    inbox.ignore(PAID)
    assert (inbox.respond(*signed_request(database)).status, count(database, "inbox.outbox_applied")) == (204, 1)


def test_many_short_statements_time_out(url, database):
    inbox = Inbox(lambda: psycopg.connect(url), secrets=SECRET, timeout=SHORT)

    @inbox.on(PAID)
    def crawl(event, tx):
        for _ in range(8):
            tx.execute(BOOK + "; SELECT pg_sleep(0.05)")

    response = inbox.respond(*signed_request(database))
    assert (b"TimeoutError" in response.body, is_untouched(database)) == (True, True)


@pytest.mark.anyio
async def test_waiting_for_a_connection_times_out(database):
    @asynccontextmanager
    async def exhausted_pool():
        yield await asyncio.Future()

    response = await AsyncInbox(exhausted_pool, secrets=SECRET, timeout=SHORT).respond(*signed_request(database))
    assert_blames_the_pool(response)

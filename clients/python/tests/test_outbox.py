from datetime import UTC, datetime, timedelta

import psycopg
import pytest
from opentelemetry import context, propagate
from psycopg.rows import dict_row
from psycopg_pool import ConnectionPool
from support import PAID, SCANNED, Paid

from ordered_outbox import InvalidMessageError, NoTransactionError, Outbox

TRACE = {"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "tracestate": "a=b"}
LATER = datetime(2099, 1, 2, 3, 4, 5, 6, tzinfo=UTC)


def stored(tx, column, **options):
    message_id = Outbox().enqueue(tx, PAID("order-1", Paid(1), **options))
    return tx.execute(f"SELECT {column} FROM outbox WHERE id = %s", [message_id]).fetchone()[0]


@pytest.fixture
def traced():
    token = context.attach(propagate.extract(TRACE))
    yield
    context.detach(token)


@pytest.mark.parametrize(
    ("options", "column", "expected"),
    [
        ({"headers": {"tenant": "eu"}}, "headers", {"tenant": "eu"}),
        ({"delay": timedelta(days=2, microseconds=1)}, "available_at - now()", timedelta(days=2, microseconds=1)),
        ({"available_at": LATER}, "available_at", LATER),
        ({"ordered": False}, "ordered", False),
    ],
)
def test_an_option_is_stored(tx, options, column, expected):
    assert stored(tx, column, **options) == expected


@pytest.mark.parametrize(
    "options",
    [
        {"headers": {"attempt": 1}},
        {"headers": {"outbox:body": "text"}},
        {"headers": {"outbox-binary": "image/png"}},
        {"delay": 5},
        {"delay": timedelta(1), "available_at": LATER},
        {"available_at": LATER.replace(tzinfo=None)},
    ],
)
def test_a_wrong_option_is_invalid(options):
    with pytest.raises(InvalidMessageError):
        PAID("order-1", Paid(1), **options)


def test_a_number_is_no_aggregate_id():
    with pytest.raises(InvalidMessageError, match="order-42"):
        PAID(42, Paid(1))


def test_a_pool_is_no_transaction(url):
    with pytest.raises(NoTransactionError, match="not ConnectionPool"):
        Outbox().enqueue(ConnectionPool(url, open=False), PAID("order-1", Paid(1)), allow_no_transaction=True)


def test_a_bare_payload_is_refused(tx):
    with pytest.raises(TypeError, match="call an EventType"):
        Outbox().enqueue(tx, Paid(1))


def test_an_empty_batch_has_no_ids(tx):
    assert Outbox().enqueue_many(tx, []) == []


def test_the_connections_factories_do_not_matter(url, database):
    # RawCursor exists from psycopg 3.2.
    factory = getattr(psycopg, "RawCursor", psycopg.ClientCursor)
    with psycopg.connect(url, row_factory=dict_row, cursor_factory=factory) as tx, tx.transaction():
        assert Outbox().enqueue(tx, PAID("order-1", Paid(1))) > 0


@pytest.mark.parametrize(("own", "added"), [(0, 2), (5, 2), (6, 1)])
def test_the_trace_context_takes_only_free_headers(tx, traced, own, added):
    headers = {f"h{number}": "v" for number in range(own)}
    assert stored(tx, "headers", headers=headers) == headers | dict(list(TRACE.items())[:added])


def test_a_binary_body_leaves_one_header_less(tx, traced):
    Outbox().enqueue(tx, SCANNED("order-1", b"1", headers={f"h{number}": "v" for number in range(5)}))
    assert tx.execute("SELECT headers ? 'traceparent', headers ? 'tracestate' FROM outbox").fetchone() == (True, False)


def test_the_callers_trace_context_is_kept(tx, traced):
    assert stored(tx, "headers", headers={"Traceparent": "mine"}) == {"Traceparent": "mine"}

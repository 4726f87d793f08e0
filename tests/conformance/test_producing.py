"""Enqueueing in the caller's transaction."""

import base64
from concurrent.futures import ThreadPoolExecutor

import pytest
from system import eventually

TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
LOCK = "SELECT messages.outbox_enqueue('order', %s, 'Ignored', '{}')"


@pytest.fixture
def produce(system, account):
    """Aggregate ids start with the test's own."""

    def call(*events, mode="commit", **more):
        events = [{"aggregate_id": account.id + suffix, **fields} for suffix, fields in events]
        result = system.produce(order=account.id, mode=mode, events=events, **more)
        result.pop("text", None)
        return result

    return call


@pytest.fixture
def written(system, account):
    """Columns of the test's messages, in id order."""
    query = "SELECT {} FROM messages.outbox WHERE starts_with(aggregate_id, %s) ORDER BY outbox.id"
    return lambda columns="id": [tuple(row) for row in system.rows(query.format(columns), account.id)]


def cents(amount, suffix=""):
    return suffix, {"cents": str(amount)}


def test_a_message_commits_with_the_change(system, account, produce, written):
    [message_id] = produce(cents(2**53 + 1))["ids"]
    [(transaction,)] = system.rows("SELECT began FROM orders WHERE id = %s", account.id)
    assert written("id::text, aggregate_type, event_type, payload, headers, created_at") == [
        (message_id, "order", "Booked", {"cents": 2**53 + 1}, {}, transaction)
    ]


def test_a_rollback_takes_the_message_along(produce, written):
    assert len(produce(cents(1), mode="rollback")["ids"]) == 1
    assert written() == []


def test_many_keep_their_order(produce, written):
    ids = produce(cents(1, "b"), cents(2, "a"), cents(3, "b"), cents(4, "a"))["ids"]
    amounts = dict(written("id::text, payload -> 'cents'"))
    assert [amounts[message_id] for message_id in ids] == [1, 2, 3, 4]
    assert int(ids[0]) < int(ids[2]) and int(ids[1]) < int(ids[3])


def test_calls_that_are_not_awaited_in_turn_keep_their_order(typed, produce, written):
    amounts = [2**53 + 1, *range(1, 9)]
    produce(*map(cents, amounts), mode="separately")
    assert [amount for (amount,) in written("payload -> 'cents'")] == amounts


def test_an_ignored_failure_does_not_let_the_change_commit(typed, account, produce, written):
    result = produce(("", {"text": "a" * 2**20}), mode="ignoring")
    orders = typed.rows("SELECT FROM orders WHERE id = %s", account.id)
    assert (result, orders, written()) == ({"ids": []}, [], [])


def test_many_lock_their_aggregates_in_sorted_order(system, account, produce):
    is_waiting = "SELECT FROM pg_stat_activity WHERE usename = %s AND wait_event = 'transactionid'"
    with ThreadPoolExecutor() as threads, system.connect() as other:
        other.execute(LOCK, [account.id + "a"])
        threads.submit(produce, cents(1, "b"), cents(2, "a"))
        eventually("it waits", lambda: system.rows(is_waiting, system.role))
        other.execute("SET LOCAL lock_timeout = '50ms'")
        other.execute(LOCK, [account.id + "b"])


def test_a_text_body_is_stored_unchanged(produce, written):
    text = '<a b="ü"/>\r\n😀 \\n ? $1 %s :name'
    produce(("", {"text": text}))
    assert written("event_type, payload, headers") == [("Noted", text, {"outbox:body": "text"})]


@pytest.mark.parametrize("count", [1, 2], ids=["one", "many"])
@pytest.mark.parametrize("data", [bytes(range(256)), b""], ids=["all", "empty"])
def test_a_binary_body_is_stored_as_base64(produce, written, data, count):
    produce(*[("", {"hex": data.hex()})] * count)
    text = base64.b64encode(data).decode() or "\n"
    headers = {"outbox:body": "text", "outbox-binary": "application/x-scan"}
    assert written("event_type, payload, headers") == [("Scanned", text, headers)] * count


def test_a_produced_binary_body_reaches_its_function(account, produce):
    values = [bytes(range(256)).hex(), ""]
    produce(*[("", {"hex": value}) for value in values])
    account.finishes(2)
    assert account.ledger() == values


@pytest.mark.parametrize(
    "event",
    [cents(1, " 1"), ("", {"text": "a\0"}), ("", {"text": "a" * 2**20})],
    ids=["space", "nul", "size"],
)
def test_an_invalid_message_is_a_typed_error(produce, written, event):
    assert (produce(cents(1), event), written()) == ({"error": "invalid_message"}, [])


def test_a_lock_timeout_is_a_typed_error(system, account, produce):
    with system.connect() as other:
        other.execute(LOCK, [account.id])
        assert produce(cents(1)) == {"error": "lock_timeout"}


@pytest.mark.parametrize("events", [[cents(1)], [cents(1), cents(2)]], ids=["one", "many"])
def test_outside_a_transaction_nothing_is_written(package, produce, written, events):
    assert (produce(*events, mode="outside"), written()) == ({"error": "no_transaction"}, [])


def test_the_caller_can_do_without_a_transaction(package, produce, written):
    [message_id] = produce(cents(1), mode="allowed")["ids"]
    assert written("id::text") == [(message_id,)]


def test_the_trace_context_is_passed_on(opentelemetry, produce, written):
    produce(cents(1), traceparent=TRACE)
    assert written("headers") == [({"traceparent": TRACE},)]


def test_the_trace_context_makes_no_message_too_large(opentelemetry, produce):
    assert "ids" in produce(("", {"text": "x" * (2**20 - 512 - 100)}), mode="rollback", traceparent=TRACE)

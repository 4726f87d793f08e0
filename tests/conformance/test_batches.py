"""Several messages per request: first posted directly, and then through the real dispatchers."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from system import Aggregate, eventually, new_trace, signed

HEADERS = {"content-type": "application/json-seq", "webhook-id": "batch"}
START_WITHIN = 0.25
TRIES = 20


class CutShort(Exception):
    """A batch was too short for the test. On a slow machine, the package and the dispatcher both shorten them."""


def sequence(envelopes):
    return "".join(f"\x1e{envelope}\n" for envelope in envelopes)


def booked(account, cents):
    return account.request("Booked", {"cents": cents}).body


def scripted(account, action, headers=None):
    return account.request("Scripted", {"action": action}, headers=headers).body


def statuses(results):
    return [result and result["status"] for result in results]


def records(account):
    return len(account.system.rows("SELECT 1 FROM billing.outbox_applied WHERE aggregate_id = %s", account.id))


@pytest.fixture
def batch(post):
    def results_of(*envelopes, reaching=-1):
        """`reaching` is the place of the last message that the test needs a result for."""
        start = time.monotonic()
        status, headers, text = post(*signed(sequence(envelopes), HEADERS))
        assert (status, headers["Outbox-Batch"]) == (200, "100"), text
        results = json.loads(text)["results"]
        assert len(results) == len(envelopes) and any(results)
        has_failed = not set(statuses(results)) <= {204, None}
        if not any(results[reaching:]) and not has_failed and time.monotonic() - start >= START_WITHIN:
            raise CutShort(results)
        return results

    return results_of


@pytest.fixture
def scenario(system):
    """A decorator that calls a function with two new aggregates, and again if its batch was cut short."""

    def run(function):
        for _ in range(TRIES - 1):
            with contextlib.suppress(CutShort):
                return function(Aggregate(system), Aggregate(system))
        return function(Aggregate(system), Aggregate(system))

    return run


def test_every_signed_request_learns_the_limit(post, account):
    requests = [account.request("Booked", {"cents": 1}), account.request("Refunded", {}), signed("{", HEADERS)]
    responses = [post(*request) for request in requests]
    assert [(status, headers["Outbox-Batch"]) for status, headers, _ in responses] == [
        (status, "100") for status in (204, 500, 400)
    ]


def test_the_first_byte_makes_a_batch(post, account):
    body, headers = account.request("Booked", {"cents": 1})
    status, _, text = post(*signed(sequence([body]), headers))
    assert (status, statuses(json.loads(text)["results"])) == (200, [204])
    assert post(*signed(booked(account, 2), HEADERS))[0] == 204


def test_the_signature_covers_every_message(post, account):
    body, headers = signed(sequence([booked(account, 1)]), HEADERS)
    assert (post(body + sequence([booked(account, 2)]), headers)[0], account.ledger()) == (401, [])


@pytest.mark.parametrize("element", ["", "{", "[]", "null", '{"type": 1}'])
def test_a_malformed_batch_applies_nothing(system, post, account, element):
    body = sequence([booked(account, 1), booked(Aggregate(system), 2), element, booked(account, 3)])
    assert (post(*signed(body, HEADERS))[0], account.ledger()) == (400, [])


def test_a_batch_has_at_most_100_messages(post, batch, account):
    envelopes = [booked(account, cents) for cents in range(101)]
    assert (post(*signed(sequence(envelopes), HEADERS))[0], account.ledger()) == (400, [])
    results = statuses(batch(*envelopes[:100], reaching=0))
    applied = results.count(204)
    assert results == [204] * applied + [None] * (100 - applied)
    assert account.ledger() == [str(cents) for cents in range(applied)]


def test_each_message_has_its_own_transaction(scenario, batch):
    @scenario
    def _(a, b):
        assert statuses(batch(booked(a, 1), booked(a, 2), booked(b, 3), booked(a, 4))) == [204] * 4
        assert (a.ledger(), b.ledger()) == (["1", "2", "4"], ["3"])
        first, second, fourth = a.ledger("began")
        assert first < second < b.ledger("began")[0] < fourth


def test_duplicates_in_a_batch_have_no_effect(scenario, batch):
    @scenario
    def _(a, _):
        first, second, third = (booked(a, cents) for cents in (1, 2, 3))
        batch(first)
        assert statuses(batch(first, second, second, third, first)) == [204] * 5
        assert a.ledger() == ["1", "2", "3"]


def test_an_ignored_type_is_recorded_in_a_batch(scenario, batch):
    @scenario
    def _(a, _):
        assert statuses(batch(booked(a, 1), a.request("Ignored", {}).body, booked(a, 2))) == [204] * 3
        assert (a.ledger(), records(a)) == (["1", "2"], 3)


def test_bodies_arrive_unchanged(scenario, batch):
    texts = ['<a b="ü"/>\r\n😀\u2028 \\n', '{"b":1,\n  "a":2.50,"data":1e3}', '"\\u001e"', "null"]

    @scenario
    def _(a, _):
        notes = [a.request("Noted", text).body for text in texts]
        scan = a.request("Scanned", "HgoA/w==", headers={"outbox-binary": "application/x-scan"}).body
        batch(*notes, scan, booked(a, 2**63 - 1))
        assert a.ledger() == [*texts, "1e0a00ff", str(2**63 - 1)]


FAILURES = {
    "raise": ("Scripted", {"action": "raise"}, 500, None, "no account"),
    "reject": ("Scripted", {"action": "reject"}, 422, "permanent", "closed account"),
    "defer": ("Scripted", {"action": "defer"}, 409, "deferred", "not yet"),
    "invalid": ("Booked", {"cents": "many"}, 422, "invalid", "cents"),
    "unknown": ("Refunded", {}, 500, None, "Refunded"),
}


@pytest.mark.parametrize("failure", FAILURES)
def test_nothing_starts_after_a_failure(scenario, batch, failure):
    event_type, payload, status, kind, reason = FAILURES[failure]

    @scenario
    def _(a, b):
        results = batch(booked(a, 1), a.request(event_type, payload).body, booked(b, 2), booked(a, 3), reaching=1)
        assert statuses(results) == [204, status, None, None]
        headers = results[1].get("headers", {})
        assert (headers.get("outbox-failure"), reason in results[1]["body"]) == (kind, True)
        assert headers.get("retry-after") == ("30" if failure == "defer" else None)
        assert (a.ledger(), records(a), b.ledger()) == (["1"], 1, [])


@pytest.mark.parametrize(("action", "status"), [("reject", 422), ("defer", 409), ("commit", 500)])
def test_a_failure_does_not_wait_for_a_message_that_would_hang(system, batch, account, action, status):
    results = batch(scripted(account, action), scripted(Aggregate(system), "sleep"), reaching=0)
    assert statuses(results) == [status, None]


@pytest.mark.parametrize("action", ["swallow", "rollback"])
def test_a_lost_transaction_fails_its_own_message(scenario, batch, action):
    @scenario
    def _(a, _):
        results = statuses(batch(booked(a, 1), scripted(a, action), booked(a, 2)))
        if set(results) == {204}:
            # A driver may prevent the loss, by a savepoint or by refusing the statement.
            assert a.ledger() == ["1", action, "2"]
        else:
            assert (results, a.ledger(), records(a)) == ([204, 500, None], ["1"], 1)


def test_an_ignored_enqueue_failure_fails_its_own_message(scenario, batch):
    @scenario
    def _(a, _):
        results = batch(booked(a, 1), scripted(a, "lose"), booked(a, 2), reaching=1)
        assert (statuses(results), a.ledger()) == ([204, 500, None], ["1"])


def test_nothing_is_recorded_after_an_early_commit(scenario, batch):
    @scenario
    def _(a, _):
        results = batch(booked(a, 1), scripted(a, "commit"), booked(a, 2), reaching=1)
        assert statuses(results) == [204, 500, None]
        assert (a.ledger(), records(a)) == (["1", "commit"], 2)


def test_a_refused_key_fails_its_own_message(scenario, batch):
    @scenario
    def _(a, _):
        overtaken = booked(a, 1)
        results = batch(booked(a, 2), overtaken, booked(a, 3), reaching=1)
        assert (statuses(results), a.ledger()) == ([204, 500, None], ["2"])
        assert "a later message of its aggregate" in results[1]["body"]


def test_a_batch_does_not_wait_long_for_a_copy(system, batch, account):
    first, second = booked(account, 1), booked(account, 2)
    with system.connect() as copy:
        copy.execute("SELECT billing.outbox_apply(%s)", [json.loads(first)["idempotencykey"]])
        assert statuses(batch(first, second, reaching=0)) == [409, None]


def test_a_rejected_commit_fails_its_own_message(scenario, batch):
    @scenario
    def _(a, b):
        with a.fault("fail", "commit"):
            results = batch(booked(b, 1), booked(a, 2), booked(a, 3), booked(b, 4), reaching=1)
        assert (statuses(results), a.ledger(), b.ledger()) == ([204, 500, None, None], [], ["1"])
        assert "the books are closed" in results[1]["body"]


@pytest.mark.parametrize("moment", ["insert", "commit"])
def test_a_lost_connection_ends_the_batch(scenario, batch, moment):
    @scenario
    def _(a, b):
        with a.fault("disconnect", moment):
            results = batch(booked(b, 1), booked(a, 2), booked(a, 3), booked(b, 4), reaching=1)
        assert (statuses(results), a.ledger(), b.ledger()) == ([204, 503, None, None], [], ["1"])


def test_a_timeout_keeps_the_earlier_messages(scenario, batch):
    @scenario
    def _(a, b):
        results = batch(booked(b, 1), booked(a, 2), scripted(a, "sleep"), booked(a, 3), booked(b, 4), reaching=2)
        assert statuses(results) == [204, 204, 500, None, None]
        # When this one has timed out too, the first function has woken up.
        batch(scripted(Aggregate(a.system), "sleep"))
        eventually("the transaction has ended", lambda: not a.transactions())
        assert (a.ledger(), records(a), b.ledger()) == (["2"], 1, ["1"])


def test_no_message_starts_after_250_ms(system, batch, account):
    other = Aggregate(system)
    envelopes = booked(account, 1), booked(account, 2), booked(other, 3)
    with ThreadPoolExecutor() as threads, account.fault("block", "insert"):
        results = threads.submit(batch, *envelopes, reaching=0)
        eventually("it is late", lambda: account.transactions("a.xact_start < now() - interval '260 ms'"))
    assert statuses(results.result()) == [204, None, None]
    assert (account.ledger(), records(account), other.ledger()) == (["1"], 1, [])


def test_each_message_has_its_own_cause_and_trace(system, scenario, batch):
    traces = [new_trace(), {}, new_trace()]
    query = """SELECT c.producer_id::text, o.headers - 'outbox-cause' AS headers
               FROM messages.outbox AS o LEFT JOIN messages.outbox_cause AS c ON c.message_id = o.id
               WHERE o.aggregate_id = ANY (%s) ORDER BY o.id"""

    @scenario
    def _(a, b):
        # In one aggregate, what the first function enqueues could arrive before the third message.
        accounts = [a, b, Aggregate(system)]
        envelopes = [scripted(account, "enqueue", trace) for account, trace in zip(accounts, traces, strict=True)]
        assert statuses(batch(*envelopes)) == [204] * 3
        causes = [json.loads(envelope)["id"] for envelope in envelopes]
        assert system.rows(query, [account.id for account in accounts]) == list(zip(causes, traces, strict=True))


def test_the_pools_hook_runs_between_two_messages(pool_hook, scenario, batch):
    @scenario
    def _(a, b):
        assert statuses(batch(scripted(a, "tenant"), booked(b, 1), booked(a, 2))) == [204] * 3
        assert (a.ledger("tenant"), b.ledger("tenant")) == ([None, "acme", None], [None])


def send_backlog(system, backlog):
    """The handler's dispatcher has all of it before it sends any.

    A number is `Booked`, and a word is `Scripted`.
    """
    # The response tells the dispatcher that the service takes batches.
    greeting = Aggregate(system)
    greeting.send("Booked", {"cents": 0})
    greeting.finishes()
    system.run(system.handler_schema, "hold", "--aggregate-type=order", "--reason=backlog", "--by=test")
    try:
        with system.database.transaction():
            for account, values in backlog.items():
                for value in values:
                    if isinstance(value, int):
                        account.send("Booked", {"cents": value})
                    else:
                        account.send("Scripted", {"action": value})
        eventually("it has arrived", lambda: all(len(each.messages()) == len(backlog[each]) for each in backlog))
    finally:
        system.run(system.handler_schema, "unhold", "--aggregate-type=order", "--by=test")


@pytest.mark.both_layouts
def test_a_backlog_ends_as_single_messages_do(system):
    a, b = Aggregate(system), Aggregate(system)
    send_backlog(system, {a: range(40), b: range(40)})
    for account in (a, b):
        account.finishes(40)
        assert account.ledger() == [str(cents) for cents in range(40)]
        assert account.messages("(attempts > 1 OR last_error IS NOT NULL)") == []
        began = account.ledger("began")
        assert began == sorted(set(began))


@pytest.mark.both_layouts
def test_a_tenant_reaches_no_other_message_of_a_backlog(pool_hook, system):
    a, b = Aggregate(system), Aggregate(system)
    send_backlog(system, {a: ["tenant", 1] * 10, b: range(20)})
    for account in (a, b):
        account.finishes(20)
    query = "SELECT value, tenant FROM ledger WHERE aggregate_id IN (%s, %s) AND tenant IS NOT NULL"
    assert system.rows(query, a.id, b.id) == [("for the tenant", "acme")] * 10


@pytest.mark.both_layouts
@pytest.mark.parametrize("action", ["swallow", "rollback"])
def test_a_lost_transaction_in_a_backlog_keeps_the_earlier_messages(system, account, action):
    send_backlog(system, {account: [1, 2, action, 4]})
    message = account.reaches("event_type = 'Scripted' AND (last_error IS NOT NULL OR status = 'done')")
    if message.status == "done":
        # A driver may prevent the loss, by a savepoint or by refusing the statement.
        account.finishes(4)
        assert account.ledger() == ["1", "2", action, "4"]
    else:
        account.finishes(2)
        assert account.ledger() == ["1", "2"]


@pytest.mark.both_layouts
@pytest.mark.parametrize(
    ("action", "state", "reason"),
    [
        ("reject", "status = 'dead' AND attempts = 1 AND last_error !~ 'Recorded'", "closed account"),
        ("raise", "status = 'pending' AND last_error IS NOT NULL", "no account"),
        ("defer", "error_code = 'deferred' AND attempts = 0", "not yet"),
        ("commit", "status = 'dead'", "RefusedButRecorded"),
    ],
    ids=["reject", "raise", "defer", "commit"],
)
def test_a_failure_in_a_backlog_ends_as_it_does_alone(system, scenario, request, action, state, reason):
    @scenario
    def _(a, b):
        request.addfinalizer(a.forget)
        send_backlog(system, {a: [1, 2, action, 4, 5], b: range(5)})
        failed = a.reaches(state)
        a.finishes(2)
        b.finishes(5)

        # Each retry claims the later ones again, which counts an attempt until they are released.
        def while_later_ones_wait():
            messages = a.messages()
            return [each.status for each in messages[3:]] == ["pending"] * 2 and messages

        messages = eventually("the later ones wait", while_later_ones_wait)
        assert messages.pop(2).id == failed.id and reason in failed.last_error
        done, waiting = [(1, None)], [(0, None)]
        assert [(each.attempts, each.last_error) for each in b.messages() + messages] == done * 7 + waiting * 2
        assert (a.ledger(), b.ledger()) == (["1", "2"] + ["commit"] * (action == "commit"), list("01234"))

        # A later message gets a lease only if it shares a request with an earlier one.
        if not a.messages(f"id > {failed.id} AND lease_version > 0"):
            a.forget()
            raise CutShort("no later message was in the failure's batch")

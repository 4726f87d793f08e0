"""What a function enqueues has the function's event as its cause, and continues its trace."""

import pytest
from system import FAILED, Aggregate, new_trace

pytestmark = pytest.mark.both_layouts

FORWARD = "Scripted", {"action": "forward"}


def effect_headers(account):
    """Those of the message that the function has enqueued, once that is applied too."""
    account.finishes(2)
    query = "SELECT headers FROM messages.outbox WHERE aggregate_id = %s ORDER BY id"
    return account.system.rows(query, account.id)[1].headers


def source(system):
    return system.rows("SELECT source FROM messages.outbox_identity")[0].source


def test_an_enqueue_records_its_cause(system, account):
    cause = account.send("Scripted", {"action": "enqueue"})
    account.finishes(2)
    query = """SELECT c.source, c.producer_id::text
               FROM messages.outbox AS o LEFT JOIN messages.outbox_cause AS c ON c.message_id = o.id
               WHERE o.aggregate_id = %s ORDER BY o.id"""
    assert system.rows(query, account.id) == [(None, None), (source(system), cause)]


def test_the_next_function_gets_the_cause(system, account):
    cause = account.send(*FORWARD, {"tenant": "eu"})
    account.finishes(2)
    assert account.ledger() == ["forward", "cause", f"{source(system)} {cause}"]


def test_a_first_event_has_no_cause(account):
    account.send("Scripted", {"action": "cause"})
    account.finishes()
    assert account.ledger() == ["cause", "none"]


def test_each_function_continues_its_own_trace(system):
    traces = {Aggregate(system): new_trace() if place % 3 else {} for place in range(12)}
    with system.database.transaction():
        for account, trace in traces.items():
            account.send(*FORWARD, trace)
    for account, trace in traces.items():
        headers = effect_headers(account)
        assert headers == trace | {"outbox-cause": headers["outbox-cause"]}


@pytest.mark.parametrize(
    ("own", "added"),
    [
        (4, {"outbox-cause", "traceparent", "tracestate"}),
        (5, {"outbox-cause", "traceparent"}),
    ],
)
def test_the_trace_leaves_a_header_for_the_cause(typed, account, own, added):
    headers = {f"h{place}": "x" for place in range(own)}
    account.send(*FORWARD, headers | dict(list(new_trace().items())[: 7 - own]))
    assert effect_headers(account).keys() == headers.keys() | added


def test_a_function_cannot_forward_six_headers(typed, account):
    account.send(*FORWARD, {f"h{place}": "x" for place in range(6)})
    message = account.reaches(f"({FAILED} OR status = 'done')")
    assert (message.status != "done", account.ledger()) == (True, [])

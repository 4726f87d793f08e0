from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context

import pytest
from opentelemetry import context, propagate
from support import PAID, Paid

from ordered_outbox import Outbox, _tracing
from ordered_outbox.testing import assert_enqueued, deliver

outbox = Outbox()
EFFECT = PAID("order-2", Paid(1))


def parent(trace_digit, span_digit="1"):
    return f"00-{trace_digit * 32}-{span_digit * 16}-01"


@pytest.fixture
def handle(inbox, tx):
    """Runs a function as the handler of an event of the trace `a`."""

    def run(function):
        @inbox.on(PAID)
        def handler(event, tx):
            function()

        deliver(inbox, tx, PAID("order-1", Paid(1), headers={"traceparent": parent("a")}))

    return run


def traces(tx):
    return [row[0] for row in tx.execute("SELECT headers ->> 'traceparent' FROM outbox ORDER BY id")]


def test_the_trace_continues_without_opentelemetry(handle, tx, monkeypatch):
    monkeypatch.setattr(_tracing, "_propagator", None)
    handle(lambda: outbox.enqueue(tx, EFFECT))
    assert traces(tx) == [parent("a")]


@pytest.mark.parametrize(("span", "expected"), [(parent("a", "2"), parent("a", "2")), (parent("b"), parent("a"))])
def test_only_a_span_of_the_same_trace_is_the_parent(handle, tx, span, expected):
    def enqueue_in_span():
        token = context.attach(propagate.extract({"traceparent": span}))
        outbox.enqueue(tx, EFFECT)
        context.detach(token)

    handle(enqueue_in_span)
    assert traces(tx) == [expected]


def test_the_callers_traceparent_wins(handle, tx):
    handle(lambda: outbox.enqueue(tx, PAID("order-2", Paid(1), headers={"traceparent": parent("c")})))
    assert traces(tx) == [parent("c")]


def test_the_trace_follows_tx_into_a_thread(handle, tx):
    with ThreadPoolExecutor() as threads:
        handle(lambda: threads.submit(outbox.enqueue, tx, EFFECT).result())
    assert traces(tx) == [parent("a")]


def test_the_trace_ends_with_its_handler(handle, tx):
    contexts = []
    handle(lambda: contexts.append(copy_context()))
    contexts[0].run(outbox.enqueue, tx, EFFECT)
    assert traces(tx) == [None]


def test_neither_trace_nor_cause_is_compared(handle, tx):
    with assert_enqueued(outbox, tx, EFFECT):
        handle(lambda: outbox.enqueue(tx, EFFECT))
    assert tx.execute("SELECT headers ?& '{traceparent,outbox-cause}' FROM outbox").fetchall() == [(True,)]

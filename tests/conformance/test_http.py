"""Requests that a healthy dispatcher would not send."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from system import POOL_SIZE, SECRETS, Aggregate, eventually, signed

OTHER_SECRET = "whsec_" + "A" * 43 + "="
TIMEOUT = 1.5


@pytest.mark.parametrize("secret", SECRETS, ids=["old", "new"])
def test_either_secret_is_accepted(post, account, secret):
    body, headers = account.request("Booked", {"cents": 1}, secret)
    headers["webhook-signature"] = "v1,AAAA " + headers["webhook-signature"]
    assert (post(body, headers)[0], account.ledger()) == (204, ["1"])


def test_a_wrong_signature_is_rejected(post, account):
    body, headers = account.request("Booked", {"cents": 1})
    requests = [
        account.request("Booked", {"cents": 1}, OTHER_SECRET),
        account.request("Booked", {"cents": 1}, None),
        (body.replace('"cents": 1', '"cents": 9'), headers),
        (body, {**headers, "webhook-signature": "v1"}),
        (body, {**headers, "webhook-signature": "v1,*"}),
        (body, {**headers, "webhook-timestamp": "soon"}),
        signed(body, headers, age=timedelta(hours=1)),
    ]
    assert [post(*request)[0] for request in requests] == [401] * len(requests)
    assert account.ledger() == []


def test_the_unsigned_key_in_the_header_is_not_trusted(post, account):
    body, headers = account.request("Booked", {"cents": 1})
    _, other = account.request("Booked", {"cents": 2})
    for key in (headers["idempotency-key"], other["idempotency-key"]):
        post(body, {**headers, "idempotency-key": key})
    assert account.ledger() == ["1"]


def test_a_body_that_is_no_envelope_is_rejected(post, account):
    _, headers = account.request("Booked", {"cents": 1})
    requests = [signed(body, headers) for body in ("{", "[]", "null", '{"type": 1}')]
    requests.append(account.request("Booked", {"cents": 1}, body_format="payload"))
    assert [post(*request)[0] for request in requests] == [400] * len(requests)


@pytest.mark.parametrize("member", [{"data_base64": "*"}, {"data_base64": None}, {}], ids=["text", "null", "none"])
def test_a_malformed_binary_envelope_is_rejected(post, account, member):
    body, headers = account.request("Scanned", {})
    attributes = {name: value for name, value in json.loads(body).items() if name != "data"}
    assert post(*signed(json.dumps(attributes | member), headers))[0] == 400


def test_simultaneous_copies_have_one_effect(post, account):
    request = account.request("Booked", {"cents": 1})
    with ThreadPoolExecutor() as threads:
        statuses = set(threads.map(lambda _: post(*request)[0], range(4)))
    assert 204 in statuses and statuses <= {204, 409}
    assert account.ledger() == ["1"]


def test_a_copy_does_not_wait_long_for_the_first(system, post, account):
    body, headers = account.request("Booked", {"cents": 1})
    with system.connect() as first:
        first.execute("SELECT billing.outbox_apply(%s)", [headers["idempotency-key"]])
        status, response_headers, _ = post(body, headers)
    assert (status, response_headers["Outbox-Failure"], account.ledger()) == (409, None, [])


def test_an_overtaken_request_is_refused(post, account):
    stale = account.request("Booked", {"cents": 1})
    assert post(*account.request("Booked", {"cents": 2}))[0] == 204
    status, _, text = post(*stale)
    assert (status, account.ledger()) == (500, ["2"])
    assert "a later message of its aggregate" in text


def test_a_request_of_another_revision_is_refused(post, account):
    body, headers = account.request("Booked", {"cents": 1})
    key = json.loads(body)["idempotencykey"]
    status, _, text = post(*signed(body.replace(key, f"{key}-r1"), headers))
    assert (status, account.ledger()) == (500, [])
    assert "stale" in text


def test_the_response_follows_the_commit(post, account):
    request = account.request("Booked", {"cents": 1})
    with ThreadPoolExecutor() as threads:
        with account.fault("block", "commit"):
            response = threads.submit(post, *request)
            account.blocked_transaction()
            assert not response.done() or response.result()[0] >= 500
        status = response.result()[0]
    # On a slow machine, the timeout can come first.
    assert account.ledger() == ["1"] if status == 204 else status >= 500


def test_hanging_requests_leave_the_pool_usable(system, post, account):
    others = [Aggregate(system) for _ in range(6)]
    requests = [other.request("Scripted", {"action": "sleep"}) for other in others]
    with ThreadPoolExecutor(len(others)) as threads:
        statuses = set(threads.map(lambda request: post(*request)[0], requests))
    assert statuses <= {500, 503}
    request = account.request("Booked", {"cents": 1})
    eventually("a request succeeds", lambda: post(*request)[0] == 204)
    assert [other.ledger() for other in others] == [[]] * len(others)


def test_a_refused_connection_is_marked(system, post, account):
    def marked_response():
        status, headers, text = post(*account.request("Booked", {"cents": 1}))
        assert status == 503, text
        return headers["Outbox-Failure"] and (headers["Outbox-Failure"], "pool" in text)

    system.database.execute(f"ALTER ROLE {system.role} NOLOGIN")
    try:
        # Each request loses one of the pool's connections, until none is left.
        with account.fault("disconnect", "insert"):
            response = eventually("the pool is empty", marked_response, seconds=90)
    finally:
        system.database.execute(f"ALTER ROLE {system.role} LOGIN")
        eventually("it recovers", lambda: post(*account.request("Booked", {"cents": 2}))[0] == 204, seconds=90)
    assert response == ("no-connection", True)


def test_a_timeout_in_the_function_is_not_marked(post, account):
    with account.fault("block", "insert"):
        status, headers, _ = post(*account.request("Booked", {"cents": 1}))
    assert (status, headers["Outbox-Failure"]) == (500, None)


def response_behind_a_full_pool(system, post):
    """The response to a request that waits for most of its timeout, and then hangs.

    It is `None` if the pool did not fill, or the machine was too slow to be sure of that wait.
    """
    *holders, last = accounts = [Aggregate(system) for _ in range(POOL_SIZE + 1)]
    requests = {account: account.request("Booked", {"cents": 1}) for account in accounts}
    with ThreadPoolExecutor(POOL_SIZE) as threads, contextlib.ExitStack() as faults:
        for account in accounts:
            faults.enter_context(account.fault("block", "insert"))
        start = time.monotonic()
        held = [threads.submit(post, *requests[holder]) for holder in holders]
        # With this head start, the holders time out first, and the last request gets a connection.
        is_old = "a.xact_start < now() - interval '200 ms'"
        eventually(
            "the pool is full",
            lambda: all(holder.transactions(is_old) for holder in holders) or any(each.done() for each in held),
        )
        # A holder can fail at once: postgres.js 3 repeats the error of a killed connection after it has reconnected.
        is_full = not any(each.done() for each in held)
        response = post(*requests[last])
        # The holders kept the pool for one timeout, and the last request began one timeout ago.
        waited_at_least = 2 * TIMEOUT - (time.monotonic() - start)
    eventually("the pool is free", lambda: not any(account.transactions() for account in accounts))
    return response if is_full and waited_at_least > TIMEOUT / 2 else None


def test_a_timeout_that_was_spent_waiting_for_the_pool_is_marked(system, post):
    status, headers, text = eventually("a request waits", lambda: response_behind_a_full_pool(system, post), seconds=60)
    assert (status, headers["Outbox-Failure"], "pool" in text) == (503, "no-connection", True), text

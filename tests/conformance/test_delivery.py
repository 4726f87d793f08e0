"""From the outbox to the ledger, through the real dispatchers."""

from datetime import timedelta

import pytest
from system import FAILED, Aggregate, eventually

pytestmark = pytest.mark.both_layouts


def test_events_are_applied_in_order(system):
    accounts = [Aggregate(system) for _ in range(3)]
    for cents in range(10):
        for account in accounts:
            account.send("Booked", {"cents": cents})
    for account in accounts:
        account.finishes(10)
        assert account.ledger() == [str(cents) for cents in range(10)]


@pytest.mark.parametrize("place", [0, 1], ids=["stale", "latest"])
def test_a_duplicate_has_no_effect(system, account, place):
    for cents in (1, 2):
        account.send("Booked", {"cents": cents})
    account.finishes(2)
    reopen = f"UPDATE {account.table} SET status = 'pending', done_at = NULL WHERE id = %s"
    system.database.execute(reopen, [account.messages()[place].id])
    account.finishes(2)
    assert account.ledger() == ["1", "2"]


@pytest.mark.parametrize("cents", [2**53 + 1, 2**63 - 1, -(2**63)])
def test_ids_and_amounts_keep_their_digits(account, cents):
    event_id = account.send("Booked", {"cents": cents})
    account.finishes()
    assert int(event_id) > 2**53
    assert (account.ledger("event_id"), account.ledger()) == ([event_id], [str(cents)])


def test_a_text_body_arrives_unchanged(account):
    texts = ['<a b="ü"/>\r\n😀 \\n', '{"b":1,  "a":2.50,"data":1e3}', '"quoted"', "9007199254740993", "null"]
    texts += ['{"id": 1}\n', " \t[1]\r\n"]
    for text in texts:
        account.send("Noted", text)
    account.finishes(len(texts))
    assert account.ledger() == texts


def test_the_largest_message_arrives(account):
    text = '"é\n' * 261_980
    account.send("Noted", text)
    account.finishes()
    assert account.ledger("value = repeat(E'\"é\\n', 261980)") == [True]


def test_an_exception_rolls_back_and_is_named(account):
    account.send("Scripted", {"action": "raise"})
    message = account.reaches(FAILED)
    assert "Boom" in message.last_error and "no account" in message.last_error
    assert (message.status != "dead", account.ledger()) == (True, [])


def test_a_permanent_failure_is_a_gate(account):
    account.send("Scripted", {"action": "reject"})
    error = account.reaches("status = 'dead'").last_error
    assert "closed account" in error and "Recorded" not in error
    assert account.ledger() == []


def test_a_deferral_waits_as_long_as_asked(account):
    account.send("Scripted", {"action": "defer"})
    message = account.reaches("error_code = 'deferred'")
    # It asks for 30 s, and jitter adds up to a fifth.
    assert "not yet" in message.last_error and timedelta(seconds=20) < message.wait <= timedelta(seconds=36)
    assert (message.attempts, account.ledger()) == (0, [])


@pytest.mark.parametrize("payload", [{"cents": "s3cret"}, {"cents": 1.5}, {"cents": None}, {}, ["s3cret"], "s3cret"])
def test_an_invalid_payload_is_reported_without_its_values(account, payload):
    account.send("Booked", payload)
    message = account.reaches(FAILED)
    assert "s3cret" not in message.last_error
    assert (message.error_code, account.ledger()) == ("handler_failed", [])


def test_a_type_without_a_function_is_retried(account):
    account.send("Refunded", {})
    assert "Refunded" in account.reaches("lease_version > 1 AND status = 'pending'").last_error


def test_a_function_gets_only_its_aggregate_type(typed, account):
    account.type = "invoice"
    account.send("Noted", "ignored for every other aggregate type")
    account.send("Booked", {"cents": 1})
    error = account.reaches(f"event_type = 'Booked' AND {FAILED}").last_error
    assert "Booked" in error and "invoice" in error
    assert account.ledger() == []


def test_an_ignored_type_lets_the_next_event_pass(account):
    account.send("Ignored", {})
    account.send("Booked", {"cents": 1})
    account.finishes(2)
    assert account.ledger() == ["1"]


@pytest.mark.parametrize("action", ["swallow", "rollback"])
def test_a_lost_transaction_is_no_success(account, action):
    account.send("Scripted", {"action": action})
    message = account.reaches(f"({FAILED} OR status = 'done')")
    if message.status == "done":
        # A driver may prevent the loss, by a savepoint or by refusing the statement.
        assert account.ledger() == [action]
    else:
        assert "NotApplied" not in message.last_error and account.ledger() == []


def test_an_early_commit_is_a_gate(account):
    account.send("Scripted", {"action": "commit"})
    message = account.reaches("status IN ('dead', 'done')")
    assert message.status == "dead" and "RefusedButRecorded" in message.last_error


def test_a_function_can_switch_to_a_role_without_privileges(system, account):
    query = "SELECT has_schema_privilege(%s, %s, 'USAGE')"
    assert system.rows(query, system.restricted_role, system.handler_schema) == [(False,)]
    account.send("Scripted", {"action": "role"})
    account.send("Booked", {"cents": 1})
    account.finishes(2)
    assert account.ledger() == ["role", "restricted", "1"]
    assert account.ledger("booked_by") == [system.role, system.restricted_role, system.role]


def test_a_function_enqueues_in_its_transaction(system, account):
    account.send("Scripted", {"action": "enqueue"})
    account.finishes(2)
    query = "SELECT created_at FROM messages.outbox WHERE event_type = 'Booked' AND aggregate_id = %s"
    assert [row.created_at for row in system.rows(query, account.id)] == account.ledger("began")[:1]
    assert account.ledger() == ["enqueue", "1"]


def test_an_ignored_enqueue_failure_is_no_success(typed, account):
    account.send("Scripted", {"action": "lose"})
    message = account.reaches(f"({FAILED} OR status = 'done')")
    assert (message.status != "done", account.ledger()) == (True, [])


def test_a_failed_commit_is_reported_and_retried(account):
    with account.fault("fail", "commit"):
        account.send("Booked", {"cents": 1})
        assert "the books are closed" in account.reaches(FAILED).last_error
    account.finishes()
    assert account.ledger() == ["1"]


@pytest.mark.parametrize("moment", ["insert", "commit"])
def test_a_lost_connection_is_an_outage(account, moment):
    with account.fault("disconnect", moment):
        account.send("Booked", {"cents": 1})
        error = account.reaches(FAILED).last_error
    assert "HTTP 503" in error or "the database is unavailable" in error
    account.finishes()
    assert account.ledger() == ["1"]


def test_a_hanging_statement_gives_up_its_transaction(account):
    with account.fault("block", "insert"):
        account.send("Booked", {"cents": 1})
        first = account.blocked_transaction()
        eventually("it ends", lambda: first not in account.transactions())
    account.finishes()
    assert account.ledger() == ["1"]


def test_a_hanging_function_has_no_late_effect(account):
    account.send("Scripted", {"action": "sleep"})
    # By then, the first call has woken up.
    account.reaches("lease_version > 2 AND status = 'pending'")
    assert account.ledger() == []


def test_a_killed_process_applies_nothing_twice(system, account):
    with account.fault("block", "insert"):
        for cents in (1, 2):
            account.send("Booked", {"cents": cents})
        account.blocked_transaction()
        system.kill_service()
    system.start_service("restarted")
    account.finishes(2)
    assert account.ledger() == ["1", "2"]

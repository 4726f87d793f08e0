"""Binary bodies and Kafka tombstones, through the real dispatchers."""

import base64

import pytest
from system import Aggregate

TOMBSTONE = {"kafka-tombstone": "true"}


def send_bytes(account: Aggregate, event_type: str, data: bytes, content_type: str = "application/x-scan") -> None:
    account.send(event_type, base64.b64encode(data).decode() or "\n", {"outbox-binary": content_type})


def gate_reason(account: Aggregate) -> str:
    message = account.reaches("(last_error IS NOT NULL OR status = 'done')")
    assert ("InvalidPayload" in (message.last_error or ""), account.ledger()) == (True, [])
    return message.last_error


def test_bytes_arrive_unchanged(account):
    # The Base64 of the last two is valid JSON.
    bodies = [bytes(range(256)), b"", b"\n", b"\0\0", base64.b64decode("1234"), base64.b64decode("null")]
    for data in bodies:
        send_bytes(account, "Scanned", data)
    account.finishes(len(bodies))
    assert account.ledger() == [data.hex() for data in bodies]


def test_the_largest_bytes_arrive(account):
    send_bytes(account, "Scanned", b"\xfb\xff\0" * 261_980)
    account.finishes()
    assert account.ledger("value = repeat('fbff00', 261980)") == [True]


def test_case_and_parameters_are_not_compared(typed, account):
    send_bytes(account, "Scanned", b"\1", "Application/X-Scan; version=2")
    account.finishes()
    assert account.ledger() == ["01"]


def test_another_content_type_is_a_gate(typed, account):
    send_bytes(account, "Scanned", b"\1", "application/x-scan2")
    assert "application/x-scan" in gate_reason(account)


@pytest.mark.parametrize("payload", ["AAAA", {"cents": 1}, None], ids=["text", "json", "null"])
def test_a_function_for_bytes_gets_nothing_else(typed, account, payload):
    account.send("Scanned", payload)
    assert "not binary" in gate_reason(account)


@pytest.mark.parametrize("event_type", ["Booked", "Noted"])
def test_no_other_function_gets_bytes(typed, account, event_type):
    send_bytes(account, event_type, b'{"cents": 1}', "application/json")
    assert "binary" in gate_reason(account)


def test_an_ignored_type_may_be_binary(account):
    send_bytes(account, "Ignored", b"\1")
    assert account.reaches("status IN ('dead', 'done')").status == "done"


def test_a_function_can_accept_a_tombstone(typed, account):
    account.send("Scanned", None, TOMBSTONE)
    account.finishes()
    assert account.ledger() == ["tombstone"]


@pytest.mark.parametrize("event_type", ["Booked", "Noted"])
def test_an_unexpected_tombstone_is_a_gate(typed, account, event_type):
    account.send(event_type, None, TOMBSTONE)
    assert "tombstone" in gate_reason(account)


def test_the_header_alone_makes_no_tombstone(typed, account):
    account.send("Booked", {"cents": 1}, TOMBSTONE)
    account.finishes()
    assert account.ledger() == ["1"]

from uuid import UUID

import pytest
from support import PAID, SCANNED, Paid

from ordered_outbox import EventType, InvalidMessageError, Outbox, PermanentError
from ordered_outbox.testing import assert_enqueued, deliver

outbox = Outbox()


def define(**options):
    return EventType("Scanned", aggregate_type="order", **options)


def reject(value):
    raise ValueError(value)


TAGGED = define(payload=UUID, content_type="image/png", encode=lambda tag: tag.bytes, decode=lambda b: UUID(bytes=b))


@pytest.fixture
def received(inbox, tx):
    """The payloads that a function for the event type gets."""

    def receive(event_type, *messages):
        payloads = []
        inbox.on(event_type)(lambda event, tx: payloads.append(event.payload))
        for message in messages:
            deliver(inbox, tx, message, rollback_check=False)
        return payloads

    return receive


@pytest.mark.parametrize("data", [b"", bytes(range(256))], ids=["empty", "all"])
def test_deliver_passes_the_bytes(received, data):
    assert received(SCANNED, SCANNED("order-1", data)) == [data]


def test_bytes_of_json_stay_bytes(received):
    event_type = define(payload=bytes, content_type="application/json")
    assert received(event_type, event_type("order-1", b" {} ")) == [b" {} "]


def test_assert_enqueued_compares_the_bytes(tx):
    with assert_enqueued(outbox, tx, SCANNED("order-1", b"\xff")):
        outbox.enqueue(tx, SCANNED("order-1", b"\xff"))
    with pytest.raises(AssertionError), assert_enqueued(outbox, tx, SCANNED("order-1", b"\xff")):
        outbox.enqueue(tx, SCANNED("order-1", b"\xfe"))


def test_encode_and_decode_convert_the_payload(received):
    assert received(TAGGED, TAGGED("order-1", UUID(int=7))) == [UUID(int=7)]


def test_a_decoding_error_is_invalid_without_values(received):
    with pytest.raises(PermanentError, match=r"^invalid Scanned: decode raised ValueError$"):
        received(define(payload=bytes, content_type="image/png", decode=reject), SCANNED("order-1", b"s3cret"))


@pytest.mark.parametrize(
    ("options", "payload", "problem"),
    [
        ({}, "AA==", "must be a bytes$"),
        ({}, None, "must be a bytes$"),
        ({"encode": reject}, b"s3cret", "encode raised ValueError$"),
        ({"encode": bytes.hex}, b"s3cret", "must return bytes, not str$"),
        ({"decode": reject}, b"s3cret", "decode raised ValueError$"),
    ],
)
def test_an_unwritable_payload_is_invalid(options, payload, problem):
    with pytest.raises(InvalidMessageError, match=problem):
        define(payload=bytes, content_type="image/png", **options)("order-1", payload)


@pytest.mark.parametrize(
    "options",
    [
        {"payload": bytes},
        {"payload": bytes, "content_type": "png"},
        {"payload": str, "content_type": "text/xml"},
        {"payload": Paid, "encode": bytes, "decode": Paid},
    ],
)
def test_an_incomplete_definition_is_refused(options):
    with pytest.raises((TypeError, ValueError), match="content_type"):
        define(**options)


def test_a_json_event_can_accept_a_tombstone(received):
    event_type = PAID.or_tombstone()
    assert received(event_type, event_type("order-1", Paid(1)), event_type("order-1", None)) == [Paid(1), None]


def test_a_tombstone_is_not_zero_bytes(received):
    with pytest.raises(PermanentError, match="or_tombstone"):
        received(SCANNED, SCANNED.or_tombstone()("order-1", None))


def test_a_tombstone_cannot_be_enqueued(tx):
    with pytest.raises(InvalidMessageError, match="tombstone"):
        outbox.enqueue(tx, SCANNED.or_tombstone()("order-1", None))

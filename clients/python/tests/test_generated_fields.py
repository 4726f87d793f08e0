"""A dataclass's fields with `init=False`."""

from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID, uuid4

import pytest
from pydantic.dataclasses import dataclass as pydantic_dataclass
from support import Paid, decode

from ordered_outbox import EventType, InvalidMessageError, InvalidPayloadError
from ordered_outbox.testing import deliver


@dataclass(frozen=True, slots=True)
class Stamped:
    id: UUID = field(init=False, default_factory=uuid4)
    at: datetime = field(init=False, default_factory=lambda: datetime.now(UTC), compare=False)


@dataclass(frozen=True)
class Charge(Stamped):
    cents: int


@dataclass(frozen=True)
class Refund(Stamped):
    cents: int
    reason: str


@dataclass
class Assigned:
    id: "UUID" = field(init=False)  # noqa: UP037 (users' classes can have quoted annotations)
    key: str = field(init=False, default="")
    stamp: Stamped | None = field(init=False, default=None)

    def __post_init__(self):
        self.id = uuid4()
        self.key = f"charge-{self.id}"
        self.stamp = Stamped()


@dataclass
class Handwritten:
    cents: int
    id: UUID = field(init=False)

    def __init__(self, euros):
        self.cents = euros * 100
        self.id = uuid4()


@pydantic_dataclass
class Validated:
    id: UUID = field(init=False, default_factory=uuid4)


@dataclass
class Statement:
    lines: list[Charge | Refund]
    earlier: Statement | None = None
    id: UUID = field(init=False, default_factory=uuid4)


STATEMENT = Statement([Charge(1), Refund(1, "damaged")], Statement([]))


@pytest.mark.parametrize("payload", [Stamped(), Charge(1), Assigned(), Handwritten(1), Validated(), STATEMENT])
def test_every_attempt_gets_the_stored_values(inbox, tx, payload):
    received = []
    event_type = EventType("T", aggregate_type="t", payload=type(payload))
    inbox.on(event_type)(lambda event, tx: received.append(event.payload))
    deliver(inbox, tx, event_type("t-1", payload))
    assert repr(received) == repr([payload, payload])


def box_of(hint, **options):
    return make_dataclass("Box", [("value", hint, field(init=False, **options))])


@pytest.mark.parametrize(
    ("hint", "factory", "written", "expected"),
    [
        (date, date.today, '"2020-01-02"', date(2020, 1, 2)),
        (Decimal, Decimal, "19.90", Decimal("19.90")),
        (list[Any], list, "[19.90]", [Decimal("19.90")]),
    ],
)
def test_a_stored_value_is_read_as_in_any_field(hint, factory, written, expected):
    assert repr(decode(box_of(hint, default_factory=factory), f'{{"value": {written}}}').value) == repr(expected)


@pytest.mark.parametrize("body", ["{}", '{"id": null}', '{"id": 7}'])
def test_a_missing_or_unreadable_value_is_generated(body):
    assert isinstance(decode(Stamped, body).id, UUID)


def test_a_field_of_an_unsupported_type_is_not_read():
    assert vars(decode(box_of(Exception), '{"value": 1}')) == {}


def test_a_constant_stays():
    assert decode(box_of(str, default="charge"), '{"value": "refund"}').value == "charge"


def test_an_equal_value_keeps_its_type():
    box = box_of(Any, default_factory=lambda: date(2020, 1, 2))
    assert decode(box, '{"value": "2020-01-02"}').value == date(2020, 1, 2)


def test_a_generated_subclass_is_a_conversion():
    box = box_of(Stamped, default_factory=lambda: Charge(1))
    with pytest.raises(InvalidMessageError, match=r"payload\.value would reach .* exact=False"):
        EventType("T", aggregate_type="t", payload=box)("t-1", box())


@pytest.mark.parametrize(("first", "second"), [(Paid, Handwritten), (Handwritten, Paid)])
def test_a_union_still_reads_the_first_of_equal_members(first, second):
    box = make_dataclass("Box", [("value", first | second)])
    assert type(decode(box, '{"value": {"cents": 1}}').value) is first


def test_an_error_names_its_field():
    with pytest.raises(InvalidPayloadError, match=r"payload\.earlier\.lines: missing"):
        decode(Statement, '{"lines": [], "earlier": {}}')

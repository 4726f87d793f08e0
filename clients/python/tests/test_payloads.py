import cProfile
import re
from dataclasses import InitVar, astuple, dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Literal, NewType
from unittest.mock import ANY
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from pydantic import (
    AfterValidator,
    AliasChoices,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    SecretStr,
    create_model,
    model_validator,
    with_config,
)
from pydantic.dataclasses import dataclass as pydantic_dataclass
from support import PAID, Paid, decode

from ordered_outbox import EventType, InvalidMessageError, Outbox, PermanentError
from ordered_outbox.testing import assert_enqueued, deliver

AMOUNT = Decimal("12345678901234567890.10")


class Currency(Enum):
    EUR = "eur"


class Rate(Enum):
    NONE = Decimal(0)
    FULL = Decimal("0.19")
    TINY = 1e-7


@dataclass
class Part:
    name: str
    parts: list[Part] = field(default_factory=list)

    def __post_init__(self):
        if self.name == "s3cret":
            raise ValueError(self.name)


@dataclass
class Charge:
    cents: int


@dataclass
class Refund:
    cents: int
    reason: str = "none"


@dataclass
class Fee(Charge):
    pass


@dataclass
class Penalty(Charge):
    days: int = 3


class UserOut(BaseModel):
    name: str


class UserInDb(UserOut):
    password: SecretStr


class Admin(UserOut):
    pass


class Detail(BaseModel):
    pass


class Damage(Detail):
    cents: int


class OneWay(BaseModel):
    cents: int = Field(0, serialization_alias="amount")


class TwoWay(BaseModel):
    euros: Annotated[float, PlainSerializer(round)] = Field(
        serialization_alias="amount", validation_alias=AliasChoices("euros", "amount")
    )


class Renamed(BaseModel):
    euros: Annotated[float, PlainSerializer(round)] = Field(serialization_alias="amount")

    @model_validator(mode="before")
    @classmethod
    def rename(cls, members: dict[str, float]) -> dict[str, float]:
        return {"euros": members.get("amount", members.get("euros"))}


@dataclass
class Stamped:
    id: UUID = field(init=False, default_factory=uuid4)


@dataclass
class ScaledByInit:
    amount: int

    def __init__(self, amount):
        self.amount = round(amount * 100)


@dataclass
class ScaledAfterInit:
    amount: int

    def __post_init__(self):
        self.amount = round(self.amount * 100)


def message_of(payload, **options):
    return EventType("T", aggregate_type="t", payload=type(payload), **options)("t-1", payload)


def dataclass_of(hint):
    return make_dataclass("Box", [("value", hint)])


def model_of(hint):
    return create_model("Box", value=(hint, ...))


def received(inbox, tx, payload):
    payloads = []
    event_type = EventType("T", aggregate_type="t", payload=type(payload))
    inbox.on(event_type)(lambda event, tx: payloads.append(event.payload))
    deliver(inbox, tx, event_type("t-1", payload))
    return payloads[0]


@pytest.mark.parametrize("box", [dataclass_of, model_of])
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (int, 2**70),
        (Decimal, AMOUNT),
        (list[float], [0.1, 1e22, 1e23, 1e-7, 2.0]),
        (bool, True),
        (NewType("Name", str), 'ü"\n😀'),
        (UUID, UUID(int=7)),
        (date, date(2026, 1, 2)),
        (datetime, datetime(2026, 1, 2, 3, 4, 5, 6, tzinfo=UTC)),
        (Currency, Currency.EUR),
        (Literal["a", 1], 1),
        (tuple[int | None, ...], (1, None)),
        (dict[str, Any], {"a": [1, "b"]}),
        (Part, Part("a", [Part("b")])),
        (Charge | Refund, Refund(500, "damaged")),
        (Charge | Refund | None, Charge(500)),
    ],
)
def test_a_value_survives_the_database(inbox, tx, box, hint, value):
    result = received(inbox, tx, box(hint)(value=value)).value
    assert (result, type(result)) == (value, type(value))


@pytest.mark.parametrize("rate", Rate)
def test_an_enum_of_fractions_survives(inbox, tx, rate):
    assert received(inbox, tx, dataclass_of(Rate)(rate)).value is rate


@pytest.mark.parametrize("box", [dataclass_of, model_of])
@pytest.mark.parametrize("written", [str(AMOUNT), f'"{AMOUNT}"', "19.90", "0.1", "7"])
def test_a_decimal_keeps_its_digits(box, written):
    assert str(decode(box(Decimal), f'{{"value": {written}}}').value) == written.strip('"')


@pytest.mark.parametrize("box", [dataclass_of, model_of])
@pytest.mark.parametrize("number", [float("nan"), float("inf")])
def test_nan_cannot_be_enqueued(box, number):
    payload = box(list[float | None])(value=[number])
    with pytest.raises(InvalidMessageError, match="NaN"):
        EventType("T", aggregate_type="t", payload=type(payload))("t-1", payload)


@pytest.mark.parametrize(
    ("hint", "written", "problem"),
    [
        (int, "true", "value must be an integer"),
        (int, '"1"', "value must be an integer"),
        (float, "9007199254740993", "losing digits"),
        (float, "1e999", "losing digits"),
        (float, "NaN", "must be a number"),
        (Decimal, '"NaN"', "must be a decimal"),
        (UUID, '"s3cret"', "must be a UUID"),
        (Currency, '"s3cret"', "must be one of ['eur']"),
        (Literal[1], "true", "must be one of [1]"),
        (list[int], '"s3cret"', "payload.value: list_type"),
        (dict[str, list[int]], '{"s3cret": [1, null]}', "payload.value.*[1] must be an integer"),
        (Part, "{}", "payload.value.name: missing"),
        (Part, '{"name": "s3cret"}', "payload.value: value_error"),
        pytest.param(Any, "[" * 20_000 + "]" * 20_000, "nest", id="deep"),
        pytest.param(int, "9" * 5000, "digits", id="long"),
    ],
)
def test_a_wrong_value_is_located_not_quoted(hint, written, problem):
    with pytest.raises(PermanentError) as raised:
        decode(dataclass_of(hint), f'{{"value": {written}}}')
    assert problem in str(raised.value)
    assert "s3cret" not in str(raised.value)


def test_a_pydantic_error_has_no_values():
    with pytest.raises(PermanentError, match=r"^invalid T: payload.value.\*: int_parsing$"):
        decode(model_of(dict[str, int]), '{"value": {"s3cret": "s3cret"}}')


def test_a_strict_model_with_aliases_survives(inbox, tx):
    class Price(BaseModel):
        model_config = ConfigDict(strict=True)
        due_on: date = Field(alias="dueOn")
        rate: float

    price = Price(dueOn=date(2026, 1, 2), rate=1e-7)
    assert received(inbox, tx, price) == price


def test_unknown_members_are_ignored():
    assert decode(Paid, '{"cents": 1, "added": 2}') == Paid(1)


@pytest.mark.parametrize("payload", [Paid("1"), Paid(b"1"), Paid({1: 2}), {"cents": 1}])
def test_a_wrong_payload_cannot_be_enqueued(payload):
    with pytest.raises(InvalidMessageError, match="invalid Paid"):
        PAID("order-1", payload)


@pytest.mark.parametrize("payload_type", [dict, Paid(1), dataclass_of(Exception), dataclass_of("Undefined")])
def test_an_unsupported_type_fails_at_definition(payload_type):
    with pytest.raises(TypeError, match=r"Pydantic model|unsupported"):
        EventType("T", aggregate_type="t", payload=payload_type)


@pytest.mark.parametrize("box", [dataclass_of, lambda hint: pydantic_dataclass(dataclass_of(hint))])
@pytest.mark.parametrize("written", ["19.99", "19.90", "0.1", str(AMOUNT)])
def test_an_untyped_fraction_in_a_dataclass_is_a_decimal(box, written):
    value = decode(dataclass_of(box(dict[str, Any])), f'{{"value": {{"value": {{"a": [{written}]}}}}}}').value.value
    assert repr(value) == repr({"a": [Decimal(written)]})


def test_a_constructor_gets_an_untyped_fraction_as_a_decimal():
    @dataclass
    class Price:
        amount: Any

        def __post_init__(self):
            self.cents = int(self.amount * 100)

    assert decode(Price, '{"amount": 19.99}').cents == 1999


@dataclass
class Payment:
    cents: int

    def __init__(self, cents: int) -> None:
        if cents < 0:
            raise ValueError(cents)
        self.cents = cents


@pytest.mark.parametrize(("hint", "written"), [(Payment, '{"cents": -1}'), (list[Payment] | None, '[{"cents": -1}]')])
def test_a_handwritten_init_can_reject_a_payload(hint, written):
    with pytest.raises(PermanentError, match="value_error"):
        decode(dataclass_of(hint), f'{{"value": {written}}}')


def test_an_init_with_other_parameters_is_not_called():
    @dataclass
    class Price:
        cents: int

        def __init__(self, euros: int) -> None:
            self.cents = euros * 100

    assert decode(Price, '{"cents": 200}') == Price(2)


def test_a_fields_setter_runs_once():
    assigned = []

    @dataclass
    class Price:
        cents: int

    Price.cents = property(lambda price: assigned[-1], lambda price, cents: assigned.append(cents))
    decode(Price, '{"cents": 1}')
    assert assigned == [1]


def test_every_kind_of_field_is_initialized():
    @dataclass(frozen=True, slots=True)
    class Price:
        euros: int
        rate: InitVar[int] = 100
        cents: int = field(init=False, default=0)
        tags: list[str] = field(default_factory=list, kw_only=True)

        def __post_init__(self, rate):
            object.__setattr__(self, "cents", self.euros * rate)

    assert astuple(decode(Price, '{"euros": 2, "rate": 10, "cents": 1}')) == (2, 20, [])


def test_a_validator_can_build_a_dataclass():
    assert decode(
        dataclass_of(Annotated[Payment, BeforeValidator(lambda cents: Payment(cents))]), '{"value": 1}'
    ).value == Payment(1)


def test_a_dataclass_keeps_its_pydantic_settings():
    closed = with_config(ConfigDict(extra="forbid"))(dataclass_of(int))
    with pytest.raises(PermanentError, match="unexpected_keyword_argument"):
        decode(closed, '{"value": 1, "added": 2}')


def test_a_model_of_any_gets_a_float_if_that_fits():
    value = decode(model_of(dict[str, Any]), f'{{"value": {{"a": [0.1, 19.90, 0.0000001, {AMOUNT}]}}}}').value
    assert [(number, type(number)) for number in value["a"]] == [
        (0.1, float),
        (19.9, float),
        (1e-7, float),
        (AMOUNT, Decimal),
    ]


@pytest.mark.parametrize("exact", [True, False])
@pytest.mark.parametrize(
    ("box", "hint", "value", "problem"),
    [
        (dataclass_of, list[Charge] | list[Refund], [Refund(1999)], "value[0].reason would reach no handler"),
        (dataclass_of, dict[str, Charge], {"1999": Penalty(1)}, "value.*.days would reach no handler"),
        (dataclass_of, Charge, {"cents": 1, "1999": 1}, "value.* would reach no handler"),
        (model_of, OneWay, OneWay(cents=1999), "value.cents would reach no handler"),
        (model_of, dict[int, OneWay], {1999: OneWay(cents=1)}, "value.*.cents would reach no handler"),
        (model_of, SecretStr, "1999", "value would reach the handler as asterisks"),
        (model_of, set[SecretStr], {"1999"}, "value[0] would reach the handler as asterisks"),
        (model_of, dict[str, Any], {"card": SecretStr("1999")}, "value.* would reach the handler as asterisks"),
        (model_of, Detail, Damage(cents=1999), "value would reach the handler without any of its fields"),
    ],
)
def test_an_unasked_loss_is_refused(box, hint, value, problem, exact):
    with pytest.raises(InvalidMessageError, match=re.escape(f"payload.{problem}")) as raised:
        message_of(box(hint)(value=value), exact=exact)
    assert "1999" not in str(raised.value)


def test_a_conversion_hides_no_loss():
    box = create_model("Box", price=(ROUNDED, ...), fee=(OneWay, ...))
    with pytest.raises(InvalidMessageError, match=r"payload\.fee\.cents would reach no handler"):
        message_of(box(price=Decimal("1.5"), fee=OneWay(cents=1)))


def test_an_unread_member_that_equals_its_default_is_accepted():
    box = create_model("Box", price=(ROUNDED, ...), fee=(OneWay, ...))
    assert message_of(box(price=Decimal("1.5"), fee=OneWay()), exact=False)._json == '{"price":2,"fee":{"amount":0}}'


MOMENT = datetime(2026, 1, 2, 3, 4, 5, 678901, tzinfo=UTC)
ROUNDED = Annotated[Decimal, PlainSerializer(round)]
SECONDS = Annotated[datetime, PlainSerializer(lambda time: int(time.timestamp()))]
MILLISECONDS = Annotated[datetime, PlainSerializer(lambda time: time.isoformat(timespec="milliseconds"))]
CARD = Annotated[str, PlainSerializer(lambda number: "*" * 12 + number[-4:])]
SECRET_CARD = Annotated[SecretStr, PlainSerializer(lambda number: number.get_secret_value()[-4:])]

# Each has a payload, and the value that a handler gets.
CONVERSIONS = {
    "seconds": (model_of(SECONDS)(value=MOMENT), MOMENT.replace(microsecond=0)),
    "milliseconds": (model_of(MILLISECONDS)(value=MOMENT), MOMENT.replace(microsecond=678000)),
    "masked card": (model_of(CARD)(value="4242424242421999"), "************1999"),
    "shortened secret": (model_of(SECRET_CARD)(value="4242424242421999"), SecretStr("1999")),
    "subclass": (dataclass_of(Charge)(Fee(1999)), Charge(1999)),
    "subclass in a union": (model_of(Charge | Fee)(value=Fee(1999)), Charge(1999)),
    "submodel": (model_of(UserOut)(value=Admin(name="ann")), UserOut(name="ann")),
    "narrower model": (model_of(UserOut)(value=UserInDb(name="ann", password="1999")), UserOut(name="ann")),
    "hexadecimal UUID": (dataclass_of(UUID)(UUID(int=1999).hex), UUID(int=1999)),
    "text as a number": (dataclass_of(Decimal | str)("001999"), Decimal(1999)),
    "rounding": (model_of(ROUNDED)(value=Decimal("1999.5")), Decimal(2000)),
    "validator": (model_of(Annotated[int, AfterValidator(lambda cents: cents + 1)])(value=1999), 2001),
    "alias choices": (model_of(TwoWay)(value=TwoWay(euros=1.9)), TwoWay(euros=2)),
    "renaming validator": (model_of(Renamed)(value=Renamed(euros=1.9)), Renamed(euros=2)),
    "generated field in a model": (model_of(Stamped)(value=Stamped()), ANY),
    "__init__": (dataclass_of(ScaledByInit)(ScaledByInit(19.99)), ScaledByInit(1999)),
    "__post_init__": (dataclass_of(ScaledAfterInit)(ScaledAfterInit(19.99)), ScaledAfterInit(1999)),
}


@pytest.mark.parametrize(("payload", "expected"), CONVERSIONS.values(), ids=CONVERSIONS)
def test_a_deliberate_conversion_is_enqueued(tx, payload, expected):
    Outbox().enqueue(tx, message_of(payload, exact=False))
    [(body,)] = tx.execute("SELECT payload::text FROM outbox")
    assert decode(type(payload), body).value == expected


@pytest.mark.parametrize("name", CONVERSIONS)
def test_an_undeclared_conversion_is_refused(name):
    with pytest.raises(InvalidMessageError, match=r"payload\.value\S* would reach .* exact=False") as raised:
        message_of(CONVERSIONS[name][0])
    assert "1999" not in str(raised.value)


def test_an_inexact_type_passes_the_test_helpers(inbox, tx):
    message = message_of(model_of(ROUNDED)(value=Decimal("1.9")), exact=False)
    inbox.on(message.type)(lambda event, tx: Outbox().enqueue(tx, message) and None)
    with assert_enqueued(Outbox(), tx, message):
        deliver(inbox, tx, message)


@pytest.mark.parametrize(
    ("hint", "item"), [(list[TwoWay], lambda euros: TwoWay(euros=euros)), (frozenset[ROUNDED], Decimal)]
)
def test_the_check_takes_linear_time(hint, item):
    def calls_for(size):
        payload = model_of(hint)(value=[item(f"{number}.1") for number in range(size)])
        event_type = EventType("T", aggregate_type="t", payload=type(payload), exact=False)
        with cProfile.Profile() as profile:
            event_type("t-1", payload)
        return sum(entry.callcount for entry in profile.getstats())

    assert calls_for(1000) < 11 * calls_for(100)


@pytest.mark.parametrize("box", [dataclass_of, model_of])
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (list[int], (1, 2)),
        (Decimal, 0.1),
        (Decimal, "1.10"),
        (Currency, "eur"),
        (Refund, {"cents": 1}),
        (datetime, datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))),
        (dict[str, Any], {"a": [Decimal("0.10"), UUID(int=7), Currency.EUR, Charge(1), datetime.now(UTC)]}),
    ],
)
def test_a_value_with_the_same_meaning_is_accepted(box, hint, value):
    assert message_of(box(hint)(value=value))._json.startswith('{"value":')


def test_a_models_other_types_are_accepted():
    class Job(BaseModel):
        tags: set[str]
        wait: timedelta
        data: dict[str, Any]
        cache: int = Field(0, exclude=True)

    job = Job(tags=set("abcdef"), wait=timedelta(1), data={"a": {1: {2}, "b": timedelta(1)}}, cache=1)
    assert "cache" not in message_of(job)._json


def test_a_dataclass_keeps_its_json_form():
    payload = dataclass_of(list[Any])([Decimal("19.90"), datetime(2026, 1, 2, tzinfo=UTC), Currency.EUR, Charge(1)])
    assert message_of(payload)._json == '{"value":[19.90,"2026-01-02T00:00:00+00:00","eur",{"cents":1}]}'


@pytest.mark.parametrize(
    ("hint", "written", "expected"),
    [
        (Currency | str, '"eur"', Currency.EUR),
        (Literal[Currency.EUR], '"eur"', Currency.EUR),
        (Charge | dict[str, Any], '{"cents": 1}', Charge(1)),
        (date, '"20260131"', date(2026, 1, 31)),
    ],
)
def test_a_dataclass_reads_the_first_type_that_fits(hint, written, expected):
    assert decode(dataclass_of(hint), f'{{"value": {written}}}').value == expected


class Remark(BaseModel):
    note: str


@dataclass
class PlainRemark:
    note: str


@pytest.mark.parametrize("payload_type", [Remark, PlainRemark])
def test_half_an_emoji_in_an_unread_field_is_accepted(payload_type):
    body = r'{"note": "\ud83d\ude00 \\ud83d", "name": "cut \uD83D"}'
    assert decode(payload_type, body).note == "😀 \\ud83d"


@pytest.mark.parametrize("payload_type", [Remark, PlainRemark])
def test_half_an_emoji_in_a_read_field_is_not_replaced(payload_type):
    assert decode(payload_type, r'{"note": "cut \ud83d"}').note == "cut \ud83d"

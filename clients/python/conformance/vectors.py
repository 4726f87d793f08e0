"""The vectors, in the types that the guide recommends: as Pydantic models if the adapter is async, else dataclasses."""

import json
import sys
from dataclasses import dataclass, make_dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Literal

from pydantic import AwareDatetime, BaseModel, Field, NaiveDatetime, StrictInt, create_model

from ordered_outbox import EventType, Message

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)
USES_MODELS = "async" in sys.argv[1]


class Status(Enum):
    OPEN = "OPEN"
    PAID = "PAID"


@dataclass
class Charge:
    kind: Literal["charge"]
    cents: int


@dataclass
class Refund:
    kind: Literal["refund"]
    cents: int
    reason: str


class Lossy(BaseModel):
    value: int = Field(0, serialization_alias="amount")


def instant(meaning):
    return None if meaning == "none" else EPOCH + int(meaning) * MILLISECOND


def describe_instant(value):
    return "none" if value is None else str((value - EPOCH) // MILLISECOND)


def describe_patch(value):
    note = value.get("note", "absent")
    return "null" if note is None else note


def movement(meaning):
    kind, cents, *reason = meaning.split()
    return (Charge if kind == "charge" else Refund)(kind, int(cents), *reason)


# For each kind: the type, the value of a meaning, and the meaning of a value.
KINDS = {
    "money": (Decimal, Decimal, str),
    "instant": (AwareDatetime, instant, describe_instant),
    "local": (NaiveDatetime, datetime.fromisoformat, datetime.isoformat),
    "integer": (StrictInt if USES_MODELS else int, int, str),
    "optional": (AwareDatetime | None, instant, describe_instant),
    "patch": (
        dict[str, str | None],
        lambda meaning: {"absent": {}, "null": {"note": None}}.get(meaning, {"note": meaning}),
        describe_patch,
    ),
    "enum": (Status, Status, lambda status: status.name),
    "union": (Charge | Refund, movement, lambda value: " ".join(map(str, vars(value).values()))),
    "untyped": (dict[str, Any], json.loads, lambda value: json.dumps(value, separators=(",", ":"), default=float)),
}


def define(kind):
    hint, default = KINDS[kind][0], [None] * (kind == "optional")
    if USES_MODELS:
        payload = create_model("Vector", value=(hint, *(default or [...])))
    else:
        payload = make_dataclass("Vector", [("value", hint, *default)])
    return EventType(f"Vector.{kind}", aggregate_type="order", payload=payload)


TYPES = {kind: define(kind) for kind in KINDS}
MEANINGS = {TYPES[kind]: lambda payload, kind=kind: KINDS[kind][2](payload.value) for kind in KINDS}


def message_of(aggregate_id: str, kind: str, meaning: str) -> Message:
    if kind == "lossy":
        return EventType("Vector.lossy", aggregate_type="order", payload=Lossy)(aggregate_id, Lossy(value=int(meaning)))
    return TYPES[kind](aggregate_id, TYPES[kind].payload_type(value=KINDS[kind][1](meaning)))

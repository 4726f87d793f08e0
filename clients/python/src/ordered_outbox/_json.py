"""JSON in which every number keeps its digits."""

import dataclasses
import json
import operator
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from pydantic import BaseModel

# Any escape, so that a backslash is never taken for the start of one. The group is half of a surrogate pair.
_ESCAPE = re.compile(r"\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f][0-9a-f]{2})|.)", re.IGNORECASE)


class PayloadError(Exception):
    """The payload does not fit its type. The text never contains one of its values."""


class Digits(float):
    """A float that remembers how it was written, as 19.90. Pydantic makes a Decimal from its `str`."""

    text: str

    def __str__(self) -> str:
        return self.text


def fits_float(number: Decimal) -> bool:
    return number.is_finite() and Decimal(repr(float(number))) == number


def exact_number(text: str) -> float | Decimal:
    """A float if that loses no digit. After validation, `without_digits` makes it a plain one."""
    return float(text) if repr(float(text)) == text else marked_number(text)


def marked_number(text: str) -> Digits | Decimal:
    """Never a plain float, so `without_digits` finds every fraction that no typed field has taken."""
    if not fits_float(Decimal(text)):
        return Decimal(text)
    number = Digits(text)
    number.text = text
    return number


def without_digits(value: Any, number_type: type[float | Decimal]) -> Any:
    """Replaces each `Digits` that an untyped field has kept, in place where possible."""
    if isinstance(value, Digits):
        return number_type(value.text)
    if type(value) in (tuple, set, frozenset):
        items = [without_digits(item, number_type) for item in value]
        return value if all(map(operator.is_, items, value, strict=True)) else type(value)(items)
    if isinstance(value, list):
        value[:] = [without_digits(item, number_type) for item in value]
    elif isinstance(value, dict):
        for key, item in value.items():
            value[key] = without_digits(item, number_type)
    elif isinstance(value, BaseModel):
        without_digits([vars(value), value.model_extra], number_type)
    elif dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            old = getattr(value, field.name) if field.init else None
            # A field can be a property, whose setter must not run again.
            if (new := without_digits(old, number_type)) is not old:
                object.__setattr__(value, field.name, new)
    return value


def without_lone_surrogates(text: str) -> str:
    """Pydantic's parser rejects half of a surrogate pair, even in a field that the model does not have."""
    return _ESCAPE.sub(lambda escape: r"\ufffd" if escape[1] else escape[0], text)


def loads(text: str, parse_float: Callable[[str], object] = Decimal) -> Any:
    try:
        return json.loads(text, parse_float=parse_float)
    except ValueError, ArithmeticError, RecursionError:
        raise PayloadError("the payload is not JSON, or exceeds Python's limits on digits or nesting") from None


def dumps(value: object) -> str:
    """Unlike `json.dumps`, this can write a Decimal as a number."""
    if type(value) is int:
        # For a number, `json.dumps` sets up a whole encoder.
        return repr(value)

    match value:
        case Enum():
            return dumps(value.value)
        case str() | int() | None:
            return json.dumps(value)
        case float() | Decimal():
            require_finite([value])
            return str(value)
        case UUID():
            return json.dumps(str(value))
        case date():
            return json.dumps(value.isoformat())
        case list() | tuple():
            return "[" + ",".join(map(dumps, value)) + "]"
        case Mapping():
            if not all(isinstance(key, str) for key in value):
                raise PayloadError("the payload has a key that is not a string")
            return "{" + ",".join(f"{json.dumps(key)}:{dumps(item)}" for key, item in value.items()) + "}"
    if dataclasses.is_dataclass(value):
        return dumps({field.name: getattr(value, field.name) for field in dataclasses.fields(value)})
    raise PayloadError(f"the payload has a value of the type {type(value).__name__}, which has no JSON form")


def require_finite(values: Iterable[object]) -> None:
    for value in values:
        # The commonest types come first, since the test for a Mapping is slow.
        match value:
            case str() | int() | None:
                pass
            case float() | Decimal() if not Decimal(value).is_finite():
                raise PayloadError("the payload has NaN or an infinity, which JSON cannot represent")
            case list() | tuple() | set() | frozenset():
                require_finite(value)
            case dict() | Mapping():
                require_finite(value.values())

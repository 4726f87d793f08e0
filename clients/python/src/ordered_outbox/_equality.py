"""Finds where a decoded payload differs in meaning from the one that was encoded."""

import dataclasses
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any

from pydantic import BaseModel, RootModel
from pydantic.fields import FieldInfo
from pydantic_core import to_jsonable_python

_Number = int | float | Decimal
_PLAIN = frozenset({str, int, float, bool, type(None), Decimal})
COLLECTIONS = (list, tuple, set, frozenset, deque)


def changed_field(sent: object, received: object) -> str | None:
    """The path of the first difference, such as `payload.lines[0].cents`. It has no key of a dict."""
    # The event's type says which class it is, so here only the fields count.
    return _in_members(sent, received, "payload")


def difference(sent: Any, received: Any, path: str) -> str | None:
    if _is_identical(sent, received):
        return None

    if isinstance(sent, RootModel) != isinstance(received, RootModel):
        sent, received = (side.root if isinstance(side, RootModel) else side for side in (sent, received))
    if members_of(sent) is not None and members_of(received) is not None:
        is_untyped = isinstance(sent, Mapping) or isinstance(received, Mapping)
        return _in_members(sent, received, path) if is_untyped or isinstance(received, type(sent)) else path
    if isinstance(sent, set | frozenset) and sent == received:
        return None
    if isinstance(sent, COLLECTIONS) and isinstance(received, COLLECTIONS):
        if len(sent) != len(received):
            return path
        pairs = enumerate(zip(sent, received, strict=True))
        return next(filter(None, (difference(*pair, f"{path}[{index}]") for index, pair in pairs)), None)
    if isinstance(sent, Enum) != isinstance(received, Enum):
        return difference(_enum_value(sent), _enum_value(received), path)
    return None if _is_same(sent, received) else path


def _is_identical(sent: Any, received: Any) -> bool:
    """Whether both have the same types and values throughout. Most do, and this costs a fraction of the full check."""
    cls, other = sent.__class__, received.__class__
    if cls is not other:
        return False
    if cls in _PLAIN:
        return bool(sent == received)
    if cls is list:
        return len(sent) == len(received) and all(map(_is_identical, sent, received, strict=True))
    if cls is dict:
        return sent.keys() == received.keys() and all(
            map(_is_identical, sent.values(), map(received.get, sent), strict=True)
        )

    names = _field_names_of(cls)
    if not names or isinstance(sent, Mapping) or getattr(sent, "__pydantic_extra__", None):
        return False
    return all(_is_identical(getattr(sent, name, None), getattr(received, name, None)) for name in names)


def _in_members(sent: Any, received: Any, path: str) -> str | None:
    """What only `received` has is a default."""
    members, names = members_of(received) or {}, field_names(sent)
    for key, value in (members_of(sent) or {}).items():
        place = f"{path}.{key if key in names else '*'}"
        name = key if key in members else stored_key(sent, key)
        if name not in members:
            return place
        if found := difference(value, members[name], place):
            return found
    return None


def members_of(value: object) -> Mapping[Any, Any] | None:
    if isinstance(value, Mapping):
        return value
    if isinstance(value, BaseModel) or dataclasses.is_dataclass(value):
        extra = getattr(value, "__pydantic_extra__", None) or {}
        return {name: getattr(value, name, None) for name in field_names(value)} | extra
    return None


def field_names(value: object) -> tuple[str, ...]:
    """Without those that the class itself excludes."""
    cls: type = type(value)
    return _field_names_of(cls)


@lru_cache(maxsize=1024)
def _field_names_of(cls: type) -> tuple[str, ...]:
    if issubclass(cls, BaseModel):
        return tuple(name for name, field in cls.model_fields.items() if not field.exclude)
    if dataclasses.is_dataclass(cls):
        return tuple(field.name for field in dataclasses.fields(cls) if field.compare)
    return ()


def pydantic_fields(value: object) -> Mapping[Any, FieldInfo]:
    """Empty unless the value is a model, or one of Pydantic's own dataclasses."""
    return type(value).model_fields if isinstance(value, BaseModel) else getattr(type(value), "__pydantic_fields__", {})


def stored_key(owner: object, key: object) -> object:
    """The name that Pydantic writes for a field, or for a key of a dict."""
    if field := pydantic_fields(owner).get(key):
        return field.serialization_alias or key
    return key if type(key) is str else next(iter(to_jsonable_python({key: None}, serialize_unknown=True)))


def _enum_value(value: object) -> object:
    return value.value if isinstance(value, Enum) else value


def _is_same(sent: Any, received: Any) -> bool:
    if isinstance(sent, _Number) and isinstance(received, _Number):
        # The float 0.1 is not equal to the Decimal, but has its digits.
        return sent == received or _digits(sent) == _digits(received)
    if isinstance(sent, datetime) and isinstance(received, datetime):
        # Unlike ==, a subtraction also works in the hour that the end of summer time repeats.
        return (sent.utcoffset() is None) == (received.utcoffset() is None) and not sent - received
    if isinstance(sent, str) and isinstance(received, _Number):
        # Text such as "007" is more than the number that it spells.
        return sent in (str(received), f"{_digits(received):f}")
    if isinstance(sent, str) != isinstance(received, str):
        return _is_text_of(*((sent, received) if isinstance(sent, str) else (received, sent)))
    if type(sent) is type(received) and not _has_equality(sent):
        return True
    try:
        return bool(sent == received)
    except TypeError, ValueError:
        # An array's == has no truth value.
        return True


def _has_equality(value: object) -> bool:
    return isinstance(value, Enum) or any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])


def _digits(number: _Number) -> Decimal:
    return Decimal(float.__repr__(number) if isinstance(number, float) else number)


def _is_text_of(text: str, value: object) -> bool:
    """A UUID or a date in an untyped field arrives as its text, and text in a typed field is parsed."""
    if hasattr(value, "get_secret_value"):
        return bool(value.get_secret_value() == text)
    with suppress(ValueError, ArithmeticError):
        if isinstance(value, date):
            return _is_same(value, (datetime if isinstance(value, datetime) else date).fromisoformat(text))
        if isinstance(value, _Number):
            return _digits(value) == Decimal(text)
        return text == to_jsonable_python(value) or text.lower() == str(value)
    return False

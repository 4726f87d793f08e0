"""Pydantic's validator for a dataclass, with strict rules for single values.

Pydantic's strict mode needs JSON text, from which it reads every fraction as a float. Its lax mode
takes exact numbers, but reads `true` as 1 and "20260131" as a Unix time. So this uses the lax mode,
and converts each single value before Pydantic sees it.
"""

from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import Any
from uuid import UUID

from pydantic_core import PydanticCustomError, SchemaValidator, core_schema

from ._json import Digits, fits_float

UNION_LABEL = "|"
"""Stands for a union's member in the location of an error."""

OWN_ERROR = "ordered_outbox"
"""The type of the errors whose message has no value of the payload."""

# The keys under which a schema has other schemas.
_CHILDREN = {"choices", "definitions", "fields", "items_schema", "schema", "steps", "values_schema"}
_CHILDREN |= {"json_schema", "python_schema", "lax_schema", "strict_schema"}


def validator_for(schema: core_schema.CoreSchema) -> SchemaValidator:
    return SchemaValidator(_adapted(schema))


def _exact_float(number: int | float | Decimal) -> float:
    if not fits_float(Decimal(str(number))):
        raise ValueError
    return float(number)


def _finite_decimal(number: int | float | Decimal | str) -> Decimal:
    if not Decimal(str(number)).is_finite():
        raise ValueError
    return Decimal(str(number))


_NUMBERS = (int, float, Digits, Decimal)

# For each type of schema: its description, the types of JSON values that it accepts, and the conversion.
_SCALARS: dict[str, tuple[str, tuple[type, ...], Callable[[Any], object]]] = {
    "bool": ("a boolean", (bool,), bool),
    "int": ("an integer", (int,), int),
    "str": ("a string", (str,), str),
    "float": ("a number that fits a float without losing digits (else use Decimal)", _NUMBERS, _exact_float),
    "decimal": ("a decimal number", (*_NUMBERS, str), _finite_decimal),
    "uuid": ("a UUID", (str,), UUID),
    "date": ("an ISO 8601 date", (str,), date.fromisoformat),
    "datetime": ("an ISO 8601 date and time", (str,), datetime.fromisoformat),
}


def _read_scalar(name: str, accepted: tuple[type, ...], convert: Callable[[Any], object], value: object) -> object:
    with suppress(ValueError, ArithmeticError):
        if type(value) in accepted:
            return convert(value)
    raise PydanticCustomError(OWN_ERROR, "must be {name}", {"name": name})


def _read_choice(choices: list[object], value: object) -> object:
    written = [choice.value if isinstance(choice, Enum) else choice for choice in choices]
    for choice, form in zip(choices, written, strict=True):
        if _is_form_of(form, value):
            return choice
    raise PydanticCustomError(OWN_ERROR, "must be one of {written}", {"written": str(written)})


def _is_form_of(form: object, value: object) -> bool:
    # JSON does not say whether a number was a float or a Decimal, and PostgreSQL changes its notation.
    if isinstance(form, float | Decimal) and type(value) in _NUMBERS:
        return Decimal(str(form)) == Decimal(str(value))
    return type(form) is type(value) and form == value


def _adapted(node: Any) -> Any:
    """A copy, because Pydantic shares schemas between types."""
    if isinstance(node, list | tuple):
        return type(node)(map(_adapted, node))
    if not isinstance(node, dict):
        return node
    kind = node.get("type")
    if not isinstance(kind, str):
        return {name: _adapted(child) for name, child in node.items()}
    node = {
        key: _adapted(child) if key in _CHILDREN else child
        for key, child in node.items()
        # A dataclass is written with the names of its fields.
        if key != "validation_alias"
    }
    if kind == "union":
        return node | {"choices": _with_best_dataclass(node["choices"]), "mode": "left_to_right"}
    if kind in _SCALARS:
        read = partial(_read_scalar, *_SCALARS[kind])
    elif kind in ("enum", "literal"):
        read = partial(_read_choice, node["members" if kind == "enum" else "expected"])
    else:
        return node
    reference = node.pop("ref", None)
    return core_schema.no_info_before_validator_function(read, node, ref=reference)


def _with_best_dataclass(choices: list[Any]) -> list[Any]:
    """The first member that fits is chosen, but among dataclasses the one that takes the most of the JSON."""
    members = [(choice[0] if isinstance(choice, tuple) else choice, UNION_LABEL) for choice in choices]
    classes = [member for member in members if member[0]["type"] in ("dataclass", "definition-ref")]
    if len(classes) < 2:
        return members
    best = (core_schema.union_schema(list(classes), mode="smart"), UNION_LABEL)
    others = [member for member in members if not any(member is other for other in classes)]
    others.insert(members.index(classes[0]), best)
    return others

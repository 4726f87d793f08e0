"""Pydantic's validator for a dataclass, with strict rules for single values.

Pydantic's strict mode needs JSON text, from which it reads every fraction as a float. Its lax mode
takes exact numbers, but reads `true` as 1 and "20260131" as a Unix time. So this uses the lax mode,
and converts each single value before Pydantic sees it.

Pydantic would also fill an instance without calling its `__init__`, and so skip the class's own checks.
And it would ignore the stored value of a field with `init=False`, such as a generated id.
"""

import dataclasses
import inspect
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache, partial
from typing import Any, get_type_hints
from uuid import UUID

from pydantic import PydanticUserError, TypeAdapter, ValidationError
from pydantic.dataclasses import is_pydantic_dataclass
from pydantic_core import PydanticCustomError, SchemaValidator, core_schema

from ._json import Digits, PayloadError, dumps, fits_float, loads, without_digits

UNION_LABEL = "|"
"""Stands for a union's member in the location of an error."""

OWN_ERROR = "ordered_outbox"
"""The type of the errors whose message has no value of the payload."""

# The keys under which a schema has other schemas.
_CHILDREN = {"choices", "definitions", "fields", "items_schema", "schema", "steps", "values_schema"}
_CHILDREN |= {"json_schema", "python_schema", "lax_schema", "strict_schema"}

# The types of schema that can stand for a dataclass.
_CLASSES = ("dataclass", "definition-ref")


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
    original, node = (
        node,
        {
            key: _adapted(child) if key in _CHILDREN else child
            for key, child in node.items()
            # A dataclass is written with the names of its fields.
            if key != "validation_alias"
        },
    )
    if kind == "union":
        return node | {"choices": _with_best_dataclass(original["choices"], node["choices"]), "mode": "left_to_right"}
    if kind == "dataclass":
        return _with_stored_values(original["cls"], _with_constructor(node))
    if kind == "any":
        read = partial(without_digits, number_type=Decimal)
    elif kind in _SCALARS:
        read = partial(_read_scalar, *_SCALARS[kind])
    elif kind in ("enum", "literal"):
        read = partial(_read_choice, node["members" if kind == "enum" else "expected"])
    else:
        return node
    reference = node.pop("ref", None)
    return core_schema.no_info_before_validator_function(read, node, ref=reference)


def _with_best_dataclass(originals: list[Any], choices: list[Any]) -> list[Any]:
    """The first member that fits is chosen, but among dataclasses the one that takes the most of the JSON."""
    members = [(_without_label(choice), UNION_LABEL) for choice in choices]
    places = [at for at, choice in enumerate(originals) if _without_label(choice)["type"] in _CLASSES]
    if len(places) < 2:
        return members
    others = [member for at, member in enumerate(members) if at not in places]
    others.insert(places[0], (core_schema.union_schema([members[at] for at in places], mode="smart"), UNION_LABEL))
    return others


def _without_label(choice: Any) -> Any:
    return choice[0] if isinstance(choice, tuple) else choice


class _Arguments:
    """Pydantic fills this in place of a dataclass. Its attributes are the arguments for `__init__`."""


class _Instance(_Arguments):
    """Carries an instance that a validator has built already."""

    def __init__(self, instance: object) -> None:
        self.instance = instance


def _with_constructor(node: dict[str, Any]) -> Any:
    cls, arguments = node["cls"], node["schema"]
    while arguments["type"] != "dataclass-args":
        arguments = arguments["schema"]
    names = [field["name"] for field in arguments["fields"] if field.get("init", True)]
    # The `__init__` of Pydantic's own dataclass would only validate again.
    if is_pydantic_dataclass(cls) or not _takes(cls, names):
        return node

    def keep_instance(value: object) -> object:
        return _Instance(value) if isinstance(value, cls) else value

    def construct(values: _Arguments) -> object:
        if isinstance(values, _Instance):
            return values.instance
        return cls(**{name: getattr(values, name) for name in names})

    # An InitVar is an argument like any other.
    arguments["fields"] = [field | {"init_only": False} for field in arguments["fields"]]
    arguments["collect_init_only"] = False
    reference = node.pop("ref", None)
    node |= {"cls": _Arguments, "post_init": False, "slots": False, "revalidate_instances": "never"}
    filled = core_schema.no_info_before_validator_function(keep_instance, node)
    return core_schema.no_info_after_validator_function(construct, filled, ref=reference)


def _takes(cls: type, names: list[str]) -> bool:
    try:
        inspect.signature(cls).bind(**dict.fromkeys(names))
    except TypeError, ValueError:
        return False
    return True


def _with_stored_values(cls: type, node: dict[str, Any]) -> Any:
    """Sets the generated fields once the instance is built, since `__init__` does not take them."""
    names = [field.name for field in dataclasses.fields(cls) if _is_generated(field)]
    if not names:
        return node
    # Built at the first use, because a field's type can refer to the class.
    validator_of = cache(partial(_field_validator, cls))

    def restore(stored: object, build: Callable[[object], object]) -> object:
        instance = build(stored)
        if not isinstance(stored, dict):
            return instance
        for name in names:
            if name in stored and not _has_value(instance, name, stored[name]) and (validator := validator_of(name)):
                # The class can do without this member, so a wrong type or a read-only property is no failure.
                with suppress(ValidationError, AttributeError):
                    value = validator.validate_python(stored[name], strict=False)
                    object.__setattr__(instance, name, without_digits(value, Decimal))
        return instance

    reference = node.pop("ref", None)
    return core_schema.no_info_wrap_validator_function(restore, node, ref=reference)


def _is_generated(field: dataclasses.Field[Any]) -> bool:
    """A default such as `kind = "charge"` is the class's own value, whereas None and "" are placeholders."""
    return not field.init and field.default in (dataclasses.MISSING, None, "")


def _has_value(instance: object, name: str, stored: object) -> bool:
    """An equal value is kept, because JSON lacks details such as its subclass or the name of its time zone."""
    try:
        return bool(loads(dumps(getattr(instance, name))) == loads(dumps(stored)))
    except AttributeError, PayloadError:
        return False


def _field_validator(cls: type, name: str) -> SchemaValidator | None:
    """None for an unsupported type. The class's own schema lacks a generated field that has no default."""
    classes = dict(inspect.getmembers(cls, inspect.isclass))
    try:
        hints = get_type_hints(cls, localns=classes | {cls.__name__: cls}, include_extras=True)
        return validator_for(dict(TypeAdapter(hints[name]).core_schema))
    except NameError, PydanticUserError:
        return None

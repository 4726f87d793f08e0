"""Finds what a payload loses on its way to a handler, although no conversion asks for that."""

import dataclasses
from collections.abc import Iterator, Mapping
from typing import Any

from pydantic import AliasChoices, AliasPath, BaseModel, RootModel
from pydantic.fields import FieldInfo

from ._equality import COLLECTIONS, difference, field_names, members_of, pydantic_fields, stored_key

_MASK = "**********"

_IGNORED = (
    "would reach no handler, since the payload's type does not read it: give a union's classes a Literal field, "
    "declare a subclass in a union, and give a field one alias for both directions"
)
_MASKED = "would reach the handler as asterisks: use str, or a serializer that writes the secret"
_EMPTY = "would reach the handler without any of its fields: declare its own class instead of the base class"


def losses(sent: Any, written: Any, received: Any, path: str = "payload") -> Iterator[str]:
    """Describes each loss. `written` is the parsed JSON of `sent`, and `received` is decoded from it, or None."""
    sent, received = (side.root if isinstance(side, RootModel) else side for side in (sent, received))
    if hasattr(sent, "get_secret_value"):
        if written == _MASK and sent.get_secret_value() != _MASK:
            yield f"{path} {_MASKED}"
    elif isinstance(written, dict):
        yield from _in_object(sent, written, received, path)
    elif isinstance(written, list) and isinstance(sent, COLLECTIONS) and len(sent) == len(written):
        # The items of a set, or of a list that a validator has filtered, cannot be paired.
        is_paired = isinstance(received, list | tuple) and len(received) == len(written)
        for index, items in enumerate(zip(sent, written, received if is_paired else [None] * len(sent), strict=True)):
            yield from losses(*items, path=f"{path}[{index}]")


def _in_object(sent: object, written: dict[str, Any], received: object, path: str) -> Iterator[str]:
    names, arrived, read = field_names(sent), members_of(received) or {}, _read_members(received)
    reads_only_fields = _reads_only_fields(received)
    if names and reads_only_fields and not written and not arrived:
        yield f"{path} {_EMPTY}"
    for name, value in (members_of(sent) or {}).items():
        key, place = stored_key(sent, name), f"{path}.{name if name in names else '*'}"
        if key not in written:
            key = name
        if key not in written:
            # The declared class or a serializer has left it out on purpose.
            continue
        if key in read and not _is_argument(received, name):
            # The handler's class can fill this field by itself.
            continue
        if key in read or not reads_only_fields:
            yield from losses(value, written[key], read.get(key), place)
        elif name not in arrived or difference(value, arrived[name], place):
            yield f"{place} {_IGNORED}"


def _is_argument(received: object, name: object) -> bool:
    """False for a dataclass's field with `init=False`."""
    field = getattr(received, "__dataclass_fields__", {}).get(name)
    return field is None or bool(field.init)


def _reads_only_fields(received: object) -> bool:
    """A validator that gets the whole JSON object can read any member."""
    decorators = getattr(received, "__pydantic_decorators__", None)
    if decorators and any(validator.info.mode != "after" for validator in decorators.model_validators.values()):
        return False
    return isinstance(received, BaseModel) or dataclasses.is_dataclass(received)


def _read_members(received: object) -> dict[object, object]:
    """The decoded values, by each JSON name that they can have come from."""
    if isinstance(received, Mapping):
        return {stored_key(received, key): value for key, value in received.items()}
    if isinstance(received, BaseModel):
        names = received.model_fields_set
    elif dataclasses.is_dataclass(received):
        names = {field.name for field in dataclasses.fields(received)}
    else:
        return {}
    fields = pydantic_fields(received)
    read = {key: getattr(received, name, None) for name in names for key in (name, *_aliases(fields.get(name)))}
    return read | (getattr(received, "__pydantic_extra__", None) or {})


def _aliases(field: FieldInfo | None) -> list[object]:
    alias = field.validation_alias if field else None
    choices = alias.choices if isinstance(alias, AliasChoices) else [alias] if alias else []
    return [choice.path[0] if isinstance(choice, AliasPath) else choice for choice in choices]

"""Converts between a payload and the message's body, for each kind of payload type."""

import dataclasses
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from typing import Any, NamedTuple, Protocol

from pydantic import BaseModel, PydanticUndefinedAnnotation, PydanticUserError, TypeAdapter, ValidationError
from pydantic_core import ErrorDetails

from . import _json
from ._binary import BinaryBody, BinaryCodec
from ._dataclasses import OWN_ERROR, UNION_LABEL, validator_for
from ._equality import changed_field
from ._json import PayloadError
from ._losses import losses

_MAX_PROBLEMS = 5


class Encoded(NamedTuple):
    body: str | BinaryBody | None
    """None stands for a Kafka tombstone."""
    changed_field: str | None = None
    """The path of a field that a handler gets with another value."""


class Codec(Protocol):
    """Both methods raise PayloadError. `encode` also refuses what a handler would reject, or what would be lost."""

    def encode(self, payload: Any) -> Encoded: ...

    def decode(self, body: str) -> Any: ...


def codec_for(
    payload_type: type[Any],
    content_type: str | None,
    encode: Callable[[Any], bytes] | None,
    decode: Callable[[bytes], Any] | None,
) -> Codec | BinaryCodec:
    if content_type is not None:
        if payload_type is bytes:
            encode, decode = encode or bytes, decode or bytes
        if encode is None or decode is None:
            raise TypeError("with content_type, the body is binary: pass payload=bytes, or both encode and decode")
        return BinaryCodec(content_type, encode, decode)
    if payload_type is bytes or encode or decode:
        raise TypeError("a binary body needs a content_type, such as 'application/x-protobuf'")
    if payload_type is str:
        return TextCodec()
    if isinstance(payload_type, type) and dataclasses.is_dataclass(payload_type):
        return DataclassCodec(payload_type)
    if hasattr(payload_type, "model_validate_json"):
        return PydanticCodec(payload_type)
    raise TypeError("the payload type must be a dataclass, a Pydantic model, str for a text body, or bytes")


class TextCodec:
    def encode(self, payload: str) -> Encoded:
        return Encoded(payload)

    def decode(self, body: str) -> str:
        return body


class JsonCodec(ABC):
    def __init__(self, cls: type) -> None:
        self._cls = cls

    @abstractmethod
    def _dump(self, payload: Any) -> str: ...

    @abstractmethod
    def _validate(self, body: str) -> Any: ...

    def encode(self, payload: object) -> Encoded:
        body = self._dump(payload)
        received = self.decode(body)
        changed = changed_field(payload, received)
        if changed and (loss := next(losses(payload, _json.loads(body), received), None)):
            raise PayloadError(loss)
        return Encoded(body, changed)

    def decode(self, body: str) -> Any:
        try:
            return self._validate(body)
        except RecursionError:
            raise PayloadError("the payload is nested too deeply") from None
        except ValidationError as error:
            # Pydantic's own text has values, and a location can have the keys of a dict.
            names = set(_field_names(TypeAdapter(self._cls).core_schema))
            problems = dict.fromkeys(_describe(problem, names) for problem in error.errors())
            raise PayloadError("; ".join(list(problems)[:_MAX_PROBLEMS])) from None


class DataclassCodec(JsonCodec):
    def __init__(self, cls: type) -> None:
        super().__init__(cls)
        try:
            self._validator = validator_for(dict(TypeAdapter(cls).core_schema))
        except (PydanticUserError, PydanticUndefinedAnnotation) as error:
            raise TypeError(f"{cls.__name__} has a field whose type is unsupported, or not defined yet") from error

    def _dump(self, payload: object) -> str:
        # Pydantic would write a Decimal as a string, which consumers of earlier messages may not expect.
        return _json.dumps(payload)

    def _validate(self, body: str) -> Any:
        has_fractions = False

        def parse_number(text: str) -> _json.Digits | Decimal:
            nonlocal has_fractions
            has_fractions = True
            return _json.marked_number(text)

        payload = self._validator.validate_python(_json.loads(body, parse_number), strict=False)
        return _json.without_digits(payload, Decimal) if has_fractions else payload


class PydanticCodec(JsonCodec):
    _cls: type[BaseModel]

    def _dump(self, payload: BaseModel) -> str:
        try:
            # Pydantic would write NaN as null.
            _json.require_finite([payload.model_dump(warnings=False)])
            return payload.model_dump_json(by_alias=True, round_trip=True, warnings=False)
        except ValueError as error:
            raise PayloadError(f"Pydantic cannot serialize the payload: {type(error).__name__}") from None

    def _validate(self, body: str) -> Any:
        numbers: list[float | Decimal] = []

        def parse_number(text: str) -> float | Decimal:
            numbers.append(_json.exact_number(text))
            return numbers[-1]

        readable = _json.without_lone_surrogates(body)
        payload = self._cls.model_validate_json(readable)
        exact = _json.loads(body, parse_number)
        if readable == body and all(type(number) is float for number in numbers):
            return payload
        # Pydantic reads a fraction as a float, even for a Decimal field. That changes its digits, so
        # build the model again, as after a replaced surrogate. Strictness has been checked, and would
        # now reject dates as strings.
        return _json.without_digits(self._cls.model_validate(exact, strict=False), float)


def _describe(problem: ErrorDetails, names: set[str]) -> str:
    parts = (part for part in problem["loc"] if part != UNION_LABEL)
    path = "".join(f"[{part}]" if isinstance(part, int) else f".{part if part in names else '*'}" for part in parts)
    return f"payload{path} {problem['msg']}" if problem["type"] == OWN_ERROR else f"payload{path}: {problem['type']}"


def _field_names(schema: object) -> Iterator[str]:
    if isinstance(schema, Mapping):
        fields = schema.get("fields")
        names = [schema.get("name"), schema.get("validation_alias"), *(fields if isinstance(fields, dict) else ())]
        yield from (name for name in names if isinstance(name, str))
        schema = list(schema.values())
    if isinstance(schema, list | tuple):
        for child in schema:
            yield from _field_names(child)

"""An event's definition, the message that a producer writes, and the event that a handler gets."""

import copy
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta
from typing import Any, cast

from ._binary import BINARY_HEADER, BinaryBody, BinaryCodec
from ._codecs import Encoded, codec_for
from ._errors import InvalidMessageError, InvalidPayloadError
from ._json import PayloadError

BODY_HEADER = "outbox:body"
CAUSE_HEADER = "outbox-cause"
TOMBSTONE_HEADER = "kafka-tombstone"

# A message's body, not decoded yet. None stands for a Kafka tombstone.
type Body = str | BinaryBody | None


class EventType[P]:
    """Defines an event once, for producers and handlers. Call it to make a `Message`.

    `payload` is a dataclass, a Pydantic model, or `str` for a text body.

    With `content_type`, the body is binary. `payload` is then `bytes`, or any class that `encode` and
    `decode` convert, such as a Protobuf message with its `SerializeToString` and `FromString`. An
    exception from either makes the payload invalid.

    A payload is invalid if a handler would get another value than the one that was passed. If its type
    converts values on purpose, pass `exact=False`.
    """

    def __init__(
        self,
        name: str,
        *,
        aggregate_type: str,
        payload: type[P],
        content_type: str | None = None,
        encode: Callable[[P], bytes] | None = None,
        decode: Callable[[bytes], P] | None = None,
        exact: bool = True,
    ) -> None:
        self.name = name
        self.aggregate_type = aggregate_type
        self.payload_type = payload
        self._codec = codec_for(payload, content_type, encode, decode)
        self._accepts_tombstone = False
        self._exact = exact

    def __call__(
        self,
        aggregate_id: str,
        payload: P,
        *,
        headers: Mapping[str, str] | None = None,
        delay: timedelta | None = None,
        available_at: datetime | None = None,
        ordered: bool = True,
    ) -> Message:
        """Returns a message for `Outbox.enqueue`, unless the payload is invalid or a part of it would be lost.

        With `delay` or `available_at`, later messages of the aggregate wait too. With `ordered=False`,
        the message waits for no other.
        """
        headers = dict(headers or {})
        try:
            _check_options(aggregate_id, headers, delay, available_at)
            body, changed_field = self._write(payload)
        except PayloadError as problem:
            raise InvalidMessageError(f"invalid {self.name}: {problem}") from None
        if changed_field and self._exact:
            raise InvalidMessageError(
                f"invalid {self.name}: {changed_field} would reach the handler with another value: use a type that "
                "is read as it is written. If the conversion is deliberate, define the EventType with exact=False"
            )

        stored, markers = self._stored(body)
        return Message(
            self,
            aggregate_id,
            _json=stored,
            _headers=headers | markers,
            _delay=delay,
            _available_at=available_at,
            _ordered=ordered,
            _is_tombstone=body is None,
        )

    def or_tombstone(self) -> EventType[P | None]:
        """The same event, for a function that gets a Kafka tombstone as the payload `None`.

        For any other function, a tombstone is invalid. A message with `None` can be delivered in a
        test, but not enqueued.
        """
        other = copy.copy(self)
        other._accepts_tombstone = True
        return cast(EventType[P | None], other)

    def __repr__(self) -> str:
        return f"EventType({self.name!r})"

    def _decode(self, body: Body) -> P:
        try:
            payload: P = self._read(body)
        except PayloadError as problem:
            raise InvalidPayloadError(f"invalid {self.name}: {problem}") from None
        return payload

    def _write(self, payload: P) -> Encoded:
        if payload is None and self._accepts_tombstone:
            return Encoded(None)
        if not isinstance(payload, self.payload_type):
            raise PayloadError(f"the payload must be a {self.payload_type.__name__}")
        if isinstance(self._codec, BinaryCodec):
            return Encoded(self._codec.encode(payload))
        return self._codec.encode(payload)

    def _read(self, body: Body) -> Any:
        if body is None:
            if not self._accepts_tombstone:
                raise PayloadError("it is a Kafka tombstone: handle it with or_tombstone()")
            return None
        if isinstance(self._codec, BinaryCodec):
            if not isinstance(body, BinaryBody):
                raise PayloadError("the body is not binary: define the event as its producer does")
            return self._codec.decode(body)
        if isinstance(body, BinaryBody):
            raise PayloadError("the body is binary: define the event with its content_type")
        return self._codec.decode(body)

    def _stored(self, body: Body) -> tuple[str, dict[str, str]]:
        """The JSON for the column `payload`, and the headers that say what it holds."""
        if body is None:
            return "null", {TOMBSTONE_HEADER: "true"}
        if isinstance(body, BinaryBody):
            return json.dumps(body.as_text()), {BODY_HEADER: "text", BINARY_HEADER: body.content_type}
        if self.payload_type is str:
            return json.dumps(body), {BODY_HEADER: "text"}
        return body, {}


def _check_options(
    aggregate_id: str, headers: dict[str, str], delay: timedelta | None, available_at: datetime | None
) -> None:
    if not isinstance(aggregate_id, str):
        raise PayloadError("the aggregate id must be a string that is unique across types, such as 'order-42'")
    if not all(isinstance(text, str) for text in (*headers, *headers.values())):
        raise PayloadError("the names and values of headers must be strings")
    if BODY_HEADER in headers:
        raise PayloadError(f"the header {BODY_HEADER} is reserved: for a text body, define the event with payload=str")
    if BINARY_HEADER in headers:
        raise PayloadError(f"the header {BINARY_HEADER} is reserved: for bytes, define the event with a content_type")
    if delay is not None and (available_at is not None or not isinstance(delay, timedelta)):
        raise PayloadError("pass either a timedelta as delay, or available_at")
    if available_at is not None and available_at.utcoffset() is None:
        raise PayloadError("available_at needs a time zone")


@dataclass(frozen=True, eq=False)
class Message:
    """An event that is ready to be enqueued. Make one by calling an `EventType`."""

    type: EventType[Any]
    aggregate_id: str
    _: KW_ONLY
    _json: str = field(repr=False)
    _headers: Mapping[str, str] = field(repr=False)
    _delay: timedelta | None = field(repr=False)
    _available_at: datetime | None = field(repr=False)
    _ordered: bool = field(repr=False)
    _is_tombstone: bool = field(repr=False)


@dataclass(frozen=True, kw_only=True)
class Cause:
    """The event whose handler enqueued another, as that handler got it."""

    source: str
    id: str


@dataclass(frozen=True, kw_only=True)
class Event[P]:
    """What a handler function gets."""

    id: str
    """The producer's id of the message. It is unique together with `source`, and not always a number."""
    source: str
    type: str
    aggregate_type: str
    aggregate_id: str
    """For an unordered event, it ends in `#` and a number. See `enqueued_aggregate_id`."""
    time: datetime
    """When the producer's transaction began."""
    headers: Mapping[str, str] = field(repr=False)
    traceparent: str | None
    tracestate: str | None
    payload: P = field(repr=False)
    cause: Cause | None = None
    """None unless a handler enqueued this event."""

    @property
    def enqueued_aggregate_id(self) -> str:
        """The aggregate id as the producer passed it, without the suffix of an unordered event."""
        digits = re.match(r"[0-9]+", self.id)
        return self.aggregate_id.removesuffix(f"#{digits[0]}") if digits else self.aggregate_id

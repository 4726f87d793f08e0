"""Verifies a request's signature, and reads its CloudEvents envelopes."""

import base64
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from standardwebhooks import Webhook, WebhookVerificationError

from ._binary import BinaryBody
from ._events import TOMBSTONE_HEADER, Body, Cause, Event

MAX_BODY = 10 * 2**20
MAX_BATCH = 100

# It precedes each envelope of a batch (RFC 7464), and cannot occur in JSON.
_SEPARATOR = b"\x1e"
_SECRET = re.compile(r"whsec_(?:[A-Za-z0-9+/]{4})*[A-Za-z0-9+/]{2,4}={0,2}")
# The members before `data` are strings, in which a quote is escaped. So the first match is the member.
_DATA = re.compile(r',\s*"data"\s*:')
_REQUIRED = ("id", "source", "type", "subject", "aggregatetype", "time", "idempotencykey", "datacontenttype")


class RequestError(Exception):
    """The request is refused before the database is involved."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status = status


@dataclass(frozen=True)
class Envelope:
    key: str
    event: Event[Body]
    """Its payload is the message's body, not decoded yet."""


class Verifier:
    def __init__(self, secrets: str | Iterable[str]) -> None:
        self.secrets = secrets.split() if isinstance(secrets, str) else list(secrets or ())
        if not self.secrets or not all(isinstance(text, str) and _SECRET.fullmatch(text) for text in self.secrets):
            raise ValueError(
                "a secret is missing or malformed: pass the content of the dispatcher's --webhook-secret-file, "
                "whsec_ followed by Base64"
            )
        self._webhooks = [Webhook(secret) for secret in self.secrets]

    def verify(self, body: bytes, headers: Mapping[str, str]) -> None:
        if not isinstance(body, bytes):
            raise TypeError("the signature covers the raw body: pass its bytes, not what a framework has parsed")
        headers = {name.lower(): value for name, value in headers.items()}
        if len(body) > MAX_BODY:
            raise RequestError(413, "the body is larger than 10 MiB")
        if not body and headers.get("content-length", "0") not in ("", "0"):
            raise RequestError(400, "the body has been read already: exempt this route from middleware that reads it")
        if not any(_is_signed(webhook, body, headers) for webhook in self._webhooks):
            raise RequestError(401, "the signature is wrong, missing or old: compare the secrets and the clocks")


def is_batch(body: bytes) -> bool:
    return body.startswith(_SEPARATOR)


def read_envelopes(body: bytes) -> list[Envelope]:
    """Returns at least one."""
    elements = body[1:].split(_SEPARATOR, MAX_BATCH) if is_batch(body) else [body]
    if len(elements) > MAX_BATCH:
        raise RequestError(400, f"the batch is too long: send at most {MAX_BATCH} messages, as Outbox-Batch announces")
    try:
        return [_parse(element.decode()) for element in elements]
    except ValueError, TypeError, RecursionError:
        raise RequestError(400, "the body is no CloudEvents envelope: use --webhook-format cloudevents") from None


def _is_signed(webhook: Webhook, body: bytes, headers: dict[str, str]) -> bool:
    try:
        webhook.verify(body, headers, json_parse=False)
    except WebhookVerificationError, ValueError:
        return False
    return True


def _parse(text: str) -> Envelope:
    # `data` is cut out instead of parsed, because a text body that happens to be JSON is there verbatim.
    head, *data = _DATA.split(text.rstrip().removesuffix("}"), maxsplit=1)
    attributes = json.loads(head + "}")
    if not all(isinstance(attributes.get(name), str) for name in _REQUIRED):
        raise ValueError
    headers = json.loads(attributes.get("headers", "{}"))
    cause_source, cause_id = attributes.get("causationsource"), attributes.get("causationid")
    event = Event(
        id=attributes["id"],
        source=attributes["source"],
        type=attributes["type"],
        aggregate_type=attributes["aggregatetype"],
        aggregate_id=attributes["subject"],
        time=datetime.fromisoformat(attributes["time"]),
        headers=headers,
        traceparent=attributes.get("traceparent"),
        tracestate=attributes.get("tracestate"),
        payload=_body(attributes, headers, data[0] if data else None),
        cause=Cause(source=cause_source, id=cause_id) if cause_source and cause_id else None,
    )
    return Envelope(attributes["idempotencykey"], event)


def _body(attributes: dict[str, Any], headers: dict[str, str], data: str | None) -> Body:
    content_type = attributes["datacontenttype"]
    if data is None:
        if not isinstance(encoded := attributes.get("data_base64"), str):
            raise ValueError
        return BinaryBody(content_type, base64.b64decode(encoded, validate=True))
    if TOMBSTONE_HEADER in headers and data.strip() == "null":
        return None
    body = data if content_type == "application/json" else json.loads(data)
    if not isinstance(body, str):
        raise ValueError
    return body

"""Passes the trace on: that of the event being handled, or OpenTelemetry's if it is installed."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from ._events import BODY_HEADER, Event, Message

try:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _propagator = None
else:
    _propagator = TraceContextTextMapPropagator()

TRACE_HEADERS = ("traceparent", "tracestate")
_MAX_HEADERS = 7
# The limit of a message, less 4 KiB for the trace context and for what the outbox adds.
_MAX_TRACED_BYTES = 2**20 - 4096


@dataclass
class _Call:
    """A handler's call. It has its event until it ends, since a task that it starts can keep it longer."""

    event: Event[Any] | None


# A worker thread does not inherit the context, so `tx` decides where it is known. The context covers
# other objects for the same transaction, such as Django's `connection`.
_call_by_tx: dict[int, _Call] = {}
_current_call: ContextVar[_Call | None] = ContextVar("ordered_outbox_call", default=None)


@contextmanager
def in_trace_of(event: Event[Any], tx: object) -> Iterator[None]:
    """What the block enqueues continues the event's trace."""
    call = _call_by_tx[id(tx)] = _Call(event)
    token = _current_call.set(call)
    try:
        yield
    finally:
        call.event = None
        _call_by_tx.pop(id(tx), None)
        _current_call.reset(token)


def handled_event(tx: object) -> Event[Any] | None:
    call = _call_by_tx.get(id(tx)) or _current_call.get()
    return call.event if call else None


def headers_with_trace(message: Message, tx: object) -> Mapping[str, str]:
    """Adds the trace context, unless the caller has set one or there is no room."""
    headers = message._headers
    event = handled_event(tx)
    context = _context(event)
    if not context or any(name.lower() in TRACE_HEADERS for name in headers) or _may_be_near_limit(message):
        return headers
    # In a handler, the database needs one for outbox-cause.
    room = max(0, _MAX_HEADERS - len(headers.keys() - {BODY_HEADER}) - (1 if event else 0))
    return {**headers, **{name: context[name] for name in TRACE_HEADERS[:room] if context.get(name)}}


def _context(event: Event[Any] | None) -> dict[str, str]:
    active: dict[str, str] = {}
    if _propagator is not None:
        _propagator.inject(active)
    if event and event.traceparent and _trace_id(event.traceparent) != _trace_id(active.get("traceparent", "")):
        return {"traceparent": event.traceparent, "tracestate": event.tracestate or ""}
    return active


def _trace_id(traceparent: str) -> str:
    return traceparent[3:35]


def _may_be_near_limit(message: Message) -> bool:
    """PostgreSQL prints JSON with a space after each comma and colon."""
    text = message.type.aggregate_type + message.type.name + message._json + json.dumps(message._headers)
    return len(text.encode(errors="replace")) + text.count(",") + text.count(":") > _MAX_TRACED_BYTES

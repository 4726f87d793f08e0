"""Routes each verified event to its handler function."""

import asyncio
import dataclasses
import inspect
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, nullcontext
from datetime import timedelta
from typing import Any, ClassVar, cast

from . import _sync
from ._async_calls import finishing_calls
from ._attempt import Attempt
from ._batch import Clock, apply_each, batch_response
from ._drivers import Driver, driver_for
from ._envelope import MAX_BATCH, Envelope, RequestError, Verifier, is_batch, read_envelopes
from ._errors import TransactionError, UnknownEventTypeError
from ._events import Event, EventType
from ._http import AsgiApp, Response, WsgiApp, failure
from ._receive import ExternalEvent, store
from ._schema import Schema
from ._tracing import in_trace_of

DEFAULT_TIMEOUT = timedelta(seconds=10)


class BaseInbox[Tx, Result: Awaitable[None] | None](ABC):
    """What `Inbox` and `AsyncInbox` share. `Result` is what a handler function returns."""

    _is_async: ClassVar[bool]
    # By event type and aggregate type, or None for any. The value None stands for an ignored event.
    _routes: dict[tuple[str, str | None], tuple[EventType[Any], Callable[[Event[Any], Tx], Any]] | None]

    def __init__(
        self, connect: object, secrets: str | Iterable[str], schema: str, timeout: timedelta, batching: bool
    ) -> None:
        if not callable(connect):
            raise TypeError(
                "pass a function such as pool.connection, pool.acquire or engine.connect, or a sessionmaker"
            )
        if not isinstance(timeout, timedelta) or not timedelta() < timeout <= timedelta(hours=1):
            raise ValueError("timeout must be a positive timedelta of at most 1 hour")
        self._verifier = Verifier(secrets)
        self._schema = Schema(schema, "inbox")
        self._timeout = timeout.total_seconds()
        self._batching = batching
        self._routes = {}

    def on[P](
        self, event_type: EventType[P]
    ) -> Callable[[Callable[[Event[P], Tx], Result]], Callable[[Event[P], Tx], Result]]:
        """Decorates the handler function of an event type.

        The function gets `(event, tx)`. If it returns, its changes commit with the record that the
        event was applied. If it raises, both roll back.
        """
        if not isinstance(event_type, EventType):
            raise TypeError("name the event type: @inbox.on(EVENT_TYPE)")

        def register(function: Callable[[Event[P], Tx], Result]) -> Callable[[Event[P], Tx], Result]:
            if inspect.iscoroutinefunction(function) and not self._is_async:
                raise TypeError(f"the function for {event_type.name} is async: use AsyncInbox, or a plain def")
            if inspect.isfunction(function) and not inspect.iscoroutinefunction(function) and self._is_async:
                raise TypeError(f"the function for {event_type.name} is blocking: use Inbox, or an async def")
            self._routes[self._unused_route(event_type)] = (event_type, function)
            return function

        return register

    def ignore(self, *event_types: EventType[Any] | str) -> None:
        """Accepts these events without an effect. Any other without a function fails, and is retried.

        A name covers every aggregate type that has no function for it.
        """
        for event_type in event_types:
            self._routes[self._unused_route(event_type)] = None

    def _unused_route(self, event: EventType[Any] | str) -> tuple[str, str | None]:
        route = (event, None) if isinstance(event, str) else (event.name, event.aggregate_type)
        if route in self._routes:
            raise ValueError(f"{route[0]} has a function already, or is ignored: do all of its work in one function")
        return route

    @abstractmethod
    def _connection(self) -> AbstractAsyncContextManager[Tx]: ...

    def _allows_several(self) -> bool:
        """Whether the request that starts now may apply more than its first message."""
        return True

    def _driver(self, tx: object) -> Driver:
        return driver_for(tx, is_async=self._is_async, remedy=f"use {'Inbox' if self._is_async else 'AsyncInbox'}")

    async def _check(self) -> None:
        handled = [name for (name, _), function in self._routes.items() if function]
        async with self._connection() as tx:
            await self._schema.check_at_startup(self._driver(tx))
            await self._schema.check_event_types(self._driver(tx), handled)

    async def _receive(self, event: ExternalEvent, is_skipped: bool = False) -> bool:
        async with self._connection() as tx:
            return await store(self._driver(tx), self._schema, self._timeout, event, is_skipped)

    async def _receive_or_skip(self, event: ExternalEvent) -> bool:
        if not self._routes:
            raise ValueError(
                "this inbox has no function, so it would skip every event: call receive_or_skip on the inbox "
                "that handles them, or call receive"
            )
        routes = [(event.type, event.aggregate_type), (event.type, None)]
        return await self._receive(event, is_skipped=not any(known in routes for known in self._routes))

    async def _respond(self, clock: Clock, body: bytes, headers: Mapping[str, str]) -> Response:
        allows_several = self._allows_several()
        announcement = {}
        try:
            self._verifier.verify(body, headers)
            if self._batching and allows_several:
                announcement["Outbox-Batch"] = str(MAX_BATCH)
            envelopes = read_envelopes(body)
        except RequestError as error:
            return failure(error.status, str(error), announcement)
        results = await apply_each(envelopes, clock, self._transact, allows_several=allows_several)
        # The first message always starts, so a single one has a result.
        response = batch_response(results) if is_batch(body) else cast(Response, results[0])
        return response._replace(headers=response.headers | announcement)

    async def _transact(self, envelope: Envelope, clock: Clock) -> Response:
        attempt = Attempt(self._schema, clock)
        limit = asyncio.timeout(clock.remaining()) if self._is_async else nullcontext()
        try:
            async with limit, self._connection() as tx:
                if not await self._driver(tx).can_commit():
                    raise TransactionError(
                        "a transaction is open already, and would commit after the response: give the inbox "
                        "engine.connect instead of engine.begin, and exempt its route from transaction middleware. "
                        "In a test, use ordered_outbox.testing"
                    )
                await self._apply(attempt, tx, envelope)
        except Exception as error:
            return attempt.response(error)
        return attempt.response(None)

    async def _apply(self, attempt: Attempt, tx: Tx, envelope: Envelope) -> None:
        # The trace lasts through the commit, whose flush, listeners and callbacks can enqueue.
        driver = self._driver(tx)
        with in_trace_of(envelope.event, driver.identify(tx)):
            await attempt.apply(driver, envelope.key, lambda: self._handle(envelope.event, tx))

    async def _handle(self, event: Event[Any], tx: Tx) -> None:
        route = self._routes.get((event.type, event.aggregate_type))
        if route is None:
            if {(event.type, event.aggregate_type), (event.type, None)} & self._routes.keys():
                return
            raise UnknownEventTypeError(
                f"{event.type} has no function for the aggregate type {event.aggregate_type}: "
                "add one with inbox.on, or call inbox.ignore"
            )
        event_type, function = route
        result = function(dataclasses.replace(event, payload=event_type._decode(event.payload)), tx)
        if self._is_async:
            async with finishing_calls(self._driver(tx).identify(tx)):
                result = await result
        # An error response, a generator or a coroutine would otherwise count as success.
        if result is not None:
            if inspect.iscoroutine(result):
                result.close()
            raise TypeError(
                f"the function for {event.type} returned a {type(result).__name__}: "
                "it must finish its work and return None, or raise"
            )


class Inbox[Tx](BaseInbox[Tx, None]):
    """Applies each event once, with blocking handler functions.

    `connect()` lends a connection or session on which no transaction has begun: pass psycopg's
    `pool.connection`, or SQLAlchemy's `engine.connect` or a `sessionmaker`.

    `secrets` verify the signature; a string may have several, separated by whitespace. After
    `timeout`, nothing is committed. Keep it at or below the dispatcher's `--publish-timeout`.

    With `batching`, a request can have several events. Each has a transaction of its own, and
    `timeout` covers the whole request.
    """

    _is_async = False

    def __init__(
        self,
        connect: Callable[[], AbstractContextManager[Tx]],
        *,
        secrets: str | Iterable[str],
        schema: str = "inbox",
        timeout: timedelta = DEFAULT_TIMEOUT,
        batching: bool = True,
    ) -> None:
        super().__init__(connect, secrets, schema, timeout, batching)
        self._connect = connect
        self.wsgi = WsgiApp(self.respond)
        """The WSGI application."""
        self.asgi = AsgiApp(self._respond_in_thread, self._timeout)
        """The ASGI application. It runs each request in a thread of the loop's default executor."""

    def check(self) -> None:
        """For startup: raises `OutdatedSchemaError` if a function could get no event, and logs a missing migration."""
        _sync.run(self._check())

    def receive(
        self, *, source: str, id: str, aggregate_type: str, aggregate_id: str, type: str, body: str | bytes
    ) -> bool:
        """Stores an external event, such as a provider's webhook, and commits. The dispatcher then delivers it.

        Returns false for a repeat of `source` and `id`.
        Acknowledge it either way. `body` is text or UTF-8 bytes. It needs the inbox's receiver role.

        Raises `InvalidMessageError` if an argument breaks a limit, and `TransactionError` if a
        transaction is open on the inbox's connection.
        """
        return _sync.run(self._receive(ExternalEvent(source, id, aggregate_type, aggregate_id, type, body)))

    def receive_or_skip(
        self, *, source: str, id: str, aggregate_type: str, aggregate_id: str, type: str, body: str | bytes
    ) -> bool:
        """Like `receive`, but an event that this inbox neither handles nor ignores is stored as skipped.

        So a provider's new event type blocks nothing. `outbox status` counts such events, and
        `outbox unskip` has them applied later.
        """
        return _sync.run(self._receive_or_skip(ExternalEvent(source, id, aggregate_type, aggregate_id, type, body)))

    def respond(self, body: bytes, headers: Mapping[str, str]) -> Response:
        """Handles a request in any framework. `body` must be the raw bytes."""
        return _sync.run(self._respond(Clock(self._timeout), body, headers))

    async def _respond_in_thread(self, body: bytes, headers: Mapping[str, str]) -> Response:
        # Made here, so that the wait for a thread counts toward the timeout.
        clock = Clock(self._timeout)
        return await asyncio.to_thread(lambda: _sync.run(self._respond(clock, body, headers)))

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[Tx]:
        with self._connect() as tx:
            yield tx


class AsyncInbox[Tx](BaseInbox[Tx, Awaitable[None]]):
    """An `Inbox` with `async def` handler functions, which are cancelled at the timeout.

    As `connect`, pass psycopg's `pool.connection`, asyncpg's `pool.acquire`, or SQLAlchemy's
    `engine.connect` or an `async_sessionmaker`.
    """

    _is_async = True

    def __init__(
        self,
        connect: Callable[[], AbstractAsyncContextManager[Tx]],
        *,
        secrets: str | Iterable[str],
        schema: str = "inbox",
        timeout: timedelta = DEFAULT_TIMEOUT,
        batching: bool = True,
    ) -> None:
        super().__init__(connect, secrets, schema, timeout, batching)
        self._connect = connect
        self.asgi = AsgiApp(self.respond, self._timeout)
        """The ASGI application."""

    async def check(self) -> None:
        """For startup: raises `OutdatedSchemaError` if a function could get no event, and logs a missing migration."""
        await self._check()

    async def receive(
        self, *, source: str, id: str, aggregate_type: str, aggregate_id: str, type: str, body: str | bytes
    ) -> bool:
        """Stores an external event and commits, as `Inbox.receive` does."""
        return await self._receive(ExternalEvent(source, id, aggregate_type, aggregate_id, type, body))

    async def receive_or_skip(
        self, *, source: str, id: str, aggregate_type: str, aggregate_id: str, type: str, body: str | bytes
    ) -> bool:
        """Stores an external event, as skipped if it has no function, as `Inbox.receive_or_skip` does."""
        return await self._receive_or_skip(ExternalEvent(source, id, aggregate_type, aggregate_id, type, body))

    async def respond(self, body: bytes, headers: Mapping[str, str]) -> Response:
        """Handles a request in any framework. `body` must be the raw bytes."""
        return await self._respond(Clock(self._timeout), body, headers)

    def _connection(self) -> AbstractAsyncContextManager[Tx]:
        return self._connect()

"""The ASGI and WSGI applications of an inbox."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, MutableMapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, NamedTuple
from wsgiref.types import StartResponse, WSGIEnvironment

from ._envelope import MAX_BODY

type AsgiMessage = MutableMapping[str, Any]
type Receive = Callable[[], Awaitable[AsgiMessage]]
type Send = Callable[[AsgiMessage], Awaitable[None]]


class Response(NamedTuple):
    """The HTTP response for the dispatcher. Send all three parts unchanged."""

    body: bytes
    status: int
    headers: dict[str, str]


def failure(status: int, reason: str, headers: Mapping[str, str] | None = None) -> Response:
    body = reason[:2000].encode(errors="replace")
    return Response(body, status, {"Content-Type": "text/plain; charset=utf-8", **(headers or {})})


def only_post() -> Response:
    return failure(405, "this endpoint accepts only POST", {"Allow": "POST"})


class WsgiApp:
    def __init__(self, respond: Callable[[bytes, Mapping[str, str]], Response]) -> None:
        self._respond = respond

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        response = self._post(environ) if environ["REQUEST_METHOD"] == "POST" else only_post()
        start_response(f"{response.status} {HTTPStatus(response.status).phrase}", list(response.headers.items()))
        return [response.body]

    def _post(self, environ: WSGIEnvironment) -> Response:
        headers = {name[5:].replace("_", "-"): value for name, value in environ.items() if name.startswith("HTTP_")}
        length = headers["content-length"] = environ.get("CONTENT_LENGTH", "")
        # Without a length, reading would block, unless the server marks the end of the input.
        remaining = int(length) if length.isdecimal() else MAX_BODY + 1 if environ.get("wsgi.input_terminated") else 0
        remaining = min(remaining, MAX_BODY + 1)
        body = bytearray()
        while len(body) < remaining and (chunk := environ["wsgi.input"].read(remaining - len(body))):
            body += chunk
        return self._respond(bytes(body), headers)


class AsgiApp:
    """A class, because Starlette would call a plain function with a Request."""

    def __init__(self, respond: Callable[[bytes, Mapping[str, str]], Awaitable[Response]], timeout: float) -> None:
        self._respond, self._timeout = respond, timeout

    async def __call__(self, scope: AsgiMessage, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            raise ValueError("the inbox serves only HTTP")
        if scope["method"] == "POST":
            headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
            response = await self._respond(await self._read(receive), headers)
        else:
            response = only_post()
        fields = [(name.lower().encode(), value.encode()) for name, value in response.headers.items()]
        await send({"type": "http.response.start", "status": response.status, "headers": fields})
        await send({"type": "http.response.body", "body": response.body})

    async def _read(self, receive: Receive) -> bytes:
        """An incomplete body fails verification."""
        body, has_more = bytearray(), True
        # `receive` never returns if a middleware has consumed the body.
        with suppress(TimeoutError):
            async with asyncio.timeout(self._timeout / 2):
                while has_more and len(body) <= MAX_BODY:
                    message = await receive()
                    body += message.get("body", b"")
                    has_more = message.get("more_body", False)
        return bytes(body)

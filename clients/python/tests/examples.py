"""Runs an example service with `outbox dev`. OUTBOX_PROGRAM is the path of the program."""

import http.client
import json
import os
import shlex
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from support import new_database


class Example(NamedTuple):
    """The outbox's schema, and two shell commands. `serve` listens on $PORT."""

    schema: str
    prepare: str
    serve: str


EXAMPLES = {
    "django": Example(
        schema="public",
        prepare="python manage.py migrate && python manage.py test",
        serve="python manage.py runserver --noreload 127.0.0.1:$PORT",
    ),
    "fastapi": Example(
        schema="messages",
        prepare="alembic upgrade head && pytest -q",
        serve="uvicorn shop:app --host 127.0.0.1 --port $PORT",
    ),
}


def eventually[T](probe: Callable[[], T]) -> T:
    deadline = time.monotonic() + 60
    while not (result := probe()):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    return result


def post(port: int, path: str) -> int | None:
    """The response's status, or None if nothing listens yet."""
    with suppress(ConnectionRefusedError), closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as client:
        client.request("POST", path)
        return client.getresponse().status
    return None


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@contextmanager
def running(example: Example, folder: Path, scripts: Path) -> Iterator[tuple[int, psycopg.Connection[Any]]]:
    """Yields the service's port and a connection to its database. `scripts` has Python and its programs."""
    port = free_port()
    with ExitStack() as cleanup:
        url = cleanup.enter_context(new_database())
        env = {**os.environ, "DATABASE_URL": url, "PORT": str(port), "PATH": f"{scripts}:{os.environ['PATH']}"}

        def start(script: str, **options: Any) -> subprocess.Popen[bytes]:
            process = cleanup.enter_context(subprocess.Popen(["bash", "-ec", script], cwd=folder, env=env, **options))
            cleanup.callback(process.terminate)
            return process

        # This comes before the program, which would otherwise install the schemas itself.
        assert start(f"export WEBHOOK_SECRET=whsec_dGVzdA==; {example.prepare}").wait(120) == 0
        options = f"--json --schema {example.schema} --webhook http://127.0.0.1:{port}/events"
        program = start(f"exec {shlex.quote(os.environ['OUTBOX_PROGRAM'])} dev {options}", stdout=subprocess.PIPE)
        assert json.loads(program.stdout.readline())
        start(f". .outbox/env; exec {example.serve}")
        yield port, cleanup.enter_context(psycopg.connect(url, autocommit=True))


def assert_books_a_payment(example: Example, folder: Path, scripts: Path) -> None:
    with running(example, folder, scripts) as (port, database):
        assert eventually(lambda: post(port, "/orders/42/pay")) == 204
        eventually(lambda: database.execute("SELECT 1 FROM inbox.outbox WHERE status = 'done'").fetchone())
        assert database.execute('SELECT "order", cents FROM shop_booking').fetchall() == [("order-42", 1999)]

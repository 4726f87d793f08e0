"""Runs one recipe.

Each recipe gets an empty database and an empty test database. Its own migration tool installs the
output of `outbox migrate --print`. Its tests run twice: they must not connect to the service's
database, and must not see each other's messages.

Then the service places three orders, and `outbox run --drain` sends the messages. The consumer gets
the last one twice and the second one late, which is then admitted.
"""

import dataclasses
import hashlib
import json
import os
import pathlib
import signal
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
TARGET = HERE.parents[1] / "target"
# What `place` asks for.
CENTS = [100, 200, 300]


class Failure(Exception):
    """What went wrong, for the last line of a recipe."""


@dataclasses.dataclass(frozen=True)
class Recipe:
    """Commands for bash in the recipe's folder. `program` knows `place`, and `consume` for lines on standard input."""

    needs: list[str]
    install: list[str]
    migrate: list[str]
    test: str = ""
    program: str = ""
    proves: str = ""
    # Where the output of `outbox migrate --print` goes.
    script: str = "outbox.sql"
    # What sets up the test database, if not the first command of `migrate`.
    prepare_tests: str = ""
    # Inbox recipes: serves HTTP on $PORT; calls the Lambda function, if any, with the event on standard input.
    handler: str = ""
    fill: str = ""


class Run:
    """One recipe, with a database and a queue of its own."""

    def __init__(self, name: str, recipe: Recipe) -> None:
        self.recipe = recipe
        self.folder = HERE / name
        self.kept = TARGET / "recipes" / name
        self.kept.mkdir(parents=True, exist_ok=True)
        self.log = self.kept / "log"
        self.log.write_text("")
        self.database = f"recipe_{name}"
        server = os.environ["DATABASE_URL"]
        url = urllib.parse.urlsplit(f"{server.rpartition('/')[0]}/{self.database}")
        test_url = url._replace(path=f"/test_{self.database}")
        self.env = os.environ | {
            "DATABASE_URL": url.geturl(),
            "TEST_DATABASE_URL": test_url.geturl(),
            "KEPT": str(self.kept),
            "SERVER_URL": server,
        }

    def command(self, line: str, given: str = "", timeout: int = 300) -> str:
        """What the command writes to standard output."""
        with self.log.open("a") as log:
            log.write(f"$ {line}\n")
            log.flush()
            with subprocess.Popen(
                ["bash", "-o", "pipefail", "-c", line],
                cwd=self.folder,
                env=self.env,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            ) as process:
                try:
                    said, _ = process.communicate(given, timeout)
                except BaseException as error:
                    os.killpg(process.pid, signal.SIGKILL)
                    if isinstance(error, subprocess.TimeoutExpired):
                        raise Failure(f"`{line}` took longer than {timeout} s") from None
                    raise
            log.write(said)
        if process.returncode != 0:
            raise Failure(f"`{line}` failed with exit code {process.returncode}")
        return said

    def install(self) -> None:
        """Only after a change of what is to be installed."""
        locks = [path for name in ("package-lock.json", "requirements.txt") if (path := self.folder / name).exists()]
        wanted = hashlib.sha256(b"".join(path.read_bytes() for path in locks)).hexdigest()
        stamp = self.kept / "installed"
        if not stamp.exists() or stamp.read_text() != wanted:
            for line in self.recipe.install:
                self.command(line, timeout=900)
            stamp.write_text(wanted)

    def run(self) -> str:
        """The last line of a recipe that works."""
        # Rails needs a pg_dump as new as the server.
        postgres = self.on_server("SELECT setting FROM pg_config WHERE name = 'BINDIR'")
        folders = [self.kept / "venv/bin", TARGET / "debug", postgres, os.environ["PATH"]]
        self.env["PATH"] = os.pathsep.join(map(str, folders))
        self.install()
        for database in (self.database, f"test_{self.database}"):
            self.on_server(f'DROP DATABASE IF EXISTS "{database}" WITH (FORCE); CREATE DATABASE "{database}"')
        self.print_script()
        for line in self.recipe.migrate:
            self.command(line)
        return self.prove()

    def prove(self) -> str:
        """Exercises the installed recipe."""
        self.test()
        said = self.deliver() if self.recipe.program else self.recipe.proves
        return f"{said}, test passed"

    def on_server(self, sql: str) -> str:
        """Runs SQL outside the recipe's databases."""
        return self.command("psql -XAtq -v ON_ERROR_STOP=1 $SERVER_URL", sql).strip()

    def schemas(self) -> list[str]:
        """The options of each `outbox migrate`. Usually a consumer has a database of its own."""
        consumer = "--schema messages --consumer"
        return ["--schema messages", consumer] if self.recipe.program else [consumer]

    def print_script(self) -> None:
        """One file for all schemas."""
        (self.folder / self.recipe.script).write_text("")
        for options in self.schemas():
            self.command(f"outbox migrate --print {options} >>{self.recipe.script}")

    def test(self) -> None:
        """A test expects only its own messages, so the second run fails if the first leaks any."""
        self.on_server(f'ALTER DATABASE "{self.database}" ALLOW_CONNECTIONS false')
        try:
            self.command(self.recipe.prepare_tests or f"DATABASE_URL=$TEST_DATABASE_URL; {self.recipe.migrate[0]}")
            self.command(self.recipe.test)
            self.command(self.recipe.test)
        finally:
            self.on_server(f'ALTER DATABASE "{self.database}" ALLOW_CONNECTIONS true')

    def deliver(self) -> str:
        """Three orders on their way from the service to the consumer."""
        self.command(f"{self.recipe.program} place")
        with Queue(self.database) as queue:
            self.command(f"outbox check --schema messages --queue-url {queue.url}")
            self.command(f"outbox run --schema messages --drain --listen off --queue-url {queue.url}")
            messages = list(queue.receive_all())
        cents = [json.loads(message["Body"])["cents"] for message in messages]
        if cents != CENTS:
            raise Failure(f"the queue has the orders {cents}, not {CENTS}")

        first, second, third = messages
        self.consume([first, third, third, second], ["new", "new", "duplicate", "late"])
        self.command("outbox consumer admit 1 --schema messages --reason 'sums do not depend on order'")
        self.consume([], ["new"])
        self.command("outbox consumer late --schema messages")
        spent = self.command("psql -XAtq $DATABASE_URL -c 'SELECT sum(cents) FROM spent'").strip()
        if spent != str(sum(CENTS)):
            raise Failure(f"the consumer added {spent}, not {sum(CENTS)}")
        return f"{len(CENTS)} orders, {len(messages)} messages in order, 1 duplicate dropped, 1 late message admitted"

    def consume(self, messages: list[dict[str, Any]], expected: list[str]) -> None:
        """The consumer applies what is admitted, then these messages."""
        lines = "".join(json.dumps(message) + "\n" for message in messages)
        said = self.command(f"{self.recipe.program} consume", lines).split()
        if said != expected:
            raise Failure(f"the consumer reported {said}, not {expected}")


class Queue:
    """A FIFO queue that ends with its block. LocalStack verifies no signature, so no AWS SDK is needed."""

    def __init__(self, name: str) -> None:
        attributes = {"FifoQueue": "true"}
        # a new name, because SQS remembers what it got in the last five minutes
        created = self.ask("CreateQueue", QueueName=f"{name}-{time.time_ns()}.fifo", Attributes=attributes)
        self.url: str = created["QueueUrl"]

    def __enter__(self) -> Queue:
        return self

    def __exit__(self, *_: object) -> None:
        self.ask("DeleteQueue", QueueUrl=self.url)

    def ask(self, action: str, **request: object) -> dict[str, Any]:
        """One request to SQS."""
        headers = {
            "Authorization": "AWS4-HMAC-SHA256 Credential=test/20250101/us-east-1/sqs/aws4_request,"
            " SignedHeaders=host, Signature=0",
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"AmazonSQS.{action}",
        }
        http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        asked = urllib.request.Request(os.environ["AWS_ENDPOINT_URL"], json.dumps(request).encode(), headers)
        with http.open(asked, timeout=30) as answer:
            response: dict[str, Any] = json.loads(answer.read() or "{}")
            return response

    def receive_all(self) -> Iterator[dict[str, Any]]:
        """Until the queue is empty."""
        names = {"MessageAttributeNames": ["All"], "MessageSystemAttributeNames": ["All"]}
        while messages := self.ask("ReceiveMessage", QueueUrl=self.url, **names).get("Messages"):
            for message in messages:
                yield message
                self.ask("DeleteMessage", QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])

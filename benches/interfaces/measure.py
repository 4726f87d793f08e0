"""What every part shares: the two databases, a stopwatch, and a row of the result."""

import contextlib
import os
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import psycopg

REPEATS = 5


@dataclass(frozen=True)
class Row:
    """Times are in seconds. `plain` is that of plain SQL which reads or writes the rows of the large input."""

    interface: str
    operation: str
    small: float
    large: float
    plain: float
    peak_mebibytes: float | None = None

    @property
    def ratio(self) -> float:
        """The work needs the fixed cost, which the small input shows, and the plain SQL."""
        return self.large / (self.small + self.plain)


def once(work: Callable[[], object]) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def median(work: Callable[[], object]) -> float:
    """Work that takes over a second runs only once."""
    first = once(work)
    return first if first > 1 else statistics.median(once(work) for _ in range(REPEATS))


@dataclass(frozen=True)
class Database:
    program: str
    url: str
    size: int

    def connect(self) -> psycopg.Connection[tuple[object, ...]]:
        return psycopg.connect(self.url, autocommit=True)

    def value(self, query: str) -> str:
        with self.connect() as connection:
            return str(connection.execute(query).fetchall()[0][0])

    def environment(self) -> dict[str, str]:
        return {"DATABASE_URL": self.url, "CONSUMER_DATABASE_URL": self.url, "OUTBOX_BY": "benchmark"}

    def time_plain(self, statement: str) -> float:
        """It includes the connection, as a command's time does. What the statement writes is rolled back."""

        def run() -> None:
            with self.connect() as connection, connection.transaction(force_rollback=True):
                connection.execute(statement)

        if statement.startswith("SELECT"):
            return median(run)

        seconds = once(run)
        with self.connect() as connection:
            connection.execute("VACUUM")
        return seconds


@contextlib.contextmanager
def loaded(program: str, size: int) -> Iterator[Database]:
    """A database of its own, with the rows of tables.sql."""
    server = urlsplit(os.environ["DATABASE_URL"])
    name = f"outbox_bench_interfaces_{os.getpid()}_{size}"
    database = Database(program, server._replace(path=name).geturl(), size)

    with psycopg.connect(server.geturl(), autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name}")
        try:
            for options in ([], ["--inbox", "--schema=billing"]):
                subprocess.check_output([program, "migrate", *options], env=database.environment())
            with database.connect() as connection:
                connection.execute(f"SET bench.size = {size}")
                connection.execute(Path(__file__).with_name("tables.sql").read_text())
                connection.execute("VACUUM ANALYZE")
                connection.execute("CHECKPOINT")
            yield database
        finally:
            admin.execute(f"DROP DATABASE {name} WITH (FORCE)")


def peak_mebibytes(pid: int) -> float:
    """Of a running process."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024

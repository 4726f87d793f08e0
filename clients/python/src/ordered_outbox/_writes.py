"""Records in which transaction each change and message is written, while a test helper watches."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

_WRITE = re.compile(r"(?:^|[();]|\*/)\s*(?:INSERT\s+INTO|UPDATE|DELETE\s+FROM|MERGE\s+INTO)\s+([^\s(]+)", re.I | re.M)


@dataclass(frozen=True)
class Unit:
    """What commits together in production. In a test, several can share one outer transaction."""

    database: str
    """The library's name for it."""
    connection: object
    transaction: object


@dataclass(frozen=True)
class Enqueued:
    unit: Unit | None
    """None if the library does not show its statements."""
    is_in_handler: bool
    needs_no_change: bool


@dataclass(eq=False)
class Writes:
    tables: dict[Unit, set[str]] = field(default_factory=dict)
    messages: dict[tuple[str, int], Enqueued] = field(default_factory=dict)
    """By schema and id."""
    uncommitted: set[object] = field(default_factory=set)
    """The transactions that an ORM has begun during the recording, and not committed."""

    def note_statement(self, unit: Unit, sql: str) -> None:
        if tables := _WRITE.findall(re.sub(r"'[^']*'", "''", sql)):
            self.tables.setdefault(unit, set()).update(table.replace('"', "") for table in tables)


recordings: list[Writes] = []


@contextmanager
def recording() -> Iterator[Writes]:
    recordings.append(writes := Writes())
    try:
        yield writes
    finally:
        recordings.remove(writes)

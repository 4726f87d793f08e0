"""The schema's name in SQL, its migration, and the check of its version."""

import json
import logging
import re
from collections.abc import Iterable, Iterator
from functools import cache
from importlib import resources
from typing import NamedTuple

from ._drivers import Driver
from ._errors import OutdatedSchemaError

log = logging.getLogger("ordered_outbox")

FIRST_VERSION = 37
"""The oldest version that a migration can install. Committed migrations name it."""

REQUIRED_VERSION = 50
"""The oldest version that this package works with."""

# It added outbox_discarded_among.
_EVENT_TYPES_VERSION = 63

_LAST_VERSION = re.compile(r"(?<=last_version CONSTANT integer := )\d+")
_TITLE = re.compile(r"^-- ordered_outbox: (outbox|inbox) (\d+) in (.+)$", re.MULTILINE)

# Unlike the rows of outbox_migrations, this default is readable by every role, and survives a schema-only dump.
_VERSION = """
SELECT coalesce(pg_get_expr(d.adbin, d.adrelid), '0'),
       CASE WHEN EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS o ON o.oid = t.tgrelid
                         WHERE t.tgname = 'outbox_inbox' AND o.relname = 'outbox' AND o.relnamespace = n.oid)
            THEN 'inbox' ELSE 'outbox' END
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'version'
LEFT JOIN pg_attrdef AS d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
WHERE n.nspname = CAST($1 AS text) AND c.relname = 'outbox_migrations'
"""

_DISCARDED = (
    "SELECT {}.outbox_discarded_among(ARRAY(SELECT jsonb_array_elements_text(CAST(CAST($1 AS text) AS jsonb))))"
)


def outbox_sql(schema: str = "public", *, version: int) -> str:
    """One statement that installs or upgrades an outbox. It is safe to repeat. Run it without parameters.

    It stops at `version`, so a migration means the same after you upgrade this package.
    """
    return Schema(schema, "outbox").migration(version)


def inbox_sql(schema: str = "inbox", *, version: int) -> str:
    """`outbox_sql` for an inbox."""
    return Schema(schema, "inbox").migration(version)


@cache
def sql_file(name: str) -> str:
    return resources.files("ordered_outbox").joinpath("sql", f"{name}.sql").read_text(encoding="utf-8")


@cache
def newest_version() -> int:
    [version] = _LAST_VERSION.findall(sql_file("outbox"))
    return int(version)


class Installation(NamedTuple):
    kind: str
    schema: str
    version: int


def installed_by(script: str) -> Iterator[Installation]:
    """Recognizes the results of `outbox_sql` and `inbox_sql`, also in a squashed migration."""
    for kind, version, escaped in _TITLE.findall(script):
        yield Installation(kind, re.sub(r"\\(\w{4})", lambda code: chr(int(code[1], 16)), escaped), int(version))


def outdated(installations: Iterable[Installation]) -> list[Installation]:
    """The latest installation of each schema, if this package has a newer version."""
    latest = {installation[:2]: installation for installation in sorted(installations)}
    return [installation for installation in latest.values() if installation.version < newest_version()]


class Schema:
    def __init__(self, name: str, kind: str) -> None:
        if not 0 < len(name.encode()) < 64 or "\0" in name:
            raise ValueError("a schema's name must have 1 to 63 bytes, and no NUL")
        self._name, self._kind = name, kind
        self._version = 0
        # A handler of stored-once messages uses the schema of an outbox.
        self._has_outbox = False
        self.identifier = 'U&"' + self._escaped("\\") + '"'

    def _escaped(self, prefix: str) -> str:
        """Unicode escapes hide quotes from PostgreSQL, and `%`, `:` and `$` from the drivers."""
        return re.sub(r"(?a)(?!\w)[\x01-\x7f]", lambda match: f"{prefix}{ord(match[0]):04x}", self._name)

    def migration(self, version: int) -> str:
        if type(version) is not int or not FIRST_VERSION <= version <= newest_version():
            raise ValueError(
                f"version must be an integer from {FIRST_VERSION} to {newest_version()}: "
                "for a later one, upgrade ordered-outbox"
            )
        script = _LAST_VERSION.sub(str(version), sql_file(self._kind), count=1)
        title = f"-- ordered_outbox: {self._kind} {version} in " + self._escaped("\\")
        return title + "\n" + script.replace("'OUTBOX_SCHEMA'", "E'" + self._escaped("\\u") + "'", 1)

    async def check(self, driver: Driver) -> None:
        if self._version >= REQUIRED_VERSION:
            return
        rows = await driver.fetch(_VERSION, self._name)
        if not rows:
            remedy = self._remedy()
            if self._kind == "inbox" and self._name != "inbox":
                remedy += "; if it is your outbox's schema, install only the outbox"
            raise OutdatedSchemaError(f"schema {self._name!r} has no {self._kind}: correct the name, {remedy}")
        self._has_outbox = rows[0][1] == "outbox"
        if (version := int(rows[0][0])) < REQUIRED_VERSION:
            found = f"version {version}" if version else "an old version"
            raise OutdatedSchemaError(
                f"schema {self._name!r} has {found}, but this package needs {REQUIRED_VERSION}: {self._remedy()}"
            )
        self._version = version

    async def check_at_startup(self, driver: Driver) -> None:
        self._version = 0
        # In a block of its own, so that it leaves no transaction open.
        async with driver.transaction():
            await self.check(driver)
        if self._version < newest_version():
            log.warning(
                "schema %r has version %d, which is not the newest: %s", self._name, self._version, self._remedy()
            )

    async def check_event_types(self, driver: Driver, handled: list[str]) -> None:
        """Raises if the inbox would discard an event type that has a function."""
        if self._version < _EVENT_TYPES_VERSION:
            return
        async with driver.transaction():
            [(problem,)] = await driver.fetch(_DISCARDED.format(self.identifier), json.dumps(handled))
        if problem:
            raise OutdatedSchemaError(problem)

    def _remedy(self) -> str:
        kind = "outbox" if self._has_outbox else self._kind
        arguments = f"({self._name!r}, version={newest_version()})"
        return (
            f"add a migration that runs {kind}_sql{arguments}, with Alembic migrate_{kind}{arguments}, "
            "or run `outbox migrate`"
        )

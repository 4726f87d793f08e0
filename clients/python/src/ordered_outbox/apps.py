"""With `"ordered_outbox"` in `INSTALLED_APPS`, Django's system check reports a missing migration."""

from collections.abc import Iterable, Iterator

from django.apps import AppConfig
from django.core import checks
from django.db.migrations import RunSQL, SeparateDatabaseAndState
from django.db.migrations.loader import MigrationLoader

from ._schema import installed_by, newest_version, outdated

__all__ = ["OrderedOutboxConfig"]


class OrderedOutboxConfig(AppConfig):
    name = "ordered_outbox"

    def ready(self) -> None:
        checks.register(_check_migrations, "ordered_outbox")


def _check_migrations(**_: object) -> list[checks.CheckMessage]:
    """Reads the migration files, since `outbox dev` may have upgraded the developer's database."""
    loader = MigrationLoader(None, load=False, ignore_no_migrations=True)
    loader.load_disk()
    scripts = (script for migration in loader.disk_migrations.values() for script in _scripts(migration.operations))
    return [
        checks.Warning(
            f"Your migrations install version {version} of the {kind} in schema {name!r}, "
            f"but this release has version {newest_version()}.",
            hint="Add a migration with the operation "
            f"migrations.RunSQL([{kind}_sql({name!r}, version={newest_version()})], migrations.RunSQL.noop)",
            id="ordered_outbox.W001",
        )
        for kind, name, version in outdated(found for script in scripts for found in installed_by(script))
    ]


def _scripts(operations: Iterable[object]) -> Iterator[str]:
    for operation in operations:
        if isinstance(operation, SeparateDatabaseAndState):
            yield from _scripts(operation.database_operations)
        elif isinstance(operation, RunSQL):
            for statement in operation.sql if isinstance(operation.sql, list | tuple) else [operation.sql]:
                yield str(statement[0] if isinstance(statement, list | tuple) else statement)

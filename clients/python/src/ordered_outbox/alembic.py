"""Call these in the `upgrade()` of an Alembic revision. To upgrade the schema, call them in a new one.

If this package has a newer version of a schema than your revisions install, `alembic check` logs a
warning, and `alembic revision --autogenerate` writes the missing call.
"""

from alembic import op

from . import _alembic_check  # noqa: F401
from ._schema import inbox_sql, outbox_sql

__all__ = ["migrate_inbox", "migrate_outbox"]


def migrate_outbox(schema: str = "public", *, version: int) -> None:
    """Installs or upgrades an outbox to `version`."""
    _execute(outbox_sql(schema, version=version))


def migrate_inbox(schema: str = "inbox", *, version: int) -> None:
    """Installs or upgrades an inbox to `version`."""
    _execute(inbox_sql(schema, version=version))


def _execute(sql: str) -> None:
    # op.execute would take `:name` for a parameter, and with --sql it would double each `%`.
    context = op.get_context()
    if context.as_sql:
        context.impl.static_output(sql)
    else:
        op.get_bind().exec_driver_sql(sql, execution_options={"no_parameters": True})

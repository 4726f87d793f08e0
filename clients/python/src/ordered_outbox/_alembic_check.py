"""Makes Alembic's autogeneration write the call that upgrades a schema, and `alembic check` mention it.

It reads the revisions, since the database may have other services' schemas, and `outbox dev` upgrades it.
"""

import ast
import inspect
import logging
from collections.abc import Iterator
from types import ModuleType
from typing import Any

from alembic.autogenerate import comparators, renderers
from alembic.autogenerate.api import AutogenContext
from alembic.operations import MigrateOperation
from alembic.operations.ops import OpContainer, UpgradeOps

from ._schema import Installation, newest_version, outdated

# The usual alembic.ini shows Alembic's loggers, and disables the others.
log = logging.getLogger("alembic.ordered_outbox")

_DEFAULT_SCHEMAS = {"migrate_outbox": "public", "migrate_inbox": "inbox"}


class _Upgrade(OpContainer):
    """As an empty container, it is written to a new revision, but is no difference for `alembic check`.

    The check must pass, because the package does not need the newest version.
    """

    def __init__(self, function: str, call: str) -> None:
        super().__init__()
        self.function, self.call = function, call

    def reverse(self) -> _Downgrade:
        return _Downgrade()


class _Downgrade(MigrateOperation):
    pass


@renderers.dispatch_for(_Upgrade)
def _render_upgrade(context: AutogenContext, operation: _Upgrade) -> str:
    context.imports.add(f"from ordered_outbox.alembic import {operation.function}")
    return operation.call


@renderers.dispatch_for(_Downgrade)
def _render_downgrade(context: AutogenContext, operation: _Downgrade) -> str:
    return "pass  # The schema stays, and works with earlier releases."


@comparators.dispatch_for("schema")
def _compare(context: AutogenContext, operations: UpgradeOps, schemas: object) -> Any:
    if scripts := context.migration_context.script:
        installed = (found for revision in scripts.walk_revisions() for found in _installed_by(revision.module))
        for kind, name, version in outdated(installed):
            function = f"migrate_{kind}"
            call = f"{function}({name!r}, version={newest_version()})"
            log.warning("the revisions install version %d of schema %r: for the newest, add %s", version, name, call)
            operations.ops.append(_Upgrade(function, call))


def _installed_by(revision: ModuleType) -> Iterator[Installation]:
    """Finds the calls whose arguments are literals or the module's constants."""

    def value_of(node: ast.expr) -> object:
        if isinstance(node, ast.Name):
            return getattr(revision, node.id, None)
        return node.value if isinstance(node, ast.Constant) else None

    try:
        source = inspect.getsource(revision)
    except OSError:
        # Alembic's `sourceless` mode.
        return
    for call in ast.walk(ast.parse(source)):
        match call:
            case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)) if name in _DEFAULT_SCHEMAS:
                keywords = {keyword.arg: value_of(keyword.value) for keyword in call.keywords}
                schema = value_of(call.args[0]) if call.args else keywords.get("schema", _DEFAULT_SCHEMAS[name])
                version = keywords.get("version")
                if isinstance(schema, str) and isinstance(version, int) and None not in keywords:
                    yield Installation(name.removeprefix("migrate_"), schema, version)

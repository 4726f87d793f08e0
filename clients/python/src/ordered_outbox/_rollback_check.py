"""Finds what a handler function writes outside its transaction: a rollback must leave nothing behind."""

import warnings
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from ._drivers import Driver
from ._drivers.errors import sqlstate
from ._schema import sql_file
from ._writes import Unit, Writes, recording

_SETTINGS = "SELECT current_setting('transaction_isolation'), set_config('lock_timeout', '1s', true)"
_LOCKED_OR_DROPPED = ("55P03", "42P01", "3F000")
_ISOLATE = "give each test process its own database"


class _RollBack(Exception):  # noqa: N818
    pass


@asynccontextmanager
async def _rolled_back(driver: Driver) -> AsyncIterator[None]:
    with suppress(_RollBack):
        async with driver.transaction():
            yield
            raise _RollBack


@asynccontextmanager
async def rollback_check(driver: Driver) -> AsyncIterator[None]:
    """Rolls the block back, and raises AssertionError if one of its writes is not covered by that."""
    before = await _table_states(driver)
    with recording() as writes, driver.record(writes):
        async with driver.keep_loaded(), _rolled_back(driver):
            own = await driver.unit()
            yield
    # The states show only this database, so the library's other connections are watched as well.
    if own and (elsewhere := _written_elsewhere(writes, own)):
        raise _failure(elsewhere)
    if before is None or (after := await _table_states(driver)) is None:
        return
    changed = [name for name, state in after.items() if before.get(name) != state]
    if not changed:
        return
    await driver.fetch("SELECT 1 FROM pg_sleep(1)")
    if await _table_states(driver) == after:
        raise _failure(changed)
    _warn(f"cannot tell who wrote to {', '.join(changed)}, because other tests write to this database too: {_ISOLATE}")


def _written_elsewhere(writes: Writes, own: Unit) -> list[str]:
    written = [(unit, table) for unit, tables in writes.tables.items() for table in tables]
    written += [(message.unit, "the outbox") for message in writes.messages.values() if message.unit]
    return [f"{table} (in {unit.database})" for unit, table in written if unit.connection is not own.connection]


async def _table_states(driver: Driver) -> dict[str, str] | None:
    """None, after a warning, if they cannot be read."""
    is_in_test_transaction = await driver.in_transaction()
    try:
        # The rollback releases the locks on the tables, and undoes the setting.
        async with _rolled_back(driver):
            [(isolation, _)] = await driver.fetch(_SETTINGS)
            [(query,)] = await driver.fetch(sql_file("table_states"))
            rows = await driver.fetch(query)
    except Exception as error:
        if sqlstate(error) not in _LOCKED_OR_DROPPED:
            raise
        _warn(f"cannot read a table that another session has locked or dropped: {_ISOLATE}")
        return None
    if is_in_test_transaction and isolation in ("repeatable read", "serializable"):
        _warn("cannot see other sessions' writes: run the test's transaction at READ COMMITTED")
        return None
    return {row[0]: row[1] for row in rows}


def _warn(problem: str) -> None:
    warnings.warn(f"the rollback check {problem}", stacklevel=1)


def _failure(tables: list[str]) -> AssertionError:
    return AssertionError(
        f"the handler function wrote outside its transaction, to {', '.join(sorted(set(tables)))}, so a retry would "
        "write again: use `tx`, or the same database connection. If that write is safe to repeat, pass "
        "rollback_check=False"
    )

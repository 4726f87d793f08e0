"""Finds a message that does not commit together with its change."""

import warnings
from collections.abc import Mapping

from ._writes import Enqueued, Unit, Writes

_UNKNOWN = Enqueued(unit=None, is_in_handler=False, needs_no_change=False)

_LEFT_OPEN = "a message is left in a transaction that the block began and did not commit"


def check_commits(writes: Writes, schema: str, is_open: Mapping[int, bool], has_open_change: bool) -> None:
    """`is_open` has each message's id, and whether PostgreSQL has it in a transaction that the block left open."""
    enqueued = {message_id: writes.messages.get((schema, message_id), _UNKNOWN) for message_id in is_open}
    with_messages = {message.unit for message in writes.messages.values()}
    without_messages = {unit: tables for unit, tables in writes.tables.items() if unit not in with_messages}
    for message_id, message in enqueued.items():
        # A handler's transaction is the inbox's concern, and has its record as a change.
        if message.is_in_handler:
            continue
        unit = message.unit
        has_change = unit in writes.tables or (is_open[message_id] and has_open_change)
        if is_open[message_id] or (unit and unit.transaction in writes.uncommitted):
            if not has_change:
                raise AssertionError(f"{_LEFT_OPEN}, and that has no change: enqueue before the change's commit")
            # The code may leave the commit to its caller, which the test has replaced.
            warnings.warn(f"{_LEFT_OPEN}: commit it, or begin the transaction before the block", stacklevel=1)
        if unit is None or message.needs_no_change:
            continue
        if without_messages and not has_change:
            raise AssertionError(
                f"a message commits alone in {unit.database}, and the change to {_describe(without_messages)} in "
                "another transaction: enqueue in the change's transaction, on its connection. If the message "
                "belongs to no change, pass allow_no_transaction=True"
            )
        if elsewhere := {other: names for other, names in without_messages.items() if other.database != unit.database}:
            warnings.warn(
                f"the change to {_describe(elsewhere)} does not commit with the message in {unit.database}: if the "
                "message is about that change, enqueue on its connection",
                stacklevel=1,
            )


def _describe(changes: Mapping[Unit, set[str]]) -> str:
    return ", ".join(sorted({f"{table} (in {unit.database})" for unit, tables in changes.items() for table in tables}))

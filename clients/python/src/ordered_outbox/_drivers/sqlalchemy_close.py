"""Notices a SQLAlchemy session that is closed with an uncommitted message.

A session begins a transaction by itself, so `enqueue` after the commit succeeds, and `close()` then
rolls the message back without a word.
"""

import logging
import sys
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from sqlalchemy import event
from sqlalchemy.orm import Session, SessionTransaction, SessionTransactionOrigin

from .._errors import TransactionError

log = logging.getLogger("ordered_outbox")

_UNCOMMITTED = "ordered_outbox.uncommitted"
_have_committed: weakref.WeakSet[Session] = weakref.WeakSet()

_AFTER_THE_COMMIT = (
    "a message of the type {} is lost: it was enqueued after the session's commit, and nothing committed it. "
    "Enqueue before that commit, after flush(). To discard a message, call rollback()"
)
_ALONE = (
    "a message of the type {} is lost: it was the first write of a transaction that the session began by itself, "
    "and nothing committed that. If its change was committed earlier, enqueue before that commit, after flush()"
)


@dataclass
class _Uncommitted:
    """The first message of a session's transaction that was not rolled back."""

    problem: str
    # The innermost savepoint at the time, or the transaction.
    place: SessionTransaction | None
    # Logs the problem. It also runs if the session is never closed: when it is collected, or the process ends.
    report: weakref.finalize[Any, Session]
    # Only for an AsyncSession, whose work runs where the caller's exception is not visible.
    is_failing: bool = False


def expect_commit(session: Session, facade: Any, event_type: str, *, is_first_write: bool) -> None:
    """Notes a message. `facade` is the AsyncSession, if there is one."""
    transaction = session.get_transaction()
    if _UNCOMMITTED in session.info or transaction is None:
        return
    if session in _have_committed:
        problem = _AFTER_THE_COMMIT.format(event_type)
    elif is_first_write and transaction.origin is SessionTransactionOrigin.AUTOBEGIN:
        problem = _ALONE.format(event_type)
    else:
        return

    report = weakref.finalize(session, log.error, "%s", problem)
    session.info[_UNCOMMITTED] = _Uncommitted(problem, session.get_nested_transaction() or transaction, report)
    if facade is not None and "close" not in vars(facade):
        _watch_close(facade)


@contextmanager
def own_transaction(session: Session) -> Iterator[None]:
    """A commit in this block is the package's, such as that of a test helper, and does not count."""
    had_committed = session in _have_committed
    try:
        yield
    finally:
        if not had_committed:
            _have_committed.discard(session)


def _watch_close(facade: Any) -> None:
    """`async with` calls `close` while it handles an exception, but runs the coroutine in another task."""
    original = facade.close

    def close() -> Any:
        if uncommitted := facade.sync_session.info.get(_UNCOMMITTED):
            uncommitted.is_failing = sys.exc_info()[1] is not None
        return original()

    facade.close = close


def _forget(session: Session) -> None:
    if uncommitted := session.info.pop(_UNCOMMITTED, None):
        uncommitted.report.detach()


# These listen to every session, since its commit comes before the package has seen it.
@event.listens_for(Session, "before_commit")
def _before_commit(session: Session) -> None:
    # A commit that fails raises its own error.
    if not session.in_nested_transaction():
        _forget(session)


@event.listens_for(Session, "after_commit")
def _after_commit(session: Session) -> None:
    if not session.in_nested_transaction():
        _forget(session)
        _have_committed.add(session)


@event.listens_for(Session, "after_rollback")
def _after_rollback(session: Session) -> None:
    rolled_back = session.get_nested_transaction() or session.get_transaction()
    place = uncommitted.place if (uncommitted := session.info.get(_UNCOMMITTED)) else None
    while place is not None and place is not rolled_back:
        place = place.parent
    if place is not None:
        _forget(session)


@event.listens_for(Session, "after_transaction_end")
def _after_transaction_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is not None or not (uncommitted := session.info.pop(_UNCOMMITTED, None)):
        return
    # Another error must not be replaced.
    if session not in _have_committed or uncommitted.is_failing or sys.exc_info()[1] is not None:
        uncommitted.report()
        return
    uncommitted.report.detach()
    raise TransactionError(uncommitted.problem)

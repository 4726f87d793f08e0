"""One message's transaction, and the response that follows from how far it got."""

import logging
import math
import time
from collections.abc import Awaitable, Callable
from enum import Enum, auto

from ._batch import Clock
from ._drivers import Driver
from ._drivers.errors import READ_ONLY, sqlstate, summary
from ._errors import (
    Deferral,
    InvalidPayloadError,
    NoTransactionError,
    OutdatedSchemaError,
    PermanentError,
    TransactionError,
)
from ._http import Response, failure
from ._schema import Schema

log = logging.getLogger("ordered_outbox")

_TRANSACTION_ID = "CAST(pg_current_xact_id() AS text)"

# PostgreSQL ends the transaction even if this process is stuck. transaction_timeout exists from version 17.
_LIMITS = """,
set_config('statement_timeout', $2, true),
set_config('idle_in_transaction_session_timeout', $2, true),
CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL THEN set_config('transaction_timeout', $2, true) END
"""

_BROKEN = (
    "the handler function ended its transaction, or caught a database error and went on: "
    "do not commit or roll back, and catch such errors only around a savepoint"
)


class Stage(Enum):
    CONNECTING = auto()
    RECORDING = auto()
    HANDLING = auto()
    COMMITTING = auto()
    COMMITTED = auto()


class Attempt:
    def __init__(self, schema: Schema, clock: Clock) -> None:
        self._schema, self._clock = schema, clock
        self._stage = Stage.CONNECTING
        self._is_lost = False
        self._failed_in_time = False
        self._started = time.monotonic()
        self._connection_wait = 0.0

    async def apply(self, driver: Driver, key: str, handle: Callable[[], Awaitable[None]]) -> None:
        """Records the event, calls `handle` unless it is a duplicate, and commits."""
        try:
            async with driver.transaction():
                # A SQLAlchemy session has its connection only once the transaction has begun.
                self._connection_wait = time.monotonic() - self._started
                try:
                    await self._record_and_handle(driver, key, handle)
                except Exception:
                    # The rollback can outlast the timeout, because Django replaces a lost connection there.
                    self._failed_in_time = self._clock.remaining() > 0
                    raise
        except Exception:
            self._is_lost = driver.is_lost()
            if self._stage is Stage.COMMITTING and not driver.may_have_committed():
                # An ORM runs the application's listeners before it sends the commit.
                self._stage = Stage.HANDLING
            raise
        if self._stage is not Stage.COMMITTING:
            # The block has swallowed an exception, as psycopg does with Rollback.
            raise TransactionError(_BROKEN)
        self._stage = Stage.COMMITTED

    async def _record_and_handle(self, driver: Driver, key: str, handle: Callable[[], Awaitable[None]]) -> None:
        if not await driver.in_transaction():
            raise TransactionError("the inbox needs transactions: give it an engine without AUTOCOMMIT")
        self._enter(Stage.RECORDING)
        await self._schema.check(driver)
        is_new, transaction_id = await self._record(driver, key)
        self._enter(Stage.HANDLING)
        if is_new:
            await handle()
            await driver.flush()
            await _require_transaction(driver, transaction_id)
        self._enter(Stage.COMMITTING)

    def _enter(self, stage: Stage) -> None:
        if self._clock.remaining() <= 0:
            raise TimeoutError(f"the timeout of {self._clock.timeout:g} s has passed")
        self._stage = stage

    async def _record(self, driver: Driver, key: str) -> tuple[bool, str]:
        query = f"SELECT {self._schema.identifier}.outbox_apply($1), {_TRANSACTION_ID}"
        if self._clock.timeout is None:
            [row] = await driver.write(query, key)
        else:
            [row] = await driver.write(query + _LIMITS, key, str(max(1, math.ceil(self._clock.remaining() * 1000))))
        return row[0], row[1]

    def response(self, error: Exception | None) -> Response:
        if self._stage is Stage.COMMITTED or error is None:
            if error:
                log.error("the event was applied, but its connection could not be released", exc_info=error)
            return Response(b"", 204, {})
        if isinstance(error, PermanentError):
            kind = "invalid" if isinstance(error, InvalidPayloadError) else "permanent"
            return failure(422, str(error), {"Outbox-Failure": kind})
        if isinstance(error, Deferral):
            seconds = max(1, math.ceil(error.delay.total_seconds()))
            return failure(409, str(error), {"Outbox-Failure": "deferred", "Retry-After": str(seconds)})
        response = self._classify(error)
        if response.status != 409:
            log.error("the event failed with status %d", response.status, exc_info=error)
        return response

    def _classify(self, error: Exception) -> Response:
        state, timeout = sqlstate(error), self._clock.timeout
        reason = f"{type(error).__name__}: {summary(error)}"
        is_lost = self._is_lost or state.startswith(("08", "57P", "25P03", "25P04"))
        if self._stage is Stage.COMMITTING:
            # Only a refusal, by this package or by PostgreSQL, proves that nothing was committed.
            is_refused = isinstance(error, TransactionError) or (state and not is_lost)
            return (
                failure(500, reason) if is_refused else failure(503, f"the result of the commit is unknown: {reason}")
            )
        if self._stage is Stage.CONNECTING:
            if isinstance(error, TypeError | NoTransactionError | TransactionError):
                return failure(500, reason)
            is_expired = isinstance(error, TimeoutError) and self._clock.remaining() <= 0
            return _no_connection(f"none was available within {timeout:g} s" if is_expired else reason)
        if timeout is not None and self._clock.remaining() <= 0 and not (is_lost and self._failed_in_time):
            if self._connection_wait > timeout / 2:
                return _no_connection(
                    f"the wait for one took {self._connection_wait:.1f} of the request's {timeout:g} s"
                )
            return failure(500, f"TimeoutError: the handler took longer than {timeout:g} s, and was rolled back")
        if self._stage is Stage.RECORDING and state == "55P03":
            return failure(409, reason)
        if self._stage is Stage.RECORDING and state == READ_ONLY:
            return failure(503, f"the database is read-only, and may be a standby: {reason}")
        is_outage = isinstance(error, OutdatedSchemaError) or (is_lost and not isinstance(error, TransactionError))
        return failure(503 if is_outage else 500, reason)


def _no_connection(cause: str) -> Response:
    reason = f"no database connection: {cause}. Check the database, the pool's size, and what holds its connections"
    return failure(503, reason, {"Outbox-Failure": "no-connection"})


async def _require_transaction(driver: Driver, expected: str) -> None:
    """COMMIT reports success in an aborted transaction, and outside of one."""
    try:
        [row] = await driver.fetch(f"SELECT {_TRANSACTION_ID}")
    except Exception as error:
        # A swallowed error leaves 25P02, or makes an ORM refuse the query itself.
        is_refused = sqlstate(error) in ("25P02", "") and not getattr(error, "connection_invalidated", False)
        if is_refused and not driver.is_lost():
            raise TransactionError(_BROKEN) from error
        raise
    if row[0] != expected:
        raise TransactionError(_BROKEN)

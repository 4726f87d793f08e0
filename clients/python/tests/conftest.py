from contextlib import AsyncExitStack

import psycopg
import pytest
from libraries import LIBRARIES, open_library
from support import NEWEST, SECRET, new_database

from ordered_outbox import Inbox, inbox_sql, outbox_sql


@pytest.fixture(scope="session")
def anyio_backend():
    return "asyncio"


@pytest.fixture(autouse=True)
def whole_batches(monkeypatch):
    """A slow machine must not cut a batch short."""
    monkeypatch.setattr("ordered_outbox._batch.BATCH_SECONDS", 3600)


class StoppedClock:
    def __init__(self) -> None:
        self._now = 0.0

    def monotonic(self) -> float:
        return self._now

    def advance(self, seconds: float) -> None:
        self._now += seconds


@pytest.fixture
def clock(monkeypatch):
    """A blocking inbox's time, which passes only when the test says so."""
    clock = StoppedClock()
    monkeypatch.setattr("ordered_outbox._attempt.time", clock)
    monkeypatch.setattr("ordered_outbox._batch.time", clock)
    return clock


@pytest.fixture(scope="session")
def url():
    with new_database() as url:
        with psycopg.connect(url) as connection:
            for statement in (
                outbox_sql(version=NEWEST),
                inbox_sql(version=NEWEST),
                "CREATE TABLE ledger (cents bigint)",
            ):
                connection.execute(statement)
        yield url


@pytest.fixture(scope="session")
def other_url():
    """A second database, which has only a ledger."""
    with new_database() as url:
        with psycopg.connect(url) as connection:
            connection.execute("CREATE TABLE ledger (cents bigint)")
        yield url


@pytest.fixture(scope="session")
def observer(url):
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection


@pytest.fixture
def database(observer):
    """An autocommit connection, which sees only what the code under test has committed."""
    observer.execute("DELETE FROM ledger; DELETE FROM outbox; DELETE FROM inbox.outbox_applied")
    return observer


@pytest.fixture
def tx(url, database):
    with psycopg.connect(url) as connection, connection.transaction(force_rollback=True):
        yield connection


@pytest.fixture
def inbox(url, database):
    return Inbox(lambda: psycopg.connect(url), secrets=SECRET)


@pytest.fixture(params=LIBRARIES)
async def library(request, url, database):
    async with AsyncExitStack() as cleanup:
        yield await open_library(request.param, url, cleanup)

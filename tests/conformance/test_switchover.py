"""After a switchover, the database's address can lead to a standby for a while."""

import contextlib

import pytest
from system import POOL_SIZE, eventually


@pytest.fixture
def standby(system):
    """In its block, the pool loses its connections, and gets new ones that are read-only for good."""
    if system.name == "go/sql-pq":
        pytest.skip("lib/pq begins with READ WRITE, so a default cannot stand in for a standby")

    @contextlib.contextmanager
    def block():
        system.database.execute(f"ALTER ROLE {system.role} SET default_transaction_read_only = on")
        try:
            # Rust's dispatcher has the same login, and keeps its own connections.
            query = """SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                       WHERE usename = %s AND application_name NOT LIKE 'outbox%%'"""
            system.rows(query, system.role)
            yield
        finally:
            system.database.execute(f"ALTER ROLE {system.role} RESET default_transaction_read_only")

    yield block

    # The pool may still have such a connection that no message has used.
    system.kill_service()
    system.start_service("after-standby")


def test_a_read_only_connection_is_an_outage_and_leaves_the_pool(standby, account):
    with standby():
        account.send("Booked", {"cents": 1})
        # By then, the pool has replaced the connections that it has lost.
        retried = f"lease_version > {2 * POOL_SIZE} AND last_error IS NOT NULL"

        def refusals():
            return [message.last_error for message in account.messages(retried) if "read-only" in message.last_error]

        [error] = eventually("it is refused", refusals, seconds=90)
    account.finishes()
    assert account.ledger() == ["1"]
    assert "HTTP 503" in error or "the database is unavailable" in error

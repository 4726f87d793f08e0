"""Compares what the producers committed with what the handler applied."""

import contextlib

from harness import Failure, require, require_no_background_failure, say, wait
from services.postgres import Server
from services.producer import Producer

# An account and a sequence number.
type Entry = tuple[str, int]
DISTINCT = "SELECT count(DISTINCT (account, sequence)) FROM ledger"


def committed(shards: list[Server]) -> set[Entry]:
    return {entry for shard in shards for entry in shard.query("SELECT account, sequence FROM entries")}


def applied(consumer: Server) -> list[Entry]:
    return consumer.query("SELECT account, sequence FROM ledger ORDER BY position")


def await_delivery(producers: list[Producer], consumer: Server, count: int = 5) -> None:
    """Waits for messages that are not written yet, so only the running pods can deliver them."""
    query = "SELECT count(*) >= %s FROM ledger WHERE account = ANY(%s) AND sequence > %s"
    for goal in [(count, it.accounts, it.last_sequence) for it in producers]:
        wait(f"new messages of {goal[1]} reach the handler", lambda goal=goal: consumer.query(query, *goal)[0][0])


def verify(shards: list[Server], consumer: Server) -> None:
    """Call it after the producers have stopped."""
    expected = committed(shards)
    # What has not arrived by then is counted as lost.
    with contextlib.suppress(Failure):
        wait("every message arrives", lambda: consumer.query(DISTINCT)[0][0] >= len(expected))
    require_no_background_failure()
    ledger = applied(consumer)
    lost, twice, invented = len(expected - set(ledger)), len(ledger) - len(set(ledger)), len(set(ledger) - expected)
    newest: dict[str, int] = {}
    overtaken = 0
    for account, sequence in ledger:
        newest[account] = max(newest.get(account, 0), sequence)
        overtaken += sequence < newest[account]
    result = f"{len(expected)} committed, {lost} lost, {twice} applied twice, {overtaken} out of order"
    require(invented == 0, f"{invented} applied but never committed; {result}")
    require(expected and lost == twice == overtaken == 0, result)
    say(result)

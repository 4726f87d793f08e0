"""Four shards feed one inbox. Under load, one server crashes and an aggregate moves between two others."""

import pathlib
import time

import harness
import ledger
import monitoring
import network
from harness import WORK, require, run, say, wait
from installation import INBOX, Installation, is_ready, pods
from services import sqs
from services.postgres import Server
from services.producer import Producer

# Messages per second and shard. Twice as many saturate two cores, which also run LocalStack and all pods.
RATE = 5
WINDOW_SECONDS = 20
LOWEST_RATIO = 0.9
MOVED = "moved"
# One aggregate's messages are sent one at a time, so these take a while.
BACKLOG = 30


def check(program: pathlib.Path) -> None:
    network.start()
    with sqs.queue() as queue_url:
        it = Installation(program, queue_url)
        it.publish_urls()
        it.deploy("install", f"inboxes.{INBOX}.webhook.signingSecret.secret=billing-webhook")
        say(f"helm install: {len(pods())} pods are ready")
        new, _, old, stopped = it.shards
        it.produce(RATE)
        mover = Producer(old, [MOVED], 1)
        it.producers.append(mover)
        it.await_delivery()

        before = rate_of_others(it, stopped)
        offered = sum(producer.rate for producer in it.producers if producer.server is not stopped)
        require(before >= LOWEST_RATIO * offered, f"too busy to measure: {before:.1f} of {offered} messages/s arrive")
        crash(it.producers[3])
        during = rate_of_others(it, stopped)
        result = f"the other shards: {before:.1f} messages/s before, {during:.1f} during, ratio {during / before:.2f}"
        require(during / before >= LOWEST_RATIO, result)
        say(result)

        move(program, mover, new)
        restart(it, stopped)
        it.verify()
        monitoring.check_reconciliation(it)


def rate_of_others(it: Installation, stopped: Server) -> float:
    """Messages applied per second."""
    query = "SELECT count(*), clock_timestamp() FROM ledger WHERE NOT starts_with(account, %s)"
    [(first, start)] = it.consumer.query(query, stopped.name)
    time.sleep(WINDOW_SECONDS)
    [(last, end)] = it.consumer.query(query, stopped.name)
    return float((last - first) / (end - start).total_seconds())


def crash(producer: Producer) -> None:
    # Delayed, because a dispatcher sends what it has claimed even without its database.
    producer.burst(BACKLOG, delay_seconds=10)
    producer.server.crash()
    say(f"stopped {producer.server.name} without a checkpoint")


def restart(it: Installation, server: Server) -> None:
    wait("its dispatchers are not ready", lambda: not any(map(is_ready, pods("dispatcher", server.name))))
    applied = set(ledger.applied(it.consumer))
    server.start()
    stranded = len(_written_before_start(server) - applied)
    require(stranded, f"{server.name} had delivered everything, so its outage proves little")
    it.await_delivery()
    wait("its dispatchers are ready", lambda: all(map(is_ready, pods("dispatcher", server.name))))
    say(f"started {server.name}, with {stranded} undelivered messages; its pods resumed without a restart")


def _written_before_start(server: Server) -> set[ledger.Entry]:
    return set(server.query("SELECT account, sequence FROM entries WHERE written_at < pg_postmaster_start_time()"))


def move(program: pathlib.Path, producer: Producer, new: Server) -> None:
    old = producer.server
    (WORK / "new-url").write_text(new.url("operator"))

    def step(name: str, *options: str) -> None:
        arguments = ["--aggregate", MOVED, "--to-url-file", WORK / "new-url", "--reason", "rebalance", "--by", "ann"]
        run(program, "move", name, *arguments, *options, env={"DATABASE_URL": old.url("operator")})

    [(new_id,)] = new.query("SELECT max(id) FROM outbox")
    [(old_id,)] = old.query("SELECT max(id) FROM outbox WHERE aggregate_id = %s", MOVED)
    require(new_id < old_id, f"the ids of {new.name} are not lower: {new_id} against {old_id}")
    step("start")
    producer.switch(new, BACKLOG)
    [(unsent,)] = old.query("SELECT count(*) FROM outbox WHERE aggregate_id = %s AND status <> 'done'", MOVED)
    require(unsent, f"{old.name} had sent everything before the switch, so the move proves little")
    step("finish", "--wait", "60s")
    say(f"moved an aggregate with {unsent} unsent messages from {old.name} to {new.name}, {old_id - new_id} ids lower")


if __name__ == "__main__":
    harness.main(check)

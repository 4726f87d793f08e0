#!/usr/bin/env python3
"""Follows the manual from Debezium to `outbox run` and back, in front of an inbox. `make check-debezium` runs it."""

import argparse
import contextlib
import itertools
import json
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import broker
import postgres
from processes import Failure
from relays import start_debezium

DATABASE = "shop"
TOPIC = "outbox.event.order"
KEYS = 3
MESSAGES_PER_STEP = 12
QUIET_POLLS = 10


@contextlib.contextmanager
def handler(applied: dict[str, list[int]]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            applied.setdefault(event["subject"], []).append(event["data"]["n"])
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def check(program: Path, folder: Path, stack: contextlib.ExitStack) -> None:
    applied: dict[str, list[int]] = {}
    webhook = stack.enter_context(handler(applied))
    database = stack.enter_context(postgres.start(folder / "postgres"))
    kafka = stack.enter_context(broker.start(folder / "kafka"))
    debezium = stack.enter_context(start_debezium(database, kafka, folder))
    stack.enter_context(kafka.topic(TOPIC))
    database.query("postgres", f"CREATE DATABASE {DATABASE}")
    debezium.create_table(DATABASE)
    environment = {
        "DATABASE_URL": database.url(DATABASE, f"{postgres.RELAY_ROLE}:{database.password}"),
        "OUTBOX_KAFKA_BROKERS": kafka.address,
        "OUTBOX_LISTEN": "off",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    steps = itertools.count(0, MESSAGES_PER_STEP)

    def outbox(command: str) -> None:
        subprocess.check_call([program, *command.split()], env=environment, timeout=120)

    def produce() -> None:
        first = next(steps)
        rows = f"""(SELECT 'order-' || n % {KEYS} AS aggregate_id, jsonb_build_object('n', n) AS payload
                    FROM generate_series({first}, {first + MESSAGES_PER_STEP - 1}) AS n) AS written"""
        database.query(DATABASE, debezium.enqueue.format(rows=rows))

    def receive() -> None:
        outbox(f"receive --schema=billing --drain --fail-if-left --kafka-topic={TOPIC} --webhook={webhook}")

    def wait_for(records: int) -> None:
        """Until the topic has this many, and no more arrive."""
        counts: list[int] = []

        def has_settled() -> bool:
            counts.append(kafka.count(TOPIC))
            return counts[-1] >= records and counts[-QUIET_POLLS:] == counts[-1:] * QUIET_POLLS

        worker.wait_until(f"{records} records", has_settled)

    outbox("migrate --schema=messages")
    outbox("migrate --schema=billing --inbox --require-apply=false")
    with debezium.run(DATABASE, "live", TOPIC) as worker:
        produce()
        outbox("adopt public.outbox --schema=messages --unsent=false --header=id=id")
        produce()
        wait_for(2 * MESSAGES_PER_STEP)
    receive()
    produce()
    outbox("run --schema=messages --drain --fail-if-left --kafka-debezium=order")
    receive()

    # The rollback: the connector sends what the outbox has sent, and may repeat more.
    produce()
    with debezium.run(DATABASE, "live", TOPIC) as worker:
        wait_for(6 * MESSAGES_PER_STEP)
    receive()

    total, records = 4 * MESSAGES_PER_STEP, kafka.count(TOPIC)
    if applied != {f"order-{key}": list(range(key, total, KEYS)) for key in range(KEYS)}:
        raise Failure(f"a message was not applied once and in order: {applied}")
    print(f"The topic has {records} records. Its {total} messages were applied once, in the order of their keys.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the program `outbox`, built with the feature `kafka`")
    program = parser.parse_args().program.resolve()
    # Stops the servers on the way out.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="outbox-check-debezium-")))
        # PostgreSQL may run as another user.
        folder.chmod(0o711)
        check(program, folder, stack)


if __name__ == "__main__":
    try:
        main()
    except (Failure, subprocess.SubprocessError) as error:
        sys.exit(f"check-debezium: {error}")
    except KeyboardInterrupt:
        sys.exit("check-debezium: interrupted")

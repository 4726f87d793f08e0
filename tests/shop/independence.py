"""Measures whether one consumer's troubles delay the others (P12): `make check-independence`.

examples/shop runs with direct routes and steady traffic. Shipping's database is down, is restored from an
older dump, and returns. Then a new consumer joins with all history. Billing and orders must keep their
latency, and every ledger must be exact. The operator's steps are those of the manual.
"""

import argparse
import math
import re
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from threading import Event
from typing import NamedTuple

from harness import EXAMPLE, SERVICES, TIMEOUT, Shop, free_port, is_listening, stop, temporary_shop, until
from traffic import ORDERS, STREAMS, Ledgers, count, ledgers, traffic

# The limit of the others' p99 latency in each phase, as a multiple of the baseline's. A consumer that catches
# up works at full speed, and here it shares the cores and the server with them.
MAX_RATIOS = {"down": 2, "restore": 10, "new consumer": 10}
# The consumers that must not notice, and the producer of each.
OTHERS = {"billing": "orders", "orders": "billing"}
SHIPPING = "inbox:inbox@shipping"
REASON = ("--reason", "a drill")
# For a step that works off a backlog. A restored message can also have a lease of one minute.
BACKLOG_TIMEOUT = 300

# The new consumer runs the program of shipping, on a database of its own.
ARCHIVE = """
[service.archive.inbox]
webhook = "http://127.0.0.1:${ARCHIVE_PORT}/events"
"""


class Phase(NamedTuple):
    """A period by the database's clock, in seconds."""

    name: str
    start: float
    end: float


class Sample(NamedTuple):
    enqueued_at: float
    latency: float


def now(shop: Shop) -> float:
    return float(shop.query("orders", "SELECT extract(epoch FROM clock_timestamp())")[0][0])


@contextmanager
def phase(shop: Shop, phases: list[Phase], name: str) -> Iterator[None]:
    print(f"=== {name}")
    start = now(shop)
    yield
    phases.append(Phase(name, start, now(shop)))


def edit_file(shop: Shop, pattern: str, replacement: str) -> None:
    file = shop.folder / "outbox.toml"
    text, edits = re.subn(pattern, replacement, file.read_text(), flags=re.MULTILINE)
    assert edits, f"outbox.toml has no {pattern}"
    file.write_text(text)


def is_ready(port: str) -> bool:
    with suppress(OSError):
        connection = HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT)
        connection.request("GET", "/readyz")
        with connection.getresponse() as response:
            return response.status == 200
    return False


def deploy(shop: Shop, service: str) -> None:
    """A rolling update of the service's `outbox run`: an old process stops once the new one is ready."""
    name = f"outbox-{service}"
    old = shop.processes.get(name)
    port = free_port()
    shop.start(name, "outbox", "run", "--service", service, "--listen", f"127.0.0.1:{port}")
    until(f"{name} is ready", lambda: is_ready(port))
    if old:
        stop(old)


def start(shop: Shop) -> None:
    edit_file(shop, r"^kafka-.*\n", "")
    edit_file(shop, r"^route\.order = .*", 'route.order = ["billing", "shipping"]')
    edit_file(shop, r"^route\.payment = .*", 'route.payment = ["orders", "shipping"]')
    shop.create_secret()
    shop.env |= {f"{service.upper()}_DATABASE_URL": shop.create_database(service) for service in SERVICES}
    shop.outbox("migrate")
    shop.start_services()
    for service in SERVICES:
        deploy(shop, service)


def run_on_shipping(shop: Shop, program: str, *arguments: str | Path) -> None:
    """Runs a client program of the server's own version."""
    folder = shop.query("orders", "SELECT setting FROM pg_config() WHERE name = 'BINDIR'")[0][0]
    subprocess.check_call([Path(folder, program), "--dbname", shop.env["SHIPPING_DATABASE_URL"], *arguments])


def wait_until_caught_up(shop: Shop) -> None:
    behind = "SELECT inbox FROM outbox_direct_consumer WHERE behind_since IS NOT NULL"
    producers = OTHERS.values()
    until("no inbox is behind", lambda: not any(shop.query(name, behind) for name in producers), BACKLOG_TIMEOUT)


def take_shipping_down(shop: Shop, seconds: float) -> None:
    """The server is shared, so only this database refuses connections."""
    database = f"{shop.prefix}_shipping"
    shop.administer(f"ALTER DATABASE {database} ALLOW_CONNECTIONS false")
    shop.administer(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{database}'")
    time.sleep(seconds)
    shop.outbox("consumer", "list")
    for producer in OTHERS.values():
        assert shop.query(producer, "SELECT 1 FROM outbox_debt LIMIT 1"), f"{producer} owes shipping nothing"


def restore_shipping(shop: Shop, dump: Path, backup_time: str) -> None:
    """Follows docs/operations/repairing.md."""
    shop.outbox("hold", "--destination", SHIPPING, *REASON)
    for name in ("shipping", "outbox-shipping"):
        stop(shop.processes.pop(name))
    shop.administer(f"DROP DATABASE {shop.prefix}_shipping WITH (FORCE)")
    shop.administer(f"CREATE DATABASE {shop.prefix}_shipping")
    run_on_shipping(shop, "pg_restore", "--exit-on-error", dump)

    restore = ("restore", "--service", "shipping", "--backup-time", backup_time, *REASON, "--yes", "--original")
    assert shop.run_outbox(*restore, timeout=BACKLOG_TIMEOUT).returncode == 1, "it must report the hold"
    shop.start("shipping", EXAMPLE / "start", "shipping")
    until("shipping listens", lambda: is_listening(shop.port("shipping")))
    deploy(shop, "shipping")
    shop.outbox("unhold", "--destination", SHIPPING, *REASON)
    deadline = time.monotonic() + BACKLOG_TIMEOUT
    while code := shop.run_outbox(*restore, timeout=BACKLOG_TIMEOUT).returncode:
        assert code == 1 and time.monotonic() < deadline, f"`outbox restore` still exits with {code}"
        time.sleep(5)
    wait_until_caught_up(shop)


def add_archive(shop: Shop) -> None:
    """Follows "Add a consumer" in docs/guides/without-a-broker.md."""
    url = shop.create_database("archive")
    port = free_port()
    shop.env |= {"ARCHIVE_DATABASE_URL": url, "ARCHIVE_PORT": port}
    edit_file(shop, r"^route\.order = .*", 'route.order = ["billing", "shipping", "archive"]')
    edit_file(shop, r"\Z", ARCHIVE)
    shop.outbox("consumer", "add", "archive", "--from", "all", *REASON)

    shop.outbox("migrate", "--service", "archive")
    shop.start("archive", EXAMPLE / "start", "shipping", env={"SHIPPING_DATABASE_URL": url, "SHIPPING_PORT": port})
    until("archive listens", lambda: is_listening(port))
    deploy(shop, "archive")
    deploy(shop, "orders")
    wait_until_caught_up(shop)


def wait_until_applied(shop: Shop, consumer: str) -> None:
    """Waits for what the inbox has now, since new messages keep arriving."""
    newest = shop.query(consumer, "SELECT max(id) FROM inbox.outbox")[0][0]
    waiting = f"SELECT id FROM inbox.outbox WHERE status <> 'done' AND id <= {newest} LIMIT 1"
    until(f"{consumer} has applied its backlog", lambda: not shop.query(consumer, waiting), BACKLOG_TIMEOUT)


def disturb(shop: Shop, options: argparse.Namespace) -> list[Phase]:
    """Returns the baseline, and then the disturbed phases."""
    phases: list[Phase] = []
    dump = shop.folder / "shipping.dump"
    time.sleep(options.warm_up)
    backup_time = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now(shop)))
    run_on_shipping(shop, "pg_dump", "--format=custom", "--file", dump)
    with phase(shop, phases, "baseline"):
        time.sleep(options.baseline)
    with phase(shop, phases, "down"):
        take_shipping_down(shop, options.outage)
    with phase(shop, phases, "restore"):
        restore_shipping(shop, dump, backup_time)
        wait_until_applied(shop, "shipping")
    with phase(shop, phases, "new consumer"):
        add_archive(shop)
        wait_until_applied(shop, "archive")
    return phases


def assert_exact(shop: Shop, expected: Ledgers) -> None:
    for order in ORDERS:
        expected["archive", "order", order] = expected["shipping", "order", order]
    streams = STREAMS | {("archive", "order"): "SELECT order_id, entry FROM ledger"}
    until("the ledgers are complete", lambda: count(ledgers(shop, streams)) >= count(expected))
    wait_until_caught_up(shop)
    for consumer in (*SERVICES, "archive"):
        wait_until_applied(shop, consumer)
    assert ledgers(shop, streams) == expected, "a ledger is wrong"
    shop.outbox("reconcile", "--older-than", "0s")
    shop.outbox("verify")
    print(f"all {count(expected)} entries of the four ledgers are right")


def samples(shop: Shop, consumer: str) -> list[Sample]:
    """From the start of the producer's transaction to the handler's `outbox_apply`."""
    sent = shop.query(OTHERS[consumer], "SELECT id, extract(epoch FROM created_at) FROM outbox")
    enqueued = {message: float(created_at) for message, created_at in sent}
    applied = """
        SELECT r.outbox_id, extract(epoch FROM a.applied_at)
        FROM inbox.outbox_received AS r LEFT JOIN inbox.outbox_applied AS a USING (message_id)
        WHERE r.source <> 'provider'"""
    times = [(enqueued[message], float(applied_at)) for message, applied_at in shop.query(consumer, applied)]
    return [Sample(enqueued_at, applied_at - enqueued_at) for enqueued_at, applied_at in times]


def milliseconds(all_samples: list[Sample], period: Phase) -> list[float]:
    """The sorted latencies of the messages that were enqueued in this period."""
    return sorted(1000 * it.latency for it in all_samples if period.start <= it.enqueued_at < period.end)


def percentile(latencies: list[float], percent: int) -> float:
    return latencies[math.ceil(len(latencies) * percent / 100) - 1]


def report(shop: Shop, phases: list[Phase]) -> list[str]:
    """Prints the latencies, and returns a sentence for each limit that was exceeded."""
    baseline = phases[0]
    failures = []
    print("\nconsumer  phase         seconds  messages   p50 ms   p99 ms   max ms  p99 / baseline  limit")
    for consumer in OTHERS:
        measured = samples(shop, consumer)
        usual = percentile(milliseconds(measured, baseline), 99)
        for period in phases:
            latencies = milliseconds(measured, period)
            p50, p99, longest = (percentile(latencies, percent) for percent in (50, 99, 100))
            ratio = p99 / usual
            limit = None if period is baseline else MAX_RATIOS[period.name]
            print(
                f"{consumer:<10}{period.name:<14}{period.end - period.start:7.0f}{len(latencies):10}"
                f"{p50:9.1f}{p99:9.1f}{longest:9.1f}{ratio:16.2f}{limit or '':7}"
            )
            if limit and ratio > limit:
                failures.append(f"{period.name}: the p99 latency of {consumer} was over {limit} times the baseline's")
    return failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--warm-up", type=float, default=15, help="seconds before the dump and the baseline")
    parser.add_argument("--baseline", type=float, default=120, help="seconds without a disturbance")
    parser.add_argument("--outage", type=float, default=120, help="seconds for which shipping's database is down")
    parser.add_argument("--rate", type=float, default=10, help="messages per second of each producer, at most")
    options = parser.parse_args()

    with temporary_shop() as shop:
        start(shop)
        expected: Ledgers = defaultdict(list)
        closing = Event()
        with traffic(shop, expected, range(1, sys.maxsize), len(ORDERS) / options.rate, closing):
            try:
                phases = disturb(shop, options)
            finally:
                closing.set()
        assert_exact(shop, expected)
        failures = report(shop, phases)
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()

"""Runs examples/shop on a laptop and through Kafka."""

import os
import shlex
import signal
from collections import defaultdict

from harness import EXAMPLE, SERVICES, TIMEOUT, Shop, is_listening, until
from psycopg import OperationalError
from traffic import Ledgers, count, ledgers, traffic

TABLES = [("orders", "public"), ("billing", "public"), *((service, "inbox") for service in SERVICES)]


def wait_for_entries(shop: Shop, wanted: int) -> None:
    def are_there() -> bool:
        try:
            return count(ledgers(shop)) >= wanted
        except OperationalError:  # PostgreSQL restarts with `outbox dev`.
            return False

    until(f"the ledgers have {wanted} entries", are_there)


def assert_survives_kills(shop: Shop) -> None:
    expected: Ledgers = defaultdict(list)
    programs = [name for name in shop.processes if name not in SERVICES]
    # The traffic is limited, so that a slow machine does not also get a larger backlog.
    for victims, amounts in ((SERVICES, range(1, 16)), (programs, range(16, 31))):
        before = count(expected)
        with traffic(shop, expected, amounts):
            wait_for_entries(shop, before + 40)
            print(f"killing {victims} at {count(ledgers(shop))} entries")
            for name in victims:
                shop.kill_and_restart(name)
        wait_for_entries(shop, count(expected))
    unsent = "SELECT id FROM {}.outbox WHERE status <> 'done'"
    until("nothing waits", lambda: not any(shop.query(service, unsent.format(schema)) for service, schema in TABLES))
    assert shop.outbox("reconcile", "--older-than", "0s").count("== ") == 4
    shop.outbox("status")
    assert ledgers(shop) == expected
    print(count(expected), "entries are right")


def test_make_shop_delivers_and_stops(shop: Shop) -> None:
    script = shop.start("run", EXAMPLE / "run")
    # Shipping applies four messages, billing three, and orders one.
    until("the first order is applied", lambda: shop.output("run").count("\napplied") == 8)
    os.killpg(script.pid, signal.SIGINT)
    assert script.wait(TIMEOUT) == 0
    assert not any(is_listening(shop.port(service)) for service in SERVICES)
    assert not list(shop.folder.glob(".outbox/*/postmaster.pid"))


def test_ledgers_survive_kills_on_a_laptop(shop: Shop) -> None:
    shop.start("dev", "outbox", "dev", "--json", "--publish-timeout", "2s")
    until("outbox dev is ready", lambda: "env_file" in shop.output("dev"))
    words = shlex.split((shop.folder / ".outbox/env").read_text())
    shop.env |= dict(word.split("=", 1) for word in words if word != "export")
    shop.start_services()
    assert_survives_kills(shop)


def test_ledgers_survive_kills_through_kafka(shop: Shop) -> None:
    shop.create_topics()
    shop.create_secret()
    shop.env["KAFKA_BROKERS"] = os.environ["KAFKA_BROKERS"]
    shop.env |= {f"{service.upper()}_DATABASE_URL": shop.create_database(service) for service in SERVICES}
    shop.outbox("migrate")
    shop.start_services()
    shop.outbox("check")
    # With the defaults, each kill would cost a minute.
    (shop.folder / "kafka").write_text("session.timeout.ms=3000\nheartbeat.interval.ms=500\n")
    options = "--lease 4s --publish-timeout 2s --backoff-cap 1s --kafka-properties-file kafka".split()
    for service in SERVICES:
        shop.start(f"outbox-{service}", "outbox", "run", "--service", service, *options)
    assert_survives_kills(shop)

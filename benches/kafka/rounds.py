"""One round: a relay delivers a backlog or live traffic, and every record is verified."""

import contextlib
import itertools
import statistics
import subprocess
import time
from collections.abc import Iterator

from broker import Broker, Record
from postgres import Postgres
from processes import Failure, Process
from relays import Relay

type Figures = dict[str, float]

RATE = "rate, messages/s"
DURATION = "duration, s"
MEDIAN = "latency, p50, ms"
P99 = "latency, p99, ms"
MEMORY = "relay's peak RSS, MiB"

ORDERS = 10_000
PRODUCERS = 8
LOAD_TRANSACTION = 100
LEAD_IN_SECONDS = 2
# Time for a relay to record its last deliveries in the database.
SETTLE_SECONDS = 0.2
# About 400 bytes. `version` counts the changes of one order.
PAYLOAD = """jsonb_build_object(
    'version', version, 'at', (extract(epoch FROM clock_timestamp()) * 1e6)::bigint, 'text', repeat('x', 350))"""

_numbers = itertools.count(1)


class Round:
    def __init__(self, relay: Relay, postgres: Postgres, broker: Broker) -> None:
        self._relay = relay
        self._postgres = postgres
        self._broker = broker
        self._name = f"round_{next(_numbers)}"

    def backlog(self, messages: int) -> Figures:
        """Rounds the number of messages up to the same for each order."""
        with self._fresh():
            self._load(-(-messages // ORDERS))
            with self._relay.run(self._name, "backlog") as process:
                # The relay's start is not measured.
                process.wait_until("the first record", lambda: self._broker.count(self._name))
                with self._costs(process) as figures:
                    pass
                figures[MEMORY] = process.peak_rss_mib()
            times = [record.appended_ms for record in self._verified_records()]
        seconds = (max(times) - min(times)) / 1000
        return {RATE: len(times) / seconds, DURATION: seconds} | figures

    def live(self, rate: int, seconds: int) -> Figures:
        with self._fresh():
            with self._relay.run(self._name, "live") as process:
                self._produce(rate, LEAD_IN_SECONDS)
                self._await_delivery(process)
                start_us = time.time() * 1e6
                with self._costs(process) as figures:
                    self._produce(rate, seconds)
            records = [record for record in self._verified_records() if record.written_us >= start_us]
        # The broker truncates its time to milliseconds.
        latencies = [record.appended_ms + 0.5 - record.written_us / 1000 for record in records]
        percentiles = statistics.quantiles(latencies, n=100)
        return {RATE: len(records) / seconds, MEDIAN: percentiles[49], P99: percentiles[98]} | figures

    def _query(self, sql: str) -> str:
        return self._postgres.query(self._name, sql)

    @contextlib.contextmanager
    def _fresh(self) -> Iterator[None]:
        with self._postgres.database(self._name), self._broker.topic(self._name):
            self._query(f"""
                CREATE TABLE orders (id integer PRIMARY KEY, version integer NOT NULL);
                INSERT INTO orders SELECT generate_series(1, {ORDERS}), 0;
                ANALYZE orders""")
            self._relay.create_table(self._name)
            yield

    def _load(self, versions: int) -> None:
        rows = f"""(
            SELECT id::text AS aggregate_id, {PAYLOAD} AS payload
            FROM generate_series(low, low + {LOAD_TRANSACTION - 1}) AS id) AS messages"""
        self._query(f"""
            SET synchronous_commit = off;
            DO $$ BEGIN
                FOR version IN 1..{versions} LOOP
                    FOR low IN 1..{ORDERS} BY {LOAD_TRANSACTION} LOOP
                        {self._relay.load.format(rows=rows)};
                        COMMIT;
                    END LOOP;
                END LOOP;
            END $$;
            UPDATE orders SET version = {versions};
            ANALYZE outbox;
            CHECKPOINT""")

    def _produce(self, rate: int, seconds: int) -> None:
        script = f"""\\set id random(1, {ORDERS})
            WITH changed AS (
                UPDATE orders SET version = version + 1 WHERE id = :id
                RETURNING id::text AS aggregate_id, {PAYLOAD} AS payload)
            {self._relay.enqueue.format(rows="changed")};"""
        command = [str(self._postgres.programs / "pgbench"), "--no-vacuum", "--protocol=prepared", "--file=-"]
        command += [f"--client={PRODUCERS}", f"--rate={rate}", f"--time={seconds}", self._postgres.url(self._name)]
        subprocess.check_output(command, input=script, text=True, env=self._postgres.environment)

    def _await_delivery(self, process: Process) -> int:
        written = int(self._query("SELECT sum(version) FROM orders"))
        process.wait_until(f"{written} records", lambda: self._broker.count(self._name) >= written)
        time.sleep(SETTLE_SECONDS)
        return written

    @contextlib.contextmanager
    def _costs(self, process: Process) -> Iterator[Figures]:
        """Fills in the costs per message, from now until all messages have arrived."""
        figures: Figures = {}
        arrived = self._broker.count(self._name)
        before = (process.cpu_seconds(), *self._postgres.cpu_seconds())
        yield figures
        written = self._await_delivery(process)
        after = (process.cpu_seconds(), *self._postgres.cpu_seconds())
        if written == arrived:
            raise Failure(f"{self._relay.name} was done before the measurement began; use a larger backlog.")
        relay, backends, total = ((b - a) * 1e6 / (written - arrived) for a, b in zip(before, after, strict=True))
        self._query("VACUUM outbox")
        vacuum = (self._postgres.cpu_seconds()[1] - after[2]) * 1e6 / written
        figures |= {
            "relay's CPU, µs/message": relay,
            "database CPU for the relay, µs/message": backends,
            "database CPU for producers and background, µs/message": total - backends,
            "database CPU for vacuum, µs/message": vacuum,
            "database CPU in total, µs/message": total + vacuum,
        }

    def _verified_records(self) -> list[Record]:
        records = self._broker.read(self._name)
        expected = [int(version) for version in self._query("SELECT version FROM orders ORDER BY id").split()]
        verify(self._relay.name, records, dict(enumerate(expected, start=1)))
        return records


def verify(relay: str, records: list[Record], last_versions: dict[int, int]) -> None:
    """Each order must have every version up to its last, once and in order."""
    seen = dict.fromkeys(last_versions, 0)
    for key, version, _, _ in records:
        if version != seen[key] + 1:
            raise Failure(f"{relay} delivered version {version} of order {key} after version {seen[key]}.")
        seen[key] = version
    for key, last in last_versions.items():
        if seen[key] != last:
            raise Failure(f"{relay} delivered {seen[key]} of the {last} versions of order {key}.")

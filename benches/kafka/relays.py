"""The two relays. In each round, one name serves for a new database and a new topic."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, Protocol

from broker import KAFKA, Broker
from postgres import RELAY_ROLE, Postgres
from processes import ROOT, Process, free_port, running

type Scenario = Literal["backlog", "live"]

DEBEZIUM_VERSION = "3.7.1.Final"
CONNECT_JAVA_OPTIONS = os.environ.get("CONNECT_JAVA_OPTIONS", "-Xms256m -Xmx256m -XX:+UseParallelGC").split()
# Debezium is tuned for each scenario. The outbox has its defaults in both.
DEBEZIUM_TUNING: dict[Scenario, dict[str, str]] = {
    "backlog": {
        "poll.interval.ms": "10",
        "max.batch.size": "2048",
        "max.queue.size": "8192",
        "producer.override.linger.ms": "20",
        "producer.override.batch.size": "262144",
    },
    "live": {"poll.interval.ms": "1", "producer.override.linger.ms": "0"},
}


class Relay(Protocol):
    name: str
    # Templates of SQL. `enqueue` is the producer's call, and `load` writes many messages at once.
    # {rows} is a table with the columns `aggregate_id` and `payload`.
    enqueue: str
    load: str

    def create_table(self, name: str) -> None: ...

    def run(self, name: str, scenario: Scenario) -> contextlib.AbstractContextManager[Process]: ...


class Outbox:
    name = "outbox"
    options: tuple[str, ...] = ()
    enqueue = "SELECT outbox_enqueue('order', aggregate_id, 'OrderChanged', payload) FROM {rows}"
    load = """INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
        SELECT 'order', aggregate_id, 'OrderChanged', payload FROM {rows}"""

    def __init__(self, program: Path, postgres: Postgres, broker: Broker, folder: Path) -> None:
        self._program = program
        self._postgres = postgres
        self._broker = broker
        self._log = folder / "outbox.log"

    def _environment(self, name: str) -> dict[str, str]:
        url = self._postgres.url(name, f"{RELAY_ROLE}:{self._postgres.password}")
        return {"DATABASE_URL": url, "AWS_EC2_METADATA_DISABLED": "true"}

    def create_table(self, name: str) -> None:
        subprocess.check_output([self._program, "migrate"], env=self._environment(name))

    def run(self, name: str, scenario: Scenario) -> contextlib.AbstractContextManager[Process]:
        options = ["--listen=off", f"--kafka-brokers={self._broker.address}", f"--queue-url=kafka:{name}"]
        return running([self._program, "run", *options, *self.options], self._log, env=self._environment(name))


class TunedOutbox(Outbox):
    """Polls as often as Debezium does in live traffic."""

    name = "outbox, 1 ms poll"
    options = ("--poll-interval=1ms",)


class Debezium:
    """One Kafka Connect worker for all rounds, so that its JVM stays warm. A round adds a connector."""

    name = "Debezium"
    enqueue = load = """INSERT INTO outbox (aggregatetype, aggregateid, type, payload)
        SELECT 'order', aggregate_id, 'OrderChanged', payload FROM {rows}"""

    def __init__(self, worker: Process, url: str, postgres: Postgres) -> None:
        self._worker = worker
        self._url = url
        self._postgres = postgres

    def _request(self, method: str, path: str, body: object = None) -> None:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._url + path, data, {"Content-Type": "application/json"}, method=method)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=90).close()

    def create_table(self, name: str) -> None:
        sql = f"""
            CREATE TABLE outbox (
                id uuid PRIMARY KEY DEFAULT uuidv7(),
                aggregatetype varchar(255) NOT NULL,
                aggregateid varchar(255) NOT NULL,
                type varchar(255) NOT NULL,
                payload jsonb);
            CREATE PUBLICATION outbox FOR TABLE outbox WITH (publish = 'insert');
            SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"""
        self._postgres.query(name, sql)

    @contextlib.contextmanager
    def run(self, name: str, scenario: Scenario, topic: str = "") -> Iterator[Process]:
        config = DEBEZIUM_TUNING[scenario] | {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.port": str(self._postgres.port),
            "database.user": RELAY_ROLE,
            "database.password": self._postgres.password,
            "database.dbname": name,
            "plugin.name": "pgoutput",
            "slot.name": name,
            "publication.name": "outbox",
            "publication.autocreate.mode": "disabled",
            "table.include.list": "public.outbox",
            "snapshot.mode": "no_data",
            "topic.prefix": name,
            "extended.headers.enabled": "false",
            "statistics.metrics.enabled": "false",
            "transforms": "outbox",
            "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
            "transforms.outbox.route.topic.replacement": topic or name,
            "producer.override.acks": "all",
            "producer.override.enable.idempotence": "true",
        }
        self._request("PUT", f"/connectors/{name}/config", config)
        yield self._worker
        self._request("DELETE", f"/connectors/{name}")
        # A database cannot be dropped while its slot is in use.
        in_use = "SELECT 1 FROM pg_replication_slots WHERE active"
        self._worker.wait_until("the connector to stop", lambda: not self._postgres.query(name, in_use))


def download_debezium() -> Path:
    plugins = ROOT / "target" / f"debezium-{DEBEZIUM_VERSION}"
    # Maven prints terminal codes even when it is quiet, and standard output is for the tables.
    subprocess.check_call([
        "mvn", "--batch-mode", "--quiet", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack",
        f"-Dartifact=io.debezium:debezium-connector-postgres:{DEBEZIUM_VERSION}:tar.gz:plugin",
        f"-DoutputDirectory={plugins}", f"-DmarkersDirectory={plugins}",
    ], stdout=sys.stderr)  # fmt: skip
    return plugins


@contextlib.contextmanager
def start_debezium(postgres: Postgres, broker: Broker, folder: Path) -> Iterator[Debezium]:
    url = f"http://127.0.0.1:{free_port()}"
    settings = {
        "bootstrap.servers": broker.address,
        "listeners": url,
        "plugin.path": download_debezium(),
        "plugin.discovery": "service_load",
        "offset.storage.file.filename": folder / "offsets",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    }
    properties, log = folder / "connect.properties", folder / "connect.log"
    properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    classpath = subprocess.check_output([KAFKA, "classpath"], text=True).strip()
    main = "org.apache.kafka.connect.cli.ConnectStandalone"
    with running(["java", *CONNECT_JAVA_OPTIONS, "-cp", classpath, main, properties], log, signal.SIGKILL) as worker:
        worker.wait_until("Kafka Connect", lambda: "Kafka Connect started" in log.read_text())
        yield Debezium(worker, url, postgres)

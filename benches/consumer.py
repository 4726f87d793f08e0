#!/usr/bin/env python3
"""What deduplication costs per message, beside a bare high-water mark. `make bench-consumer` runs it.

Each variant has a schema in a scratch database. One pgbench client picks a variant at random for
each transaction, so all of them see the same noise.
"""

import json
import os
import pathlib
import statistics
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
SCHEMA = (ROOT / "src/without_inbox/schema.sql").read_text()
RELEASED = (ROOT / "tests/store/consumer/released/schema.sql").read_text()
AGGREGATES = 5_000
TRANSACTIONS = 40_000
ROUNDS = 4

OLD = "outbox_consume('order-' || :aggregate, id)"
NEW = "outbox_deduplicate('billing', '0123456789ab-' || id, 'order', 'order-' || :aggregate, id, :body)"
BODY = "x" * 1000
VARIANTS = {
    "mark_only": (RELEASED, OLD),
    "deduplicate": (SCHEMA, NEW),
    "purging": (SCHEMA + "UPDATE outbox_consumer_settings SET retention = '0';", NEW),
    "assigned": (SCHEMA + "INSERT INTO outbox_consumer_assignments VALUES ('billing', '0123456789ab', true);", NEW),
}


def psql(url: str, sql: str) -> str:
    return subprocess.check_output(["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", url], input=sql, text=True)


def one_message_each(url: str, name: str, call: str) -> float:
    """Applies a message of every aggregate. Returns this backend's WAL bytes per message."""
    call = call.replace(":aggregate", "n").replace(":body", f"'{BODY}'")
    messages = f"SELECT n, nextval('ids') AS id FROM generate_series(1, {AGGREGATES}) AS n"
    plan = psql(url, f"EXPLAIN (ANALYZE, WAL, FORMAT JSON) SELECT {name}.{call} FROM ({messages}) AS m")
    return float(json.loads(plan)[0]["Plan"]["WAL Bytes"]) / AGGREGATES


def size(url: str, name: str, tables: str) -> int:
    where = f"relnamespace = '{name}'::regnamespace AND relkind = 'r' AND relname ~ '{tables}'"
    return int(psql(url, f"SELECT coalesce(sum(pg_total_relation_size(oid)), 0) FROM pg_class WHERE {where}"))


def latencies(url: str, folder: pathlib.Path) -> list[list[int]]:
    """Microseconds of each transaction, by variant."""
    for name, (_, call) in VARIANTS.items():
        (folder / name).write_text(
            f"\\set aggregate random(1, {AGGREGATES})\n"
            f"BEGIN;\nSELECT {name}.{call} FROM nextval('ids') AS id;\nCOMMIT;\n"
        )
    options = ["--no-vacuum", "--protocol=prepared", "--log", f"--transactions={TRANSACTIONS}", f"-Dbody={BODY}"]
    subprocess.check_output(["pgbench", *options, *(f"--file={name}" for name in VARIANTS), url], cwd=folder)
    times: list[list[int]] = [[] for _ in VARIANTS]
    for line in next(folder.glob("pgbench_log*")).read_text().splitlines():
        microseconds, script = line.split()[2:4]
        times[int(script)].append(int(microseconds))
    return times


def measure(url: str) -> None:
    psql(url, "CREATE SEQUENCE ids START 1798000000000000")
    space = []
    for name, (schema, call) in VARIANTS.items():
        psql(url, f"CREATE SCHEMA {name}; SET search_path = {name}; {schema}")
        one_message_each(url, name, call)
        per_aggregate = size(url, name, "_(consumed|marks)$") / AGGREGATES
        # the minimum leaves out the full-page images that follow a checkpoint
        wal = min(one_message_each(url, name, call) for _ in range(ROUNDS))
        per_id = size(url, name, "_ids$") / AGGREGATES / (1 + ROUNDS)
        space.append(f"{wal:.0f} | {per_aggregate:.0f} | {per_id:.0f}")
    psql(url, "VACUUM ANALYZE")
    with tempfile.TemporaryDirectory() as folder:
        times = latencies(url, pathlib.Path(folder))
    print("variant | median us | mean us | WAL bytes | bytes per aggregate | bytes per id")
    for name, own, sizes in zip(VARIANTS, times, space, strict=True):
        time = [f"{of(own):.0f} ({of(own) / of(times[0]):.2f}x)" for of in (statistics.median, statistics.mean)]
        print(name, *time, sizes, sep=" | ")


if __name__ == "__main__":
    server, database = os.environ["DATABASE_URL"], f"outbox_bench_consumer_{os.getpid()}"
    psql(server, f"CREATE DATABASE {database}")
    try:
        measure(f"{server.rpartition('/')[0]}/{database}")
    finally:
        psql(server, f"DROP DATABASE {database} WITH (FORCE)")

#!/usr/bin/env python3
"""What the index of done messages costs on a large table. `make bench-index` runs it.

Aggregate ids are random, which is the worst case: each result touches another index page.
"""

import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import threading
import time

ROWS = 10_000_000
AGGREGATES = 2_000_000
BATCH = 500
ROUNDS = 15
INDEX = "outbox_done_by_aggregate"


def psql(url: str, sql: str) -> str:
    return subprocess.check_output(["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", url], input=sql, text=True)


def outbox(url: str, *arguments: str) -> float:
    """Runs the program that the first argument names. Returns its duration in seconds."""
    start = time.monotonic()
    subprocess.check_output([sys.argv[1], *arguments], env={"DATABASE_URL": url})
    return time.monotonic() - start


def insert(rows: int, status: str, done_at: str) -> str:
    return f"""
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
        SELECT 'order', md5(floor(random() * {AGGREGATES})::text)::uuid, 'OrderPaid', '{{}}', '{status}', {done_at}
        FROM generate_series(1, {rows});"""


def produce(url: str) -> list[float]:
    """Milliseconds of each commit, at 200 per second for five seconds."""
    script = "SELECT outbox_enqueue('order', gen_random_uuid()::text, 'OrderPaid', '{}')"
    with tempfile.TemporaryDirectory() as folder:
        command = ["pgbench", "--no-vacuum", "--log", "--rate=200", "--time=5", "--file=-", url]
        subprocess.check_output(command, input=script, text=True, cwd=folder)
        log = next(pathlib.Path(folder).iterdir()).read_text()
    return [int(line.split()[2]) / 1000 for line in log.splitlines()]


def build(url: str) -> None:
    before, during = produce(url), []
    create = f"CREATE INDEX CONCURRENTLY {INDEX} ON outbox (aggregate_id, id) WHERE status LIKE 'done'"
    builder = threading.Thread(target=lambda: print("build:", psql(url, f"\\timing\n{create}").strip()))
    builder.start()
    while builder.is_alive():
        during += produce(url)
    for name, times in [("before", before), ("during", during)]:
        print(f"producers {name} it: median {statistics.median(times):.1f} ms, maximum {max(times):.0f} ms")


def finish(url: str, prelude: str) -> tuple[float, float]:
    """Marks a batch as done and rolls back. Returns microseconds and WAL bytes per message."""
    update = f"UPDATE outbox SET status = 'done', done_at = now() WHERE id > {psql(url, 'SELECT max(id) FROM outbox')}"
    explain = f"EXPLAIN (ANALYZE, WAL, FORMAT JSON) {update}"
    plan = json.loads(psql(url, f"BEGIN; {prelude}; {insert(BATCH, 'pending', 'NULL')} {explain}; ROLLBACK"))[0]
    return plan["Execution Time"] * 1000 / BATCH, plan["Plan"]["WAL Bytes"] / BATCH


def results(url: str) -> None:
    rounds = [(*finish(url, f"DROP INDEX {INDEX}"), *finish(url, "")) for _ in range(ROUNDS)]
    medians = (statistics.median(column) for column in zip(*rounds, strict=True))
    print("a result: {:.0f} us and {:.0f} B of WAL without it, {:.0f} us and {:.0f} B with it".format(*medians))


def measure(url: str) -> None:
    outbox(url, "migrate")
    psql(url, f"DROP INDEX {INDEX}; SET session_replication_role = replica; {insert(ROWS, 'done', 'now()')}")
    psql(url, "VACUUM ANALYZE outbox; CHECKPOINT")
    build(url)
    size = int(psql(url, f"SELECT pg_relation_size('{INDEX}')"))
    print(f"size: {size / 2**20:.0f} MiB, {size / ROWS:.0f} B per message")
    aggregates = psql(url, f"SELECT aggregate_id FROM outbox LIMIT {ROUNDS}").split()
    print(f"outbox history: {statistics.median(outbox(url, 'history', name) for name in aggregates) * 1000:.0f} ms")
    psql(url, "CHECKPOINT")
    results(url)


if __name__ == "__main__":
    server, database = os.environ["DATABASE_URL"], f"outbox_bench_index_{os.getpid()}"
    psql(server, f"CREATE DATABASE {database}")
    try:
        measure(f"{server.rpartition('/')[0]}/{database}")
    finally:
        psql(server, f"DROP DATABASE {database} WITH (FORCE)")

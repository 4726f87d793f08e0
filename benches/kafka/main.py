#!/usr/bin/env python3
"""Compares `outbox run` with Debezium's outbox router. `make bench-kafka` runs it; see README.md."""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import broker
import postgres
from processes import ROOT, Failure
from relays import DEBEZIUM_VERSION, Debezium, Outbox, Relay, TunedOutbox, start_debezium
from rounds import DURATION, MEDIAN, MEMORY, P99, RATE, Figures, Round

# By scenario, then by relay: the figures of each round.
type Results = dict[str, dict[str, list[Figures]]]

QUICK = os.environ.get("QUICK", "") not in ("", "0")
ROUNDS = 1 if QUICK else 3
# The last backlog of a warm-up estimates the rate. The JVM needs the first to compile its hot code.
WARM_UP_MESSAGES = {Outbox.name: [100_000], Debezium.name: [300_000, 200_000]}
QUICK_WARM_UP_MESSAGES = [20_000]
MIN_BACKLOG_SECONDS = 2 if QUICK else 10
BACKLOG_MARGIN = 1.3
LIVE_SECONDS = 3 if QUICK else 12
LIVE_RATE = 500

# Scenario, figure, and the bounds of outbox / Debezium.
GOALS = [
    ("backlog", RATE, "at least", 1.0),
    ("backlog", MEMORY, "at most", 0.2),
    ("live", MEDIAN, "at most", 2.0),
    ("live", P99, "at most", 2.0),
]


def measure(relays: list[Relay], tuned: Relay, new_round: Callable[[Relay], Round]) -> Results:
    rates: dict[str, float] = {}
    for relay in relays:
        print(f"warming up {relay.name}", file=sys.stderr)
        for messages in QUICK_WARM_UP_MESSAGES if QUICK else WARM_UP_MESSAGES[relay.name]:
            rates[relay.name] = new_round(relay).backlog(messages)[RATE]
        new_round(relay).live(2 * LIVE_RATE, LIVE_SECONDS // 2)

    def backlog(relay: Relay) -> Figures:
        while True:
            figures = new_round(relay).backlog(int(rates[relay.name] * MIN_BACKLOG_SECONDS * BACKLOG_MARGIN))
            rates[relay.name] = figures[RATE]
            if figures[DURATION] >= MIN_BACKLOG_SECONDS:
                return figures
            print(f"repeating with a larger backlog: it lasted {figures[DURATION]:.1f} s", file=sys.stderr)

    scenarios: dict[str, Callable[[Relay], Figures]] = {
        "backlog": backlog,
        "live": lambda relay: new_round(relay).live(LIVE_RATE, LIVE_SECONDS),
    }
    contestants = {"backlog": relays, "live": [*relays, tuned]}
    results: Results = {scenario: {relay.name: [] for relay in contestants[scenario]} for scenario in scenarios}
    for number in range(ROUNDS):
        for scenario, run in scenarios.items():
            # Every other round runs in reverse, to cancel drift.
            for relay in contestants[scenario][:: -1 if number % 2 else 1]:
                print(f"round {number + 1} of {ROUNDS}: {scenario}, {relay.name}", file=sys.stderr)
                results[scenario][relay.name].append(run(relay))
    return results


def summarize(rounds: list[Figures], figure: str) -> float:
    values = [figures[figure] for figures in rounds]
    return max(values) if figure == MEMORY else statistics.median(values)


def describe(rounds: list[Figures], figure: str) -> str:
    values = [figures[figure] for figures in rounds]
    digits = 1 if max(values) < 100 else 0
    spread = f" ({min(values):,.{digits}f} to {max(values):,.{digits}f})" if len(values) > 1 else ""
    return f"{summarize(rounds, figure):,.{digits}f}{spread}"


def report(results: Results) -> None:
    for scenario, relays in results.items():
        print(f"\n| {scenario} | {' | '.join(relays)} |\n|---|{'---|' * len(relays)}")
        for figure in relays[Outbox.name][0]:
            print(f"| {figure} | {' | '.join(describe(rounds, figure) for rounds in relays.values())} |")
    print()
    for scenario, figure, bound, limit in GOALS:
        ours, theirs = (summarize(results[scenario][relay.name], figure) for relay in (Outbox, Debezium))
        ratio = ours / theirs
        status = "met" if (ratio >= limit if bound == "at least" else ratio <= limit) else "missed"
        print(f"{scenario}, {figure}: outbox / Debezium is {ratio:.2f} (goal: {bound} {limit}): {status}")
    print("Every message arrived once, in the order of its key.")
    if QUICK:
        print("QUICK=1 only tests the benchmark: Debezium is not warm, so do not compare these figures.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the program `outbox`, built with the feature `kafka`")
    program = parser.parse_args().program.resolve()
    if sys.platform != "linux" or not program.is_file():
        parser.error(f"the benchmark needs Linux and the program {program}")
    # Stops the servers on the way out.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="outbox-bench-kafka-")))
        # PostgreSQL may run as another user.
        folder.chmod(0o711)
        database = stack.enter_context(postgres.start(folder / "postgres"))
        kafka = stack.enter_context(broker.start(folder / "kafka"))
        debezium = stack.enter_context(start_debezium(database, kafka, folder))
        outbox = Outbox(program, database, kafka, folder)
        tuned = TunedOutbox(program, database, kafka, folder)
        results = measure([outbox, debezium], tuned, lambda relay: Round(relay, database, kafka))
        postgres_version = database.query("postgres", "SHOW server_version")

    outbox_version = subprocess.check_output([program, "--version"], text=True).strip()
    cores = len(os.sched_getaffinity(0))
    print(f"\n{outbox_version}, Debezium {DEBEZIUM_VERSION}, PostgreSQL {postgres_version}, {cores} cores")
    report(results)
    output = ROOT / "target/bench-kafka.json"
    output.write_text(json.dumps(results, indent=2, ensure_ascii=False), encoding="utf-8")


if __name__ == "__main__":
    try:
        main()
    except (Failure, subprocess.CalledProcessError) as error:
        sys.exit(f"bench-kafka: {error}")
    except KeyboardInterrupt:
        sys.exit("bench-kafka: interrupted")

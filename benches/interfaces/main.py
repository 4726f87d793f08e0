"""Times each interface on a small and a large input, beside plain SQL. `make bench-interfaces` runs it."""

import argparse
import contextlib
import os
import sys
from collections.abc import Iterator

import commands
import console
import functions
import packages
from measure import Row, loaded

# The commands come last, since they change the rows.
ON_TABLES = {"console": console.rows, "sql": functions.rows, "commands": commands.rows}
PARTS = [*ON_TABLES, "packages"]
SMALL_SIZE = 10_000
LARGE_SIZE = 100_000 if os.environ.get("QUICK", "") not in ("", "0") else 1_000_000

TARGET_RATIO = 3
# The ratios that are recorded to miss the target. Each fails only above that, with the margin.
KNOWN_MISSES = {
    ("command", "`reconcile`"): 5.6,
    ("command", "`reconcile --repair`"): 11.7,
    ("command", "`resend again --dry-run` of an hour"): 4.5,
    ("console", "audit log as CSV"): 3.4,
    ("SQL", "`outbox_receive_event` of many"): 3.9,
    ("Python", "handle many"): 4.4,
    ("Go", "enqueue a large body"): 3.6,
}
MARGIN = 1.5


def measure(program: str, parts: list[str]) -> Iterator[Row]:
    on_tables = [rows for name, rows in ON_TABLES.items() if name in parts]
    if on_tables:
        with contextlib.ExitStack() as cleanup:
            small, large = (cleanup.enter_context(loaded(program, size)) for size in (SMALL_SIZE, LARGE_SIZE))
            for rows in on_tables:
                yield from rows(small, large)

    if "packages" in parts:
        yield from packages.rows()


def is_too_slow(row: Row) -> bool:
    recorded = KNOWN_MISSES.get((row.interface, row.operation))
    return row.ratio > (recorded * MARGIN if recorded else TARGET_RATIO)


def cells(row: Row) -> list[str]:
    times = [f"{seconds * 1000:,.0f}" for seconds in (row.small, row.large, row.plain)]
    memory = f"{row.peak_mebibytes:.0f}" if row.peak_mebibytes else ""
    return [row.interface, row.operation, *times, f"{row.ratio:.1f}", memory]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"among {', '.join(PARTS)}; by default all")
    parts = parser.parse_args().parts or PARTS
    if unknown := set(parts) - set(PARTS):
        parser.error(f"there is no part {min(unknown)}; choose from {', '.join(PARTS)}")

    print("| interface | operation | small, ms | large, ms | plain SQL, ms | ratio | peak MiB |")
    missed = []
    for row in measure(os.environ["OUTBOX_PROGRAM"], parts):
        print("|", " | ".join(cells(row)), "|", flush=True)
        if is_too_slow(row):
            missed.append(f"{row.interface}: {row.operation}")

    if missed:
        sys.exit("These take too long beside plain SQL:\n  " + "\n  ".join(missed))


if __name__ == "__main__":
    main()

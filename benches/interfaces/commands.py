"""The commands of the program, from its start to its exit."""

import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from measure import Database, Row, median, once

PAGE = "SELECT * FROM outbox ORDER BY id DESC LIMIT 100"
UNFINISHED = """SELECT aggregate_id, count(*), min(created_at), min(last_error) FROM {}
                WHERE status IN ('pending', 'processing', 'dead') GROUP BY aggregate_id"""
COUNTS = UNFINISHED.replace("{}", "{0}") + "; SELECT count(*) FROM {0} WHERE status = 'done'"
IN_ORDER = """SELECT count(*) FILTER (WHERE is_early)
              FROM (SELECT done_at < lag(done_at) OVER (PARTITION BY aggregate_id ORDER BY id) AS is_early
                    FROM {}) AS message"""
UNAPPLIED = """SELECT id FROM billing.outbox
               WHERE status = 'done' AND NOT EXISTS (SELECT FROM billing.outbox_applied WHERE message_id = id)"""
STATES_OF_BOTH = """SELECT sent.aggregate_id, sent.id, sent.done_at, own.status, applied.applied_at FROM outbox AS sent
                    LEFT JOIN billing.outbox_received AS received ON received.outbox_id = sent.id
                    LEFT JOIN billing.outbox AS own ON own.id = received.message_id
                    LEFT JOIN billing.outbox_applied AS applied ON applied.message_id = own.id ORDER BY 1, 2"""
AUDITED = """WITH changed AS (UPDATE {0}outbox SET {1} WHERE {2} RETURNING id, aggregate_id)
             INSERT INTO {0}outbox_audit (answered_by, action, kind, name, aggregate_id, before, after)
             SELECT 'plain', 'retry', 'message', id, aggregate_id, '{{}}', '{{}}' FROM changed"""
GATES = "status = 'dead' AND aggregate_id NOT LIKE 'lost-%'"
OF_LOST_AGGREGATES = "aggregate_id > 'lost-' AND aggregate_id < 'lost.' AND status LIKE 'done'"
AT_FULL_SPEED = "--yes --reason=benchmark --rate=100000/s"


@dataclass(frozen=True)
class Command:
    operation: str
    arguments: str
    plain: str
    exit_code: int = 0


READING = [
    Command("`status`", "status", COUNTS.format("outbox")),
    Command("`status` of an inbox", "status --schema=billing", COUNTS.format("billing.outbox")),
    Command("`check`", "check --destination=inbox:billing", UNFINISHED.format("outbox")),
    Command("`blocked`", "blocked", UNFINISHED.format("outbox")),
    Command("`blocked --by-cause`", "blocked --by-cause", UNFINISHED.format("outbox")),
    Command("`blocked --sort widest`", "blocked --sort=widest", UNFINISHED.format("outbox")),
    Command("`blocked` of an inbox", "blocked --schema=billing", UNFINISHED.format("billing.outbox")),
    Command("`show`", "show {oldest}", PAGE),
    Command("`show` in an inbox", "show --schema=billing shop/{oldest}", PAGE),
    Command("`history` of the long aggregate", "history long", PAGE),
    Command("`history --since`", "history long --since=16m", PAGE),
    Command("`holds`", "holds", PAGE),
    Command("`audit`", "audit --aggregate=long", PAGE),
    Command("`verify`", "verify --patience=0s", IN_ORDER.format("outbox")),
    Command(
        "`verify` of an inbox",
        "verify --patience=0s --schema=billing",
        f"{IN_ORDER.format('billing.outbox')}; {UNAPPLIED}",
    ),
    Command("`reconcile`", "reconcile --consumer-schema=billing", STATES_OF_BOTH, exit_code=1),
    Command("`reconcile --aggregate`", "reconcile --consumer-schema=billing --aggregate=lost-1", PAGE, exit_code=1),
    Command(
        "`resend again --dry-run` of an hour",
        "resend again --schema=billing --since=75m --dry-run --reason=benchmark",
        "SELECT * FROM billing.outbox WHERE greatest(created_at, done_at) > now() - interval '75 minutes'",
    ),
    Command("`stop-waiting --dry-run`", "stop-waiting --schema=billing --all --dry-run --reason=benchmark", PAGE),
]

# Each runs once, in this order.
WRITING = [
    Command(
        "`retry` of all gates",
        f"retry --schema=billing --cause='no tax rate for *' {AT_FULL_SPEED}",
        AUDITED.format("billing.", "status = 'pending', died_at = NULL", GATES),
    ),
    Command(
        "`reconcile --repair`",
        f"reconcile --consumer-schema=billing --repair {AT_FULL_SPEED}",
        f"""CREATE TEMPORARY TABLE compared AS {STATES_OF_BOTH};
            INSERT INTO billing.outbox (aggregate_type, aggregate_id, event_type, payload, headers)
            SELECT aggregate_type, aggregate_id, event_type, payload, '{{"outbox:source": "", "outbox:id": ""}}'
            FROM outbox WHERE {OF_LOST_AGGREGATES}""",
    ),
    Command(
        "`skip` of all gates",
        f"skip --aggregate-type=order {AT_FULL_SPEED}",
        AUDITED.format("", "status = 'done', died_at = NULL, done_at = now(), skip_reason = 'plain'", GATES),
    ),
    Command("`hold` of a type", "hold --aggregate-type=order --reason=benchmark", PAGE),
    Command("`unhold` of a type", "unhold --aggregate-type=order", PAGE),
    Command(
        "`enqueue` of a file",
        "enqueue {file}",
        """INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
           SELECT 'order', 'new-' || n, 'OrderPaid', jsonb_build_object('note', repeat('x', 400))
           FROM generate_series(1, {tenth}) AS n""",
    ),
    Command(
        "`erase` of the long aggregate",
        "erase --aggregate=long --yes --reason=benchmark",
        AUDITED.format("", "payload = 'null'", "aggregate_id = 'long' AND status LIKE 'done'"),
    ),
    Command(
        "`purge` of six hours",
        "purge --older-than=18h",
        "DELETE FROM outbox WHERE status = 'done' AND done_at < now() - interval '18 hours'",
    ),
    Command(
        "`purge` of an inbox",
        "purge --older-than=18h --schema=billing",
        "DELETE FROM billing.outbox WHERE status = 'done' AND done_at < now() - interval '18 hours'",
    ),
]


class Runner:
    """Runs commands on one database, and keeps the peak memory of the last."""

    def __init__(self, database: Database, file: str) -> None:
        self.database = database
        self.peak_mebibytes = 0.0
        self.values = {"oldest": database.value("SELECT min(id) FROM outbox"), "file": file}

        with open(file, "w") as lines:
            for number in range(database.size // 10):
                names = {"aggregate_type": "order", "aggregate_id": f"new-{number}", "event_type": "OrderPaid"}
                print(json.dumps(names | {"payload": {"note": "x" * 400}}), file=lines)

    def run(self, command: Command) -> None:
        # The rusage of a direct child would include this script's size at the fork.
        timed = ["/usr/bin/time", "--format=%M", "--quiet", self.database.program]
        arguments = shlex.split(command.arguments.format(**self.values))
        ran = subprocess.run([*timed, *arguments], env=self.database.environment(), capture_output=True, text=True)
        if ran.returncode != command.exit_code:
            sys.exit(f"`outbox {command.arguments}` exited with {ran.returncode}:\n{ran.stdout[-2000:]}{ran.stderr}")
        self.peak_mebibytes = int(ran.stderr.split()[-1]) / 1024


def rows(small: Database, large: Database) -> Iterator[Row]:
    with tempfile.TemporaryDirectory() as folder:
        runners = [Runner(database, os.path.join(folder, str(database.size))) for database in (small, large)]

        for command in READING + WRITING:
            plain = large.time_plain(command.plain.replace("{tenth}", str(large.size // 10)))
            stopwatch = median if command in READING else once
            times = [stopwatch(partial(runner.run, command)) for runner in runners]
            yield Row("command", command.operation, times[0], times[1], plain, runners[1].peak_mebibytes)

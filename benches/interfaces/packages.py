"""The Rust API and the four packages, through the services of the conformance suite."""

import contextlib
import json
import os
import secrets
from collections.abc import Iterator
from functools import partial

from measure import Row, median, once, peak_mebibytes
from system import INBOX, System, eventually  # type: ignore[import-not-found]

INTERFACES = {"rust": "Rust", "typescript": "TypeScript", "python": "Python", "java": "Java", "go": "Go"}
ENQUEUE = """SELECT messages.outbox_enqueue('order', e ->> 'aggregate_id', %s, e -> 'payload')
             FROM jsonb_array_elements(%s::jsonb) AS e"""


def amounts(count: int) -> list[dict[str, object]]:
    return [{"aggregate_id": secrets.token_hex(8), "cents": "1", "payload": {"cents": 1}} for _ in range(count)]


def documents(body_bytes: int) -> list[dict[str, object]]:
    """One message whose payload has many members, each of which a package checks."""
    value = {"lines": [{"cents": 1000 + n % 9000, "sku": f"sku-{n:07}"} for n in range(body_bytes // 40)]}
    meaning = json.dumps(value, separators=(",", ":"))
    return [{"aggregate_id": secrets.token_hex(8), "kind": "untyped", "meaning": meaning, "payload": {"value": value}}]


class Service:
    def __init__(self, adapter: str, cleanup: contextlib.ExitStack) -> None:
        self.system = System(adapter, INBOX, cleanup)

    def enqueue(self, events: list[dict[str, object]]) -> float:
        """In one call, whose transaction is rolled back."""
        own = [{name: value for name, value in event.items() if name != "payload"} for event in events]
        request = json.dumps({"order": "bench", "events": own, "mode": "rollback"})

        def produce() -> None:
            status, _, text = self.system.request("POST", "/produce", request, {"content-type": "application/json"})
            if status != 200 or len(json.loads(text).get("ids", [])) != len(events):
                raise RuntimeError(f"{self.system.name} enqueued nothing: {text[:500]}")

        return median(produce)

    def enqueue_in_sql(self, event_type: str, events: list[dict[str, object]], is_kept: bool = False) -> None:
        own = [{name: event[name] for name in ("aggregate_id", "payload")} for event in events]
        with self.system.database.transaction(force_rollback=not is_kept):
            self.system.database.execute(ENQUEUE, [event_type, json.dumps(own)])

    @contextlib.contextmanager
    def backlog(self, event_type: str, events: list[dict[str, object]]) -> Iterator[None]:
        """The inbox holds these messages until the exit."""
        self.system.run("billing", "hold", "--aggregate-type=order", "--in-advance", "--reason=backlog", "--by=bench")
        self.enqueue_in_sql(event_type, events, is_kept=True)
        eventually("the backlog has arrived", lambda: self.count_unfinished() == len(events), seconds=120)
        yield
        self.system.run("billing", "unhold", "--aggregate-type=order", "--by=bench")

    def count_unfinished(self) -> int:
        query = "SELECT count(*) FROM billing.outbox WHERE status IN ('pending', 'processing', 'dead')"
        return int(self.system.rows(query)[0][0])

    def finish(self) -> None:
        eventually("the backlog is handled", lambda: self.count_unfinished() == 0, seconds=120)

    def handle(self, event_type: str, events: list[dict[str, object]]) -> float:
        """From the first claim to the last result."""
        with self.backlog(event_type, events):
            first_id = self.system.rows("SELECT min(id) FROM billing.outbox WHERE status = 'pending'")[0][0]
        self.finish()

        query = "SELECT extract(epoch FROM max(done_at) - min(first_tried_at)) FROM billing.outbox WHERE id >= %s"
        return float(self.system.rows(query, first_id)[0][0])

    def handle_in_sql(self, event_type: str, events: list[dict[str, object]]) -> float:
        """A loop that reads each message, and commits `outbox_apply` with the function's INSERT."""
        waiting = """SELECT source || '-' || id, aggregate_id, payload::text
                     FROM billing.outbox, billing.outbox_identity WHERE status = 'pending' ORDER BY id"""
        database = self.system.database

        def apply_all() -> None:
            for key, aggregate_id, payload in self.system.rows(waiting):
                with database.transaction():
                    database.execute("SELECT billing.outbox_apply(%s)", [key])
                    database.execute(
                        "INSERT INTO ledger (aggregate_id, value) VALUES (%s, %s)", [aggregate_id, payload]
                    )

        with self.backlog(event_type, events):
            seconds = once(apply_all)
        self.finish()
        return seconds


def rows() -> Iterator[Row]:
    kinds = [
        ("many", "Booked", partial(amounts, 10), partial(amounts, 5_000)),
        ("a large body", "Vector.untyped", partial(documents, 400), partial(documents, 400_000)),
    ]

    for adapter in os.environ["CONFORMANCE_ADAPTERS"].split():
        interface = INTERFACES[adapter.partition("/")[0]]
        with contextlib.ExitStack() as cleanup:
            service = Service(adapter, cleanup)
            memory = partial(peak_mebibytes, service.system.service.pid)
            # A virtual machine compiles the hot code, and the dispatcher learns that the service takes batches.
            service.handle("Booked", amounts(1_000))

            for name, event_type, small, large in kinds:
                plain = median(partial(service.enqueue_in_sql, event_type, large()))
                yield Row(
                    interface, f"enqueue {name}", service.enqueue(small()), service.enqueue(large()), plain, memory()
                )

                plain = service.handle_in_sql(event_type, large())
                times = [service.handle(event_type, events()) for events in (small, large)]
                yield Row(interface, f"handle {name}", times[0], times[1], plain, memory())

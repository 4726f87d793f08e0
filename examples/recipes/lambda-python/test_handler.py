import os
import subprocess
import unittest
from typing import Any

import psycopg

from handler import handler

os.environ["DATABASE_URL"] = os.environ["TEST_DATABASE_URL"]

EMPTY = """TRUNCATE spent, messages.outbox_consumer_marks, messages.outbox_consumer_ids,
    messages.outbox_consumer_redriven, messages.outbox_consumer_late RESTART IDENTITY"""


def record(customer: str, number: int, body: str) -> dict[str, Any]:
    return {
        "messageId": f"{customer}/{number}",
        "body": body,
        "attributes": {"MessageGroupId": customer, "MessageDeduplicationId": f"shop-{number}"},
        "messageAttributes": {
            "outbox-id": {"stringValue": str(number), "dataType": "Number"},
            "aggregate-type": {"stringValue": "customer", "dataType": "String"},
        },
    }


class Handler(unittest.TestCase):
    def setUp(self) -> None:
        """The marks of an earlier test would turn this test's messages into duplicates."""
        with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
            connection.execute(EMPTY)

    def test_a_failed_message_holds_back_its_own_group_only(self) -> None:
        failing = record("ann", 2, "no JSON")
        batch = [record("ann", 1, '{"cents": 100}'), failing, record("ann", 3, '{"cents": 300}')]
        other = record("bob", 4, '{"cents": 5}')
        failures = handler({"Records": [*batch, other, other]}, None)["batchItemFailures"]
        self.assertEqual(failures, [{"itemIdentifier": "ann/2"}, {"itemIdentifier": "ann/3"}])
        self.assertEqual(spent(), {"ann": 100, "bob": 5})

        failing["body"] = '{"cents": 200}'
        self.assertEqual(handler({"Records": batch}, None), {"batchItemFailures": []})
        self.assertEqual(spent(), {"ann": 600, "bob": 5})

    def test_a_late_message_is_applied_once_it_is_admitted(self) -> None:
        handler({"Records": [record("cy", 6, '{"cents": 60}'), record("cy", 5, '{"cents": 5}')]}, None)
        self.assertEqual(spent()["cy"], 60)
        subprocess.run(["outbox", "consumer", "admit", "1", "--schema=messages", "--reason=test"], check=True)
        handler({"Records": []}, None)
        self.assertEqual(spent()["cy"], 65)


def spent() -> dict[str, int]:
    with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
        return dict(connection.execute("SELECT customer, cents FROM spent").fetchall())

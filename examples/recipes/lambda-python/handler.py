"""For an SQS trigger with `FunctionResponseTypes: [ReportBatchItemFailures]`; otherwise Lambda ignores the result."""

import json
import logging
import os
from typing import Any

import psycopg

DEDUPLICATE = "SELECT messages.outbox_deduplicate('billing', %s, %s, %s, %s, %s)"
ADD = """INSERT INTO spent VALUES (%s, %s)
    ON CONFLICT (customer) DO UPDATE SET cents = spent.cents + excluded.cents"""


def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """After a failure, the later messages of the same group count as failed, too: otherwise they would overtake it."""
    failed_groups = set()
    failures = []
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as connection:
        apply_admitted(connection)
        for record in event["Records"]:
            group = record["attributes"]["MessageGroupId"]
            if group not in failed_groups:
                try:
                    apply_order(connection, record)
                    continue
                except Exception:
                    logging.exception("%s: message %s failed", group, record["messageId"])
                    failed_groups.add(group)
            failures.append({"itemIdentifier": record["messageId"]})
    return {"batchItemFailures": failures}


def apply_admitted(connection: psycopg.Connection) -> None:
    """Late messages that an operator has admitted. One that fails stays listed, and must not fail the batch."""
    for (message,) in connection.execute("SELECT message FROM messages.outbox_admitted('billing')").fetchall():
        try:
            apply_order(connection, json.loads(message))
        except Exception:
            logging.exception("an admitted message failed")


def apply_order(connection: psycopg.Connection, record: dict[str, Any]) -> None:
    """Applies only a new message, but always commits: that stores a late one. Lambda then deletes it from the queue."""
    customer = record["attributes"]["MessageGroupId"]
    arguments = (
        record["attributes"]["MessageDeduplicationId"],
        record["messageAttributes"]["aggregate-type"]["stringValue"],
        customer,
        int(record["messageAttributes"]["outbox-id"]["stringValue"]),
        json.dumps(record),
    )
    with connection.transaction():
        if connection.execute(DEDUPLICATE, arguments).fetchone() == ("new",):
            connection.execute(ADD, (customer, json.loads(record["body"])["cents"]))

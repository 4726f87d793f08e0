"""A Lambda function that fills the inbox from an SQS trigger. `outbox run --webhook` dispatches it."""

import json
import os
from typing import Any

import psycopg


def handler(event: dict[str, Any], context: object) -> None:
    with psycopg.connect(os.environ["DATABASE_URL"]) as tx:  # commits before Lambda deletes the batch
        tx.execute("SELECT billing.outbox_receive(%s)", [json.dumps(event["Records"])])

"""Events, databases and requests for the tests."""

import json
import os
import secrets
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from urllib.parse import urlsplit

import psycopg
from standardwebhooks import Webhook

from ordered_outbox import EventType
from ordered_outbox._schema import newest_version

SECRET = "whsec_" + "B" * 43 + "="
NEWEST = newest_version()
REQUIRED = 50
BOOK = "INSERT INTO ledger VALUES (1)"


@dataclass
class Paid:
    cents: int


PAID = EventType("Paid", aggregate_type="order", payload=Paid)
SCANNED = EventType("Scanned", aggregate_type="order", payload=bytes, content_type="image/png")


@contextmanager
def new_database():
    name = f"python_{secrets.token_hex(4)}"
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name} ENCODING 'UTF8' TEMPLATE template0")
        try:
            yield urlsplit(os.environ["DATABASE_URL"])._replace(scheme="postgresql", path=name).geturl()
        finally:
            admin.execute(f"DROP DATABASE {name} WITH (FORCE)")


def signed_request(database, payload='{"cents": 1}', headers="{}", aggregate="order-1"):
    """The body and headers of a request for a Paid event."""
    query = "SELECT * FROM inbox.outbox_test_request('order', %s, 'Paid', %s::jsonb, %s::jsonb, %s)"
    body, headers = database.execute(query, [aggregate, payload, headers, SECRET]).fetchone()
    return body.encode(), headers


def external_event(**changes):
    """The arguments of `receive` for a new event of a new aggregate."""
    ids = {"id": secrets.token_hex(8), "aggregate_id": secrets.token_hex(8)}
    return {"source": "acquirer", "aggregate_type": "order", "type": "Paid", "body": "{}"} | ids | changes


def received(database, event):
    query = "SELECT headers ->> 'outbox:source', event_type, payload FROM inbox.outbox WHERE aggregate_id = %s"
    return database.execute(query, [event["aggregate_id"]]).fetchall()


def traceparent(number):
    return f"00-{number:032}-b7ad6b7169203331-01"


def signed_batch(database, aggregates):
    """A Paid event for each letter, which stands for a new aggregate. The cents and the traces count from 1."""
    prefix, body, now = secrets.token_hex(4), b"", datetime.now(UTC)
    for number, letter in enumerate(aggregates, 1):
        payload, headers = json.dumps({"cents": number}), json.dumps({"traceparent": traceparent(number)})
        body += b"\x1e%b\n" % signed_request(database, payload, headers, prefix + letter)[0]
    signature = Webhook(SECRET).sign("batch", now, body.decode())
    return body, {"webhook-id": "batch", "webhook-timestamp": str(int(now.timestamp())), "webhook-signature": signature}


def statuses(response):
    return [result and result["status"] for result in json.loads(response.body)["results"]]


def count(database, table):
    return database.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def is_untouched(database):
    return count(database, "ledger") == count(database, "inbox.outbox_applied") == 0


def decode(payload_type, body):
    """What a handler gets for this body."""
    return EventType("T", aggregate_type="t", payload=payload_type)._decode(body)

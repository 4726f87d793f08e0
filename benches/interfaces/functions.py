"""The SQL functions. Each call is a transaction that is rolled back."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from measure import Database, Row, median

# Tables with the same indexes, but no triggers or checks. An ordered message needs the lock of its aggregate,
# and a received one also a record of its id.
PLAIN_SCHEMA = """
    CREATE SCHEMA plain;
    CREATE TABLE plain.guard (LIKE outbox_guard INCLUDING INDEXES);
    CREATE TABLE plain.record (LIKE billing.outbox_received INCLUDING DEFAULTS INCLUDING INDEXES);
    CREATE TABLE plain.message (LIKE outbox INCLUDING ALL EXCLUDING CONSTRAINTS);

    CREATE FUNCTION plain.enqueue(name text, body jsonb) RETURNS bigint LANGUAGE plpgsql AS $$
    DECLARE
        new_id bigint;
    BEGIN
        INSERT INTO plain.guard VALUES (name) ON CONFLICT DO NOTHING;
        INSERT INTO plain.message (aggregate_type, aggregate_id, event_type, payload)
        VALUES ('order', name, 'OrderPaid', body) RETURNING id INTO new_id;
        RETURN new_id;
    END $$;

    CREATE FUNCTION plain.receive(name text, body text) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO plain.record (message_id, source, producer_id, aggregate_id, digest)
        SELECT plain.enqueue(name, to_jsonb(body)), 'shop', name, name, sha256(convert_to(body, 'UTF8'))
        WHERE NOT EXISTS (SELECT FROM plain.record WHERE producer_id = name);
    END $$"""
PLAIN_INSERT = "SELECT plain.enqueue(name, body) FROM {messages}"
PLAIN_RECEIVE = """SELECT plain.receive(r #>> '{{attributes,MessageGroupId}}', r ->> 'body')
                   FROM jsonb_array_elements(%(records)s::jsonb) AS r"""
PLAIN_RECEIVE_EVENT = "SELECT plain.receive(name, body::text) FROM {messages}"

MESSAGES = """(SELECT 'bench-' || n, %(body)s::jsonb FROM generate_series(1, %(count)s) AS n) AS m (name, body)"""


@dataclass(frozen=True)
class Input:
    count: int
    body_bytes: int

    def parameters(self) -> dict[str, object]:
        body = json.dumps(
            {"lines": [{"sku": f"sku-{n:07}", "cents": 1000 + n % 9000} for n in range(self.body_bytes // 40)]}
        )
        return {"count": self.count, "body": body, "records": json.dumps([record(n, body) for n in range(self.count)])}


def record(number: int, body: str) -> dict[str, object]:
    """The first message of an aggregate, as SQS delivers it."""
    own_id = 1_800_000_000_000_000 + number
    attributes = {
        "aggregate-type": "order",
        "event-type": "OrderPaid",
        "outbox-id": str(own_id),
        "outbox-link": f"shop-{own_id} queue 2027-01-31T08:00:00.000000Z",
    }
    return {
        "messageId": str(own_id),
        "body": body,
        "eventSourceARN": "arn:aws:sqs:::orders.fifo",
        "attributes": {"MessageGroupId": f"bench-{number}", "MessageDeduplicationId": f"shop-{own_id}"},
        "messageAttributes": {name: {"dataType": "String", "stringValue": text} for name, text in attributes.items()},
    }


SMALL = Input(10, 400)
MANY = Input(5_000, 400)
LARGE_BODIES = Input(10, 400_000)

ENQUEUE = "SELECT outbox_enqueue('order', name, 'OrderPaid', body) FROM {messages}"
INSERT = """INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
            SELECT 'order', name, 'OrderPaid', body FROM {messages}"""
RECEIVE = "SELECT billing.outbox_receive(%(records)s)"
RECEIVE_EVENT = (
    "SELECT billing.outbox_receive_event('provider', name, 'order', name, 'Paid', body::text) FROM {messages}"
)

CALLS = [
    ("`outbox_enqueue` of many", ENQUEUE, MANY, PLAIN_INSERT),
    ("`outbox_enqueue` of large bodies", ENQUEUE, LARGE_BODIES, PLAIN_INSERT),
    ("INSERT of many", INSERT, MANY, PLAIN_INSERT),
    ("`outbox_receive` of many", RECEIVE, MANY, PLAIN_RECEIVE),
    ("`outbox_receive` of large bodies", RECEIVE, LARGE_BODIES, PLAIN_RECEIVE),
    ("`outbox_receive_event` of many", RECEIVE_EVENT, MANY, PLAIN_RECEIVE_EVENT),
    ("`outbox_receive_event` of large bodies", RECEIVE_EVENT, LARGE_BODIES, PLAIN_RECEIVE_EVENT),
]


def rows(_small: Database, large: Database) -> Iterator[Row]:
    with large.connect() as connection:
        connection.execute(PLAIN_SCHEMA)
        # Otherwise the plain lookup keeps the plan for an empty table.
        connection.execute("SET enable_seqscan = off")

        def call(statement: str, parameters: dict[str, object]) -> None:
            with connection.transaction(force_rollback=True):
                connection.execute(statement.format(messages=MESSAGES), parameters)

        def timed(statement: str, size: Input) -> float:
            return median(partial(call, statement, size.parameters()))

        for operation, statement, size, plain in CALLS:
            yield Row("SQL", operation, timed(statement, SMALL), timed(statement, size), timed(plain, size))

"""`shop.py place` places three orders; `shop.py consume` applies messages from its standard input, one in each line."""

import json
import os
import sys
from itertools import chain
from typing import Any

from sqlalchemy import create_engine, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

engine = create_engine(os.environ["DATABASE_URL"].replace("postgres://", "postgresql+psycopg://", 1))


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    customer: Mapped[str]
    cents: Mapped[int]


class Spent(Base):
    """Of the consumer, which usually has a database of its own."""

    __tablename__ = "spent"
    customer: Mapped[str] = mapped_column(primary_key=True)
    cents: Mapped[int]


ENQUEUE = text("SELECT messages.outbox_enqueue('customer', :customer, 'OrderPlaced', CAST(:body AS jsonb))")
DEDUPLICATE = text("SELECT messages.outbox_deduplicate('billing', :deduplication_id, :type, :customer, :id, :message)")
ADMITTED = text("SELECT message FROM messages.outbox_admitted('billing')")


def place_order(session: Session, customer: str, cents: int) -> Order:
    """The caller commits the order and its message together, soon: until then, other orders of this customer wait."""
    order = Order(customer=customer, cents=cents)
    session.add(order)
    session.flush()  # the order gets its id
    body = json.dumps({"id": order.id, "cents": cents})
    session.execute(ENQUEUE, {"customer": customer, "body": body})
    return order


def apply_order(session: Session, message: dict[str, Any]) -> str:
    """Takes a message as ReceiveMessage returns it. Whatever the result, commit and delete it from the queue."""
    customer = message["Attributes"]["MessageGroupId"]
    arguments = {
        "deduplication_id": message["Attributes"]["MessageDeduplicationId"],
        "type": message["MessageAttributes"]["aggregate-type"]["StringValue"],
        "customer": customer,
        "id": int(message["MessageAttributes"]["outbox-id"]["StringValue"]),
        "message": json.dumps(message),
    }
    result: str = session.scalar(DEDUPLICATE, arguments)
    if result != "new":
        return result
    spent = session.get(Spent, customer) or Spent(customer=customer, cents=0)
    spent.cents += json.loads(message["Body"])["cents"]
    session.add(spent)
    return result


def admitted() -> list[dict[str, Any]]:
    """Late messages that an operator has admitted. Apply them before each receive."""
    with Session(engine) as session:
        return [json.loads(message) for message in session.scalars(ADMITTED)]


if __name__ == "__main__":
    if sys.argv[1] == "place":
        for cents in (100, 200, 300):
            with Session(engine) as session, session.begin():
                place_order(session, "customer-7", cents)
    else:
        for message in chain(admitted(), map(json.loads, sys.stdin)):
            with Session(engine) as session, session.begin():
                result = apply_order(session, message)
            print(result)

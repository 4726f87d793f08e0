from sqlalchemy import text
from sqlalchemy.orm import Session

from shop import engine, place_order

MESSAGES = text("SELECT event_type, payload FROM messages.outbox ORDER BY id")


def test_an_order_leads_to_its_message() -> None:
    with Session(engine) as session:  # rolled back at the end
        order = place_order(session, "customer-8", 1999)
        assert session.execute(MESSAGES).all() == [("OrderPlaced", {"id": order.id, "cents": 1999})]

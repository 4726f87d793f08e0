"""Some providers, such as Mollie, send only a payment's id whenever anything about it has changed."""

import os
import re
from decimal import Decimal
from typing import Any
from uuid import uuid4

import httpx
from ordered_outbox import Event, EventType
from psycopg import Connection
from service import RefusedError, inbox

CHANGED = EventType("PaymentChanged", aggregate_type="payment", payload=str)


def receive(payment_id: str) -> None:
    """Call it with the form field `id`, and then respond with 200. Anyone can send one, so it proves nothing."""
    if not re.fullmatch(r"tr_[A-Za-z0-9]{1,64}", payment_id):
        raise RefusedError
    inbox.receive(
        source="mollie",
        id=str(uuid4()),
        aggregate_type="payment",
        aggregate_id=payment_id,
        type=CHANGED.name,
        body=payment_id,
    )


@inbox.on(CHANGED)
def fetch_state(event: Event[str], tx: Connection) -> None:
    response = httpx.get(
        f"{os.environ['PAYMENTS_URL']}/{event.aggregate_id}",
        headers={"Authorization": f"Bearer {os.environ['PAYMENTS_KEY']}"},
        timeout=3,
    )
    if response.status_code == httpx.codes.NOT_FOUND:
        # The shop inserts this row when it creates the payment.
        if tx.execute("SELECT 1 FROM payment WHERE id = %s", (event.aggregate_id,)).fetchone():
            raise LookupError("the provider does not know this payment: check the profile and mode of PAYMENTS_KEY")
        return  # Someone has made the id up.
    payment = response.raise_for_status().json()
    refunded = cents(payment.get("amountRefunded"))
    charged_back = cents(payment.get("amountChargedBack"))
    tx.execute(
        """INSERT INTO payment (id, is_paid, refunded_cents, charged_back_cents) VALUES (%s, %s, %s, %s)
           ON CONFLICT (id) DO UPDATE SET is_paid = excluded.is_paid, refunded_cents = excluded.refunded_cents,
                                          charged_back_cents = excluded.charged_back_cents""",
        (event.aggregate_id, payment["status"] == "paid", refunded, charged_back),
    )


def cents(amount: dict[str, Any] | None) -> int:
    return int(Decimal(amount["value"]) * 100) if amount else 0

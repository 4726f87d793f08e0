"""Stripe gives each event an id, and sends events in any order."""

import json
import os
from dataclasses import dataclass

import stripe
from ordered_outbox import Event, EventType
from psycopg import Connection
from service import RefusedError, inbox


@dataclass
class Charge:
    amount_refunded: int


@dataclass
class ChargeData:
    object: Charge


@dataclass
class ChargeEvent:
    data: ChargeData


SUCCEEDED = EventType("payment_intent.succeeded", aggregate_type="payment", payload=str)
REFUNDED = EventType("charge.refunded", aggregate_type="payment", payload=ChargeEvent)


def receive(body: bytes, signature: str) -> None:
    """Call it with the raw body and the header Stripe-Signature, and then respond with 200."""
    try:
        stripe.Webhook.construct_event(body, signature, os.environ["STRIPE_SECRET"])
    except (ValueError, stripe.SignatureVerificationError) as error:
        raise RefusedError from error
    event = json.loads(body)
    subject = event["data"]["object"]
    inbox.receive_or_skip(
        source="stripe",
        id=event["id"],
        aggregate_type="payment",
        aggregate_id=subject.get("payment_intent") or subject.get("id") or event["id"],
        type=event["type"],
        body=body,
    )


@inbox.on(SUCCEEDED)
def mark_paid(event: Event[str], tx: Connection) -> None:
    tx.execute(
        "INSERT INTO payment (id, is_paid) VALUES (%s, true) ON CONFLICT (id) DO UPDATE SET is_paid = true",
        (event.aggregate_id,),
    )


@inbox.on(REFUNDED)
def note_refunds(event: Event[ChargeEvent], tx: Connection) -> None:
    tx.execute(
        """INSERT INTO payment AS p (id, refunded_cents) VALUES (%s, %s) ON CONFLICT (id)
           DO UPDATE SET refunded_cents = greatest(p.refunded_cents, excluded.refunded_cents)""",
        (event.aggregate_id, event.payload.data.object.amount_refunded),
    )

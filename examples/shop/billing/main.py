"""Charges for each item of an order, and books the payments that a provider reports."""

import hmac
import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import uvicorn
from fastapi import FastAPI, HTTPException, Request
from ordered_outbox import AsyncInbox, Event, EventType, Outbox
from psycopg import AsyncConnection
from psycopg_pool import AsyncConnectionPool
from starlette.routing import Route


@dataclass
class Item:
    name: str
    cents: int


@dataclass
class Payment:
    order: str
    cents: int


ITEM_ADDED = EventType("ItemAdded", aggregate_type="order", payload=Item)
PAYMENT_CAPTURED = EventType("PaymentCaptured", aggregate_type="payment", payload=Payment)
PAYMENT_BOOKED = EventType("PaymentBooked", aggregate_type="payment", payload=Payment)

PROVIDER_SECRET = os.environ["PROVIDER_SECRET"].encode()
pool = AsyncConnectionPool(os.environ["BILLING_DATABASE_URL"], open=False)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with pool:
        yield


outbox = Outbox()
inbox = AsyncInbox(pool.connection, secrets=os.environ["WEBHOOK_SECRET"])
app = FastAPI(lifespan=lifespan)
app.routes.append(Route("/events", inbox.asgi))


@inbox.on(ITEM_ADDED)
async def charge(event: Event[Item], tx: AsyncConnection) -> None:
    await tx.execute(
        "INSERT INTO ledger (order_id, entry, cents) VALUES (%s, %s, %s)",
        (event.aggregate_id, event.payload.name, event.payload.cents),
    )


@app.post("/provider", status_code=204)
async def provider_webhook(request: Request) -> None:
    body = await request.body()
    signature = hmac.new(PROVIDER_SECRET, body, "sha256").hexdigest()
    if not hmac.compare_digest(signature.encode(), request.headers.get("signature", "").encode()):
        raise HTTPException(401)
    event = json.loads(body)
    await inbox.receive_or_skip(
        source="provider",
        id=event["id"],
        aggregate_type="payment",
        aggregate_id=event["payment"],
        type=event["type"],
        body=body.decode(),
    )


@inbox.on(PAYMENT_CAPTURED)
async def book(event: Event[Payment], tx: AsyncConnection) -> None:
    await tx.execute(
        "INSERT INTO ledger (order_id, entry, cents) VALUES (%s, 'payment', %s)",
        (event.payload.order, -event.payload.cents),
    )
    await outbox.aenqueue(tx, PAYMENT_BOOKED(event.aggregate_id, event.payload))


if __name__ == "__main__":
    uvicorn.run(app, host="127.0.0.1", port=int(os.environ.get("BILLING_PORT", "8002")), log_level="warning")

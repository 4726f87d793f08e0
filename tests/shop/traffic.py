"""Customers and a payment provider, and the ledgers that their requests must leave."""

import hmac
import json
import random
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from threading import Event

from harness import TIMEOUT, Shop, until

ORDERS = [f"order-{number}" for number in range(4)]

# There is no order between aggregates, so an order's entries and its payment's are compared separately.
STREAMS = {
    ("orders", "payment"): "SELECT order_id, cents::text FROM ledger",
    ("billing", "order"): "SELECT order_id, entry || ' ' || cents FROM ledger WHERE entry <> 'payment'",
    ("billing", "payment"): "SELECT order_id, cents::text FROM ledger WHERE entry = 'payment'",
    ("shipping", "order"): "SELECT order_id, entry FROM ledger WHERE entry NOT LIKE 'receipt %'",
    ("shipping", "payment"): "SELECT order_id, entry FROM ledger WHERE entry LIKE 'receipt %'",
}

# Entries by service, aggregate type and order.
type Ledgers = dict[tuple[str, str, str], list[str]]


def count(entries: Ledgers) -> int:
    return sum(map(len, entries.values()))


def ledgers(shop: Shop, streams: dict[tuple[str, str], str] = STREAMS) -> Ledgers:
    found: Ledgers = defaultdict(list)
    for (service, aggregate_type), statement in streams.items():
        for order, entry in shop.query(service, f"{statement} ORDER BY line"):
            found[service, aggregate_type, order].append(entry)
    return found


def post(shop: Shop, service: str, path: str, **fields: object) -> None:
    """Repeats the request until it is acknowledged. Only billing reads the signature."""
    body = json.dumps(fields).encode()
    signature = hmac.new(shop.env["PROVIDER_SECRET"].encode(), body, "sha256").hexdigest()

    def is_acknowledged() -> bool:
        try:
            with closing(HTTPConnection("127.0.0.1", int(shop.port(service)), timeout=TIMEOUT)) as connection:
                connection.request("POST", path, body, {"Signature": signature})
                return connection.getresponse().status == 204
        except (OSError, HTTPException):
            return False

    until(f"{service} acknowledges {path}", is_acknowledged)


@contextmanager
def traffic(
    shop: Shop, expected: Ledgers, amounts: range, pause: float = 0.15, closing: Event | None = None
) -> Iterator[None]:
    """Adds an item and a payment of each amount to every order, in the background, and extends `expected`.

    Each client pauses for `pause` seconds on average, and stops early once `closing` is set.
    """

    def numbers() -> Iterator[int]:
        for number in amounts:
            if closing and closing.is_set():
                return
            yield number
            time.sleep(random.uniform(0, 2 * pause))

    def buy(order: str) -> None:
        post(shop, "orders", f"/orders/{order}", address="home")
        expected.setdefault(("shipping", "order", order), ["label home"])
        for number in numbers():
            post(shop, "orders", f"/orders/{order}/items", name=f"item-{number}", cents=number)
            expected["billing", "order", order].append(f"item-{number} {number}")
            expected["shipping", "order", order].append(f"pack item-{number}")

    def pay(order: str) -> None:
        for number in numbers():
            event = {"id": f"{order}-{number}", "type": "PaymentCaptured", "payment": f"pay-{order}"}
            for delivery in (1, 2):
                post(shop, "billing", "/provider", **event, order=order, cents=number, delivery=delivery)
            expected["billing", "payment", order].append(f"-{number}")
            expected["orders", "payment", order].append(f"{number}")
            expected["shipping", "payment", order].append(f"receipt {number}")

    with ThreadPoolExecutor(2 * len(ORDERS)) as pool:
        clients = [pool.submit(client, order) for client in (buy, pay) for order in ORDERS]
        yield
        for client in clients:
            client.result()

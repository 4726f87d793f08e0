"""Adyen's standard webhooks have no event id, and can report a failure and then a success."""

import json
import os
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Literal

from Adyen.util import is_valid_hmac_notification  # type: ignore[import-untyped]
from ordered_outbox import Event, EventType
from psycopg import Connection
from service import RefusedError, inbox

MAX_ID_LENGTH = 128


@dataclass
class Notification:
    success: Literal["true", "false"]


AUTHORISATION = EventType("AUTHORISATION", aggregate_type="payment", payload=Notification)


def event_id(item: dict[str, Any]) -> str:
    names = ("merchantAccountCode", "originalReference", "pspReference", "eventCode", "success")
    key = ":".join(str(item.get(name) or "") for name in names)
    return key if len(key) <= MAX_ID_LENGTH else sha256(key.encode()).hexdigest()


def receive(body: bytes) -> None:
    """Call it with the request's body, and then respond with 202."""
    try:
        items = [it["NotificationRequestItem"] for it in json.loads(body)["notificationItems"]]
        is_signed = all(is_valid_hmac_notification(item, os.environ["ADYEN_HMAC_KEY"]) for item in items)
    except (ValueError, KeyError, TypeError) as error:
        raise RefusedError from error
    if not is_signed:
        raise RefusedError
    for item in items:
        inbox.receive_or_skip(
            source="adyen",
            id=event_id(item),
            aggregate_type="payment",
            aggregate_id=item.get("originalReference") or item["pspReference"],
            type=item["eventCode"],
            body=json.dumps(item),
        )


@inbox.on(AUTHORISATION)
def authorise(event: Event[Notification], tx: Connection) -> None:
    tx.execute(
        """INSERT INTO payment AS p (id, is_paid) VALUES (%s, %s) ON CONFLICT (id)
           DO UPDATE SET is_paid = p.is_paid OR excluded.is_paid""",
        (event.aggregate_id, event.payload.success == "true"),
    )

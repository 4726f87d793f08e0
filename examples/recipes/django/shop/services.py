import json
from typing import Any

from django.db import connection, transaction

from .models import Order, OutboxMessage, Spent


@transaction.atomic
def place_order(customer: str, cents: int) -> Order:
    """The order and its message are committed together, or neither is."""
    order: Order = Order.objects.create(customer=customer, cents=cents)
    # last, because it locks the customer until the commit
    OutboxMessage.objects.create(
        aggregate_type="customer",
        aggregate_id=customer,
        event_type="OrderPlaced",
        payload={"id": order.pk, "cents": cents},
    )
    return order


@transaction.atomic
def apply_order(message: dict[str, Any]) -> str:
    """Takes a message as ReceiveMessage returns it. Whatever the result, commit and delete it from the queue."""
    customer = message["Attributes"]["MessageGroupId"]
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT messages.outbox_deduplicate('billing', %s, %s, %s, %s, %s)",
            [
                message["Attributes"]["MessageDeduplicationId"],
                message["MessageAttributes"]["aggregate-type"]["StringValue"],
                customer,
                int(message["MessageAttributes"]["outbox-id"]["StringValue"]),
                json.dumps(message),
            ],
        )
        result: str = cursor.fetchone()[0]
    if result != "new":
        return result
    spent, _ = Spent.objects.get_or_create(customer=customer, defaults={"cents": 0})
    spent.cents += json.loads(message["Body"])["cents"]
    spent.save()
    return result


def admitted() -> list[dict[str, Any]]:
    """Late messages that an operator has admitted. Apply them before each receive."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT message FROM messages.outbox_admitted('billing')")
        return [json.loads(message) for (message,) in cursor.fetchall()]

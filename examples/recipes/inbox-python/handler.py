import os

import psycopg
from flask import Flask, Response, request
from psycopg_pool import ConnectionPool
from standardwebhooks import Webhook, WebhookVerificationError

app = Flask(__name__)
app.register_error_handler(WebhookVerificationError, lambda _: ("invalid signature", 401))
app.register_error_handler(psycopg.Error, lambda error: (str(error), 500))  # shown at a gate
webhook = Webhook(os.environ["WEBHOOK_SECRET"])
pool = ConnectionPool(os.environ["DATABASE_URL"], open=True)


@app.post("/events")
def handle() -> Response:
    event = webhook.verify(request.get_data(), dict(request.headers))
    cents = event["data"].get("cents") if isinstance(event["data"], dict) else None
    if type(cents) is not int:
        return Response("cents must be an integer", 422, {"Outbox-Failure": "permanent"})
    with pool.connection() as tx:  # commits at the end of the block
        result = tx.execute("SELECT billing.outbox_apply(%s)", [event["idempotencykey"]])
        if result.fetchone() == (True,):
            tx.execute("INSERT INTO ledger VALUES (%s, %s)", [event["subject"], cents])
    return Response(status=204)

"""The consumer's handler: it verifies the signature, and appends each new message to a ledger."""

import base64
import hmac
import json
import queue
import secrets
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import psycopg
from harness import background
from network import GATEWAY

from services.postgres import Server

PORT = 8000
CONNECTIONS = 4
# No unique key, so that a message that is applied twice shows.
LEDGER = """
    CREATE TABLE ledger (position bigserial, account text, sequence bigint);
    GRANT ALL ON ledger, ledger_position_seq TO handler"""

_KEY = secrets.token_bytes(32)
SECRET = f"whsec_{base64.b64encode(_KEY).decode()}"


def start(server: Server, schema: str, port: int = PORT) -> None:
    server.query(LEDGER)
    insert = f"INSERT INTO ledger (account, sequence) SELECT %s, %s WHERE {schema}.outbox_apply(%s)"
    pool: queue.Queue[psycopg.Connection[Any]] = queue.Queue()
    for _ in range(CONNECTIONS):
        pool.put(psycopg.connect(server.url("handler"), autocommit=True))

    def apply(event: Any) -> None:
        connection = pool.get()
        try:
            connection.execute(insert, [event["subject"], event["data"]["sequence"], event["idempotencykey"]])
        finally:
            pool.put(connection)

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            signed = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode() + body
            signature = base64.b64encode(hmac.digest(_KEY, signed, "sha256")).decode()
            if self.headers["webhook-signature"] != f"v1,{signature}":
                return self.send_error(401)
            apply(json.loads(body))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    listener = ThreadingHTTPServer((GATEWAY, port), Handler)
    listener.socket.listen(256)
    background(listener.serve_forever)

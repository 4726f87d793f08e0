"""A database with an inbox, the recipes' handler on loopback, and a stand-in for a provider's API."""

import base64
import json
import os
import subprocess
import sys
import threading
import uuid
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit
from wsgiref.simple_server import WSGIRequestHandler, make_server

import psycopg
import pytest

RECIPES = Path(__file__).resolve().parents[2] / "examples/providers"
SERVER = os.environ["DATABASE_URL"]

sys.path.insert(0, str(RECIPES))
os.environ |= {
    "WEBHOOK_SECRET": f"whsec_{base64.b64encode(os.urandom(32)).decode()}",
    "STRIPE_SECRET": "whsec_example",
    "ADYEN_HMAC_KEY": "ab" * 32,
    "PAYMENTS_KEY": "example",
}


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


@contextmanager
def serving(application):
    with make_server("127.0.0.1", 0, application, handler_class=Quiet) as server:
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Service:
    def __init__(self, handler_url, secret_file):
        self.run_options = ["--listen=off", f"--webhook={handler_url}", f"--webhook-secret-file={secret_file}"]

    def outbox(self, *arguments, schema="inbox"):
        command = [os.environ["OUTBOX_PROGRAM"], f"--schema={schema}", "--json", *arguments]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=60).stdout

    def status(self):
        return json.loads(self.outbox("status"))

    def payments(self):
        """The table, once the handler has had every event."""
        self.outbox("run", "--drain", "--fail-if-left", *self.run_options)
        return self.query("SELECT id, is_paid, refunded_cents FROM payment ORDER BY id")

    def query(self, statement):
        with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
            return connection.execute(statement).fetchall()


@pytest.fixture
def service(monkeypatch, tmp_path):
    name = f"providers_{uuid.uuid4().hex}"
    secret_file = tmp_path / "secret"
    secret_file.touch(0o600)
    secret_file.write_text(os.environ["WEBHOOK_SECRET"])
    monkeypatch.setenv("DATABASE_URL", urlsplit(SERVER)._replace(path=name).geturl())
    with psycopg.connect(SERVER, autocommit=True) as admin, serving(sys.modules["service"].inbox.wsgi) as url:
        admin.execute(f"CREATE DATABASE {name}")
        try:
            service = Service(url, secret_file)
            service.outbox("migrate", "--inbox", "--require-apply")
            with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
                connection.execute((RECIPES / "schema.sql").read_text())
            yield service
        finally:
            admin.execute(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture
def provider_payments(monkeypatch):
    """The payments that the provider's API knows, by id."""
    payments = {}

    def respond(environ, start_response):
        payment = payments.get(environ["PATH_INFO"].removeprefix("/"))
        start_response("200 OK" if payment else "404 Not Found", [("Content-Type", "application/json")])
        return [json.dumps(payment).encode()]

    with serving(respond) as url:
        monkeypatch.setenv("PAYMENTS_URL", url)
        yield payments

"""A database, the dispatchers and one adapter's service."""

import base64
import contextlib
import http.client
import json
import os
import secrets
import signal
import socket
import subprocess
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
from psycopg.rows import namedtuple_row
from standardwebhooks import Webhook

ROOT = Path(__file__).resolve().parents[2]
SECRETS = ["whsec_" + base64.b64encode(bytes([n] * 32)).decode() for n in (1, 2)]

# The layouts, which README.md describes.
INBOX = "inbox"
STORED_ONCE = "stored-once"

AGGREGATE_TYPES = ["order", "invoice"]
POOL_SIZE = 4

# A condition for `Aggregate.reaches`.
FAILED = "last_error IS NOT NULL"

# Longer than the handler's timeout of 1.5 s, so that the package must end a request by itself.
SETTINGS = (
    "--listen=off --lease=10s --publish-timeout=5s --backoff-base=100ms --backoff-cap=300ms --breaker-base=100ms "
    "--breaker-cap=300ms --poll-interval=100ms --max-attempts=1000 --concurrency=4"
).split()


def eventually(what, probe, seconds=30):
    """The first true result of the probe."""
    deadline = time.monotonic() + seconds
    while not (result := probe()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.02)
    return result


def signed(body, headers, age=timedelta()):
    time = datetime.now(UTC) - age
    signature = Webhook(SECRETS[0]).sign(headers["webhook-id"], time, body)
    return body, {**headers, "webhook-timestamp": str(int(time.timestamp())), "webhook-signature": signature}


def new_trace():
    return {"traceparent": f"00-{secrets.token_hex(16)}-{secrets.token_hex(8)}-01", "tracestate": "a=b"}


class System:
    def __init__(self, name, layout, cleanup):
        self.name = name
        self.language, self.adapter = name.split("/")
        self.layout = layout
        self.handler_schema = "billing" if layout == INBOX else "messages"
        self.is_embedded = self.language == "rust"
        self.cleanup = cleanup
        self.logs = ROOT / "target/conformance" / name / layout
        self.logs.mkdir(parents=True, exist_ok=True)
        self.role = f"conformance_{secrets.token_hex(4)}"
        self.restricted_role = f"{self.role}_restricted"
        admin = urlsplit(os.environ["DATABASE_URL"])
        self.url = admin._replace(path=self.role).geturl()
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]

        self.install(cleanup.enter_context(psycopg.connect(admin.geturl(), autocommit=True)))
        self.start_service()
        if layout == INBOX:
            self.spawn("outbox", self.command("messages", "run", "--queue-url=inbox:billing", *SETTINGS))
        if not self.is_embedded:
            self.start_handler_dispatcher()

    def install(self, admin):
        def drop():
            admin.execute(f"DROP DATABASE {self.role} WITH (FORCE)")
            for (role,) in admin.execute("SELECT rolname FROM pg_roles WHERE starts_with(rolname, %s)", [self.role]):
                admin.execute(f"DROP ROLE {role}")

        admin.execute(f"CREATE DATABASE {self.role} ENCODING 'UTF8' TEMPLATE template0")
        self.cleanup.callback(drop)
        if self.layout == INBOX:
            self.run("messages", "migrate", f"--roles={self.role}_messages")
            self.run("billing", "migrate", "--inbox", "--require-apply", f"--roles={self.role}_billing")
        else:
            required = [f"--require-apply-for={name}" for name in AGGREGATE_TYPES]
            self.run("messages", "migrate", *required, f"--roles={self.role}_messages")
        self.database = self.cleanup.enter_context(self.connect(autocommit=True))
        self.database.execute(Path(__file__).with_name("tables.sql").read_text())
        roles = ["messages_producer", f"{self.handler_schema}_handler"]
        if self.is_embedded:
            roles.append(f"{self.handler_schema}_dispatcher")
        self.service_url = self.create_login(self.role, roles)
        self.database.execute(f"GRANT SELECT, INSERT ON orders, ledger TO {self.role}")
        self.database.execute(f"CREATE ROLE {self.restricted_role} ROLE {self.role}")
        self.database.execute(f"GRANT SELECT, INSERT ON ledger TO {self.restricted_role}")

    def create_login(self, name, roles):
        """Returns its URL."""
        members = ", ".join(f"{self.role}_{role}" for role in roles)
        self.database.execute(f"CREATE ROLE {name} LOGIN PASSWORD 'secret' IN ROLE {members}")
        url = urlsplit(self.url)
        return f"postgres://{name}:secret@{url.hostname}:{url.port}{url.path}"

    def start_handler_dispatcher(self):
        webhook = f"http://127.0.0.1:{self.port}/events"
        if self.layout == INBOX:
            routes = [f"--webhook={webhook}"]
        else:
            routes = [f"--route={name}=webhook:{webhook}" for name in AGGREGATE_TYPES]
        (secret_file := self.logs / "secret").write_text(SECRETS[0])
        command = self.command(self.handler_schema, "run", *routes, f"--webhook-secret-file={secret_file}", *SETTINGS)
        url = self.create_login(f"{self.role}_program", [f"{self.handler_schema}_dispatcher"])
        self.spawn("dispatcher", command, DATABASE_URL=url)

    def connect(self, **options):
        return psycopg.connect(self.url, row_factory=namedtuple_row, **options)

    def command(self, schema, *args):
        return [os.environ["OUTBOX_PROGRAM"], f"--schema={schema}", *args]

    def run(self, schema, *args):
        ran = subprocess.run(self.command(schema, *args), env={"DATABASE_URL": self.url}, capture_output=True)
        assert ran.returncode == 0, ran.stderr.decode()

    def spawn(self, name, command, **variables):
        def kill():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

        with (self.logs / f"{name}.log").open("w") as log:
            env = {**os.environ, "DATABASE_URL": self.url, **variables}
            process = subprocess.Popen(command, env=env, stdout=log, stderr=log, start_new_session=True)
        self.cleanup.callback(lambda: process.poll() is not None or kill())
        return process, kill

    def start_service(self, name="service", **more):
        def is_up():
            assert self.service.poll() is None, f"the service has ended: see {self.logs}"
            with contextlib.suppress(OSError, http.client.HTTPException):
                return self.request("GET", "/health")[0] == 200

        serve = ROOT / f"clients/{self.language}/conformance/serve"
        if self.is_embedded:
            serve = Path(os.environ["OUTBOX_PROGRAM"]).with_name("examples") / "conformance"
        variables = {
            "DATABASE_URL": self.service_url,
            "HANDLER_SCHEMA": self.handler_schema,
            "PORT": str(self.port),
            "RESTRICTED_ROLE": self.restricted_role,
            "WEBHOOK_SECRETS": " ".join(SECRETS),
        }
        self.service, self.kill_service = self.spawn(name, [serve, self.adapter], **variables, **more)
        eventually("the service responds", is_up, seconds=180)

    def request(self, method, path, body=None, headers=None):
        """The status, headers and body of the response."""
        # A blocking package cannot cut short its pool's own wait, which is often 30 s.
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, path, body and body.encode(), headers or {})
            response = connection.getresponse()
            return response.status, response.headers, response.read().decode()

    def has_feature(self, name):
        """Whether Rust's service was built with this cargo feature."""
        _, _, text = self.request("GET", "/features")
        return json.loads(text)[name]

    def produce(self, **production):
        status, _, text = self.request("POST", "/produce", json.dumps(production), {"content-type": "application/json"})
        assert status == 200, text
        return json.loads(text)

    def rows(self, query, *parameters):
        return self.database.execute(query, parameters or None).fetchall()


class Aggregate:
    """One test's own messages, ledger entries and faults."""

    def __init__(self, system):
        self.system, self.type, self.id = system, "order", f"a-{secrets.token_hex(4)}"
        self.table = f"{system.handler_schema}.outbox"

    def arguments(self, event_type, payload, headers=None):
        headers = ({"outbox:body": "text"} if isinstance(payload, str) else {}) | (headers or {})
        return self.type, self.id, event_type, json.dumps(payload, ensure_ascii=False), json.dumps(headers)

    def send(self, event_type, payload, headers=None):
        """Through the dispatchers. Returns the producer's id."""
        query = "SELECT messages.outbox_enqueue(%s, %s, %s, %s::jsonb, %s::jsonb)::text"
        return self.system.rows(query, *self.arguments(event_type, payload, headers))[0][0]

    def send_json(self, event_type, text):
        """For JSON whose numbers Python would round."""
        self.system.rows("SELECT messages.outbox_enqueue(%s, %s, %s, %s::jsonb)", self.type, self.id, event_type, text)

    def request(self, event_type, payload, secret=SECRETS[0], body_format="cloudevents", headers=None):
        """The body and headers of a request that no dispatcher sends."""
        query = "SELECT * FROM billing.outbox_test_request(%s, %s, %s, %s::jsonb, %s::jsonb, %s, %s)"
        return self.system.rows(query, *self.arguments(event_type, payload, headers), secret, body_format)[0]

    def messages(self, condition="true"):
        """Its rows in the handler's schema. `last_error` has the handler's text, as an operator sees it."""
        text = f"SELECT text FROM {self.table}_failure_text WHERE message_id = id ORDER BY number DESC LIMIT 1"
        query = f"""SELECT id, status, attempts, error_code, available_at - now() AS wait,
                           replace(last_error, '(withheld)', coalesce(({text}), '')) AS last_error
                    FROM {self.table} WHERE aggregate_id = %s AND {condition} ORDER BY id"""
        return self.system.rows(query, self.id)

    def reaches(self, condition):
        """Its first message that meets the condition."""
        return eventually(condition, lambda: self.messages(condition))[0]

    def finishes(self, count=1):
        eventually(f"{count} done", lambda: len(self.messages("status = 'done'")) == count, seconds=60)

    def ledger(self, column="value"):
        query = f"SELECT {column} FROM ledger WHERE aggregate_id = %s ORDER BY position"
        return [row[0] for row in self.system.rows(query, self.id)]

    @contextlib.contextmanager
    def fault(self, kind, moment):
        execute = self.system.database.execute
        execute("INSERT INTO faults VALUES (%s, %s, %s)", [self.id, moment, kind])
        execute("SELECT pg_advisory_lock(7, hashtext(%s))", [self.id])
        try:
            yield
        finally:
            execute("DELETE FROM faults WHERE aggregate_id = %s", [self.id])
            execute("SELECT pg_advisory_unlock(7, hashtext(%s))", [self.id])

    def transactions(self, condition="true"):
        """The service's open transactions that have called `outbox_apply` for it."""
        query = f"""SELECT a.backend_xid::text FROM pg_stat_activity AS a JOIN pg_locks AS l USING (pid)
                    WHERE a.usename = %s AND l.locktype = 'advisory' AND l.granted AND {condition}
                      AND (l.classid::bigint << 32) | l.objid::bigint =
                          hashtextextended(%s, '{self.table}'::regclass::oid::bigint)
                      AND a.backend_xid IS NOT NULL"""
        return [row[0] for row in self.system.rows(query, self.system.role, self.id)]

    def blocked_transaction(self):
        return eventually("it waits for the fault", lambda: self.transactions("a.wait_event = 'advisory'"))[0]

    def forget(self):
        """Ends the retries of a message that can never succeed."""
        skip = f"""UPDATE {self.table} SET status = 'done', done_at = now(), died_at = NULL, skip_reason = 'test',
                         lease_owner = NULL, lease_until = NULL, lease_version = lease_version + 1
                  WHERE aggregate_id = %s AND status <> 'done'"""
        self.system.database.execute(skip, [self.id])
        eventually("no transaction is left open", lambda: not self.transactions())

"""Upgrades the latest release under load, rolls the deployment back, and upgrades again.

Started by .ci/upgrade. Producers and a consumer run throughout. Until the second upgrade,
producers, dispatchers and the operator have only the privileges that the release granted.
Further runs have an inbox as the consumer, and two of them upgrade one side long before the other.
The last three show that a wait for a predecessor stops no healthy system meanwhile.
"""

import http.server
import itertools
import json
import os
import pathlib
import socket
import subprocess
import sys
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import psycopg

ROOT = pathlib.Path(__file__).resolve().parents[1]
RELEASE = "c938d5f1"  # 0.10.0
TODAY = "today"
ROLES = ["producer", "dispatcher", "operator", "reader", "housekeeper"]
# Logins that an administrator has set up without our roles.
READERS = {"analyst": "pg_read_all_data", "support": "SELECT ON ALL TABLES IN SCHEMA public"}
PRODUCERS = 3
MESSAGES_PER_STEP = 200
# Producers slow down when they are this far ahead of the consumer, which LocalStack limits.
BACKLOG = 200
TIMEOUT = 120
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# An aggregate and an id.
type Message = tuple[str, int]


def localstack(service: str, body: str, headers: dict[str, str]) -> bytes:
    """One request to LocalStack, which verifies no signature."""
    scope = f"test/20250101/us-east-1/{service}/aws4_request"
    headers |= {"Authorization": f"AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0"}
    post = urllib.request.Request(os.environ["AWS_ENDPOINT_URL"], body.encode(), headers)
    with HTTP.open(post, timeout=TIMEOUT) as response:
        return bytes(response.read())


def sqs(action: str, **request: object) -> Any:
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    return json.loads(localstack("sqs", json.dumps(request), headers) or "{}")


def sns(action: str, request: dict[str, str]) -> None:
    localstack("sns", urllib.parse.urlencode({"Action": action, "Version": "2010-03-31", **request}), {})


def is_ready(port: int) -> bool:
    try:
        HTTP.open(f"http://127.0.0.1:{port}/readyz", timeout=5).close()
    except OSError:
        return False
    return True


class Deployment:
    """A database, its roles, a queue and what runs on them. `cleanup` removes it all."""

    TITLE = "without an inbox"
    LOG = "upgrade.log"

    def __init__(self, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.name = f"upgrade_{os.getpid()}"
        self.log = cleanup.enter_context((ROOT / "target/releases" / RELEASE / self.LOG).open("w"))
        server = cleanup.enter_context(psycopg.connect(os.environ["DATABASE_URL"], autocommit=True))
        server.execute(f"CREATE DATABASE {self.name}")
        roles = ", ".join(f"{self.name}_{it}" for it in [*ROLES, *READERS, "responder"])
        cleanup.callback(server.execute, f"DROP ROLE IF EXISTS {roles}")
        cleanup.callback(server.execute, f"DROP DATABASE {self.name} WITH (FORCE)")
        self.queue = self.create_queue(self.name)
        # Where the next dispatcher sends to.
        self.destination = self.queue
        self.consumer = cleanup.enter_context(psycopg.connect(self.url(), autocommit=True))
        self.threads = cleanup.enter_context(ThreadPoolExecutor(PRODUCERS + 1))
        self.stop_producing, self.stop_consuming = threading.Event(), threading.Event()
        cleanup.callback(self.stop_producing.set)
        cleanup.callback(self.stop_consuming.set)
        self.tasks: list[Future[None]] = []
        self.dispatchers: dict[str, subprocess.Popen[bytes]] = {}
        self.committed: list[Message] = []
        self.received: list[Message] = []
        self.applied: list[Message] = []
        self.deduplication_ids: dict[Message, str] = {}
        self.sources: set[str] = set()

    def create_queue(self, name: str) -> str:
        url: str = sqs("CreateQueue", QueueName=f"{name}.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
        self.cleanup.callback(sqs, "DeleteQueue", QueueUrl=url)
        return url

    def url(self, role: str = "") -> str:
        url = f"{os.environ['DATABASE_URL'].rpartition('/')[0]}/{self.name}"
        return f"{url}?options=-c%20role%3D{self.name}_{role}" if role else url

    def require(self, holds: bool, failure: str) -> None:
        if not holds:
            sys.exit(f"{self.TITLE}: FAILED: {failure}; see {os.path.relpath(self.log.name)}")

    def spawn(self, program: str, arguments: str, role: str) -> subprocess.Popen[bytes]:
        print(f"$ {program}: outbox {arguments}", file=self.log, flush=True)
        path = ROOT / "target" / ("debug" if program == TODAY else f"releases/{program}") / "outbox"
        env = {name: value for name, value in os.environ.items() if name.startswith("AWS_")}
        env |= {"DATABASE_URL": self.url(role), "CONSUMER_DATABASE_URL": self.url()}
        env |= {"OUTBOX_QUEUE_URL": self.destination}
        process = subprocess.Popen([path, *arguments.split()], env=env, stdout=self.log, stderr=self.log)
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process

    def command(self, program: str, arguments: str, role: str = "") -> None:
        self.require(self.spawn(program, arguments, role).wait(TIMEOUT) == 0, f"`{arguments}` of {program}")

    def serve(self, program: str, arguments: str, role: str) -> subprocess.Popen[bytes]:
        """Starts a dispatcher or a receiver, and waits until it is ready."""
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = unused.getsockname()[1]
        process = self.spawn(program, f"{arguments} --listen 127.0.0.1:{port}", role)
        self.wait(f"`{arguments}` of {program} is ready", lambda: is_ready(port))
        return process

    def start(self, program: str) -> None:
        self.dispatchers[program] = self.serve(program, "run", "dispatcher")

    def migrate_consumer(self, program: str) -> None:
        self.command(program, "migrate --consumer")

    def stop(self, program: str) -> None:
        dispatcher = self.dispatchers.pop(program)
        dispatcher.terminate()
        self.require(dispatcher.wait(TIMEOUT) == 0, f"the dispatcher of {program} did not stop cleanly")

    def produce(self, producer: int) -> None:
        """Each aggregate has one producer, so `committed` has its true order."""
        with psycopg.connect(self.url("producer"), autocommit=True) as connection:
            for aggregate in itertools.cycle(f"order-{producer}-{n}" for n in range(5)):
                is_ahead = len(self.committed) - len(self.received) > BACKLOG
                if self.stop_producing.wait(0.2 if is_ahead else 0.005):
                    return
                [(number,)] = connection.execute("SELECT outbox_enqueue('order', %s, 'e', '{}')", [aggregate])
                self.committed.append((aggregate, number))

    def apply(self, message: Message) -> None:
        deduplicate = "SELECT outbox_deduplicate('billing', %s, 'order', %s, %s, '{}')"
        [(result,)] = self.consumer.execute(deduplicate, [self.deduplication_ids[message], *message])
        if result == "new":
            self.applied.append(message)

    def consume(self) -> None:
        options = {"MessageAttributeNames": ["All"], "AttributeNames": ["All"], "WaitTimeSeconds": 1}
        while not self.stop_consuming.is_set():
            batch = sqs("ReceiveMessage", QueueUrl=self.queue, MaxNumberOfMessages=10, **options).get("Messages", [])
            for it in batch:
                message = it["Attributes"]["MessageGroupId"], int(it["MessageAttributes"]["outbox-id"]["StringValue"])
                self.deduplication_ids[message] = it["Attributes"]["MessageDeduplicationId"]
                self.sources.add(self.deduplication_ids[message].rpartition("-")[0])
                self.apply(message)
                self.received.append(message)
            if entries := [{"Id": str(n), "ReceiptHandle": it["ReceiptHandle"]} for n, it in enumerate(batch)]:
                sqs("DeleteMessageBatch", QueueUrl=self.queue, Entries=entries)

    def wait(self, what: str, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not is_done():
            for task in self.tasks:
                if task.done():
                    task.result()
            for program, dispatcher in self.dispatchers.items():
                self.require(dispatcher.poll() is None, f"the dispatcher of {program} exited")
            self.require(time.monotonic() < deadline, f"not within {TIMEOUT} s: {what}")
            time.sleep(0.1)

    def keep_sending(self) -> None:
        """Waits for messages that are not written yet, so only the running dispatchers can send them."""
        goal = len(self.committed) + MESSAGES_PER_STEP
        self.wait(f"delivery by {' and '.join(self.dispatchers)}", lambda: len(set(self.received)) >= goal)

    def migrate(self, options: str = "") -> None:
        self.migrate_consumer(TODAY)
        self.command(TODAY, f"migrate {options}")

    def deploy(self, program: str) -> None:
        """A rolling deployment: the previous dispatcher sends alone, then both do, then the new one."""
        [previous] = self.dispatchers
        self.keep_sending()
        self.start(program)
        self.keep_sending()
        self.stop(previous)
        self.command(program, "hold order-0-0 --reason test --by ann", "operator")
        self.command(program, "status", "reader")
        self.command(program, "unhold order-0-0 --by ann", "operator")
        self.keep_sending()

    def inspect_gate(self) -> None:
        """Some statements run only while a message is dead."""
        with psycopg.connect(self.url(), autocommit=True) as owner:
            [(gate,)] = owner.execute(
                "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, died_at, last_error)"
                " VALUES ('order', 'gated', 'e', '{}', 'dead', now(), 'broken') RETURNING id"
            )
        for reader in READERS:
            for command in ["status", "blocked", f"show {gate}", "history gated"]:
                self.command(TODAY, command, reader)
        self.command(TODAY, f"skip {gate} --reason test --by ann", "operator")

    def upgrade(self, roles: str) -> None:
        self.migrate()
        self.deploy(TODAY)
        self.inspect_gate()
        # A rollback keeps today's schema, and does not run the release's `migrate`.
        self.deploy(RELEASE)
        self.migrate(roles)
        self.deploy(TODAY)
        self.inspect_gate()

    def run(self) -> None:
        roles = f"--roles {self.name}"
        self.command(RELEASE, f"migrate {roles}")
        self.migrate_consumer(RELEASE)
        for reader, privilege in READERS.items():
            self.consumer.execute(f"CREATE ROLE {self.name}_{reader}; GRANT {privilege} TO {self.name}_{reader}")
        producers = [self.threads.submit(self.produce, n) for n in range(PRODUCERS)]
        consumer = self.threads.submit(self.consume)
        self.tasks = [*producers, consumer]
        self.start(RELEASE)
        self.keep_sending()

        self.upgrade(roles)

        self.stop_producing.set()
        for producer in producers:
            producer.result()
        self.wait("every committed message arrives", lambda: set(self.committed) <= set(self.received))
        self.stop_consuming.set()
        consumer.result()
        self.stop(TODAY)
        self.command(TODAY, "check")
        self.command(TODAY, "verify")
        self.report()

    def report(self) -> None:
        # As if SQS redelivered everything: the deduplication record must have survived all migrations.
        for message in self.received:
            self.apply(message)
        lost = len(set(self.committed) - set(self.applied))
        twice = len(self.applied) - len(set(self.applied))
        position = {message: n for n, message in enumerate(self.committed)}
        newest: dict[str, int] = {}
        overtaken = 0
        for message in dict.fromkeys(self.received):
            newest[message[0]] = max(newest.get(message[0], 0), position[message])
            overtaken += position[message] < newest[message[0]]
        result = f"{len(self.committed)} messages, {lost} lost, {overtaken} out of order, {twice} applied twice"
        self.require(lost == overtaken == twice == 0, result)
        self.require(len(self.sources) == 1, f"the source changed: {sorted(self.sources)}")
        print(f"{self.TITLE}: {result}", flush=True)


class WithInbox(Deployment):
    """Each program also receives. Today's turns on --require-apply, which the rollback keeps."""

    TITLE = "with an inbox"
    LOG = "upgrade-inbox.log"

    def __init__(self, cleanup: ExitStack) -> None:
        super().__init__(cleanup)
        self.receivers: dict[str, subprocess.Popen[bytes]] = {}
        self.inbox_queues = [self.queue]
        handle = self.handle

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                handle(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(204)
                self.end_headers()

            def log_request(self, code: int | str = "", size: int | str = "") -> None:
                pass

        self.server = cleanup.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        self.server.timeout = 0.1

    def handle(self, event: dict[str, str]) -> None:
        message = event["subject"], int(event["id"])
        if self.consumer.execute("SELECT 1 WHERE billing.outbox_apply(%s)", [event["idempotencykey"]]).fetchone():
            self.applied.append(message)
        self.sources.add(event["source"])
        self.received.append(message)

    def apply(self, message: Message) -> None:
        """The inbox has dropped duplicates already."""

    def consume(self) -> None:
        while not self.stop_consuming.is_set():
            self.server.handle_request()

    def migrate_consumer(self, program: str) -> None:
        self.command(program, "migrate --inbox --schema billing" + (" --require-apply" if program == TODAY else ""))

    def start(self, program: str) -> None:
        super().start(program)
        self.start_receiver(program)

    def start_receiver(self, program: str) -> None:
        queues = ",".join(self.inbox_queues)
        receive = f"receive --schema billing --queue-url {queues} --concurrency 2 --visibility-timeout 5s"
        webhook = f"--webhook http://127.0.0.1:{self.server.server_port}/"
        self.receivers[program] = self.serve(program, f"{receive} {webhook}", "")

    def stop(self, program: str) -> None:
        super().stop(program)
        self.stop_receiver(program)

    def stop_receiver(self, program: str) -> None:
        receiver = self.receivers.pop(program)
        receiver.terminate()
        self.require(receiver.wait(TIMEOUT) == 0, f"the receiver of {program} did not stop cleanly")

    def report(self) -> None:
        self.command(TODAY, "verify --schema billing")
        [(gates,)] = self.consumer.execute("SELECT count(*) FROM billing.outbox WHERE status = 'dead'")
        self.require(gates == 0, f"the inbox has {gates} gates")
        super().report()

    def upgrade_producer(self) -> None:
        self.command(TODAY, "migrate")
        self.keep_sending()
        super().start(TODAY)
        self.keep_sending()
        super().stop(RELEASE)
        self.keep_sending()

    def upgrade_inbox(self) -> None:
        self.migrate_consumer(TODAY)
        self.keep_sending()
        self.start_receiver(TODAY)
        self.keep_sending()
        self.stop_receiver(RELEASE)
        self.keep_sending()


class InboxFirst(WithInbox):
    """Today's inbox gets the release's messages."""

    TITLE = "the inbox first"
    LOG = "upgrade-inbox-first.log"

    def upgrade(self, roles: str) -> None:
        self.upgrade_inbox()
        self.upgrade_producer()


class ProducerFirst(WithInbox):
    """The release's inbox, still on its own schema, gets today's messages."""

    TITLE = "the producer first"
    LOG = "upgrade-producer-first.log"

    def upgrade(self, roles: str) -> None:
        self.upgrade_producer()
        self.upgrade_inbox()


class QueueMove(WithInbox):
    """The upgrade also moves the route to a new queue, with no hold, while the inbox is behind on the old one."""

    TITLE = "with a move to a new queue"
    LOG = "upgrade-move.log"

    def __init__(self, cleanup: ExitStack) -> None:
        super().__init__(cleanup)
        self.new_queue = self.create_queue(f"{self.name}_new")
        self.inbox_queues.append(self.new_queue)

    def upgrade(self, roles: str) -> None:
        sqs("SetQueueAttributes", QueueUrl=self.queue, Attributes={"DelaySeconds": "10"})
        self.destination = self.new_queue
        super().upgrade(roles)

        [(moved,)] = self.consumer.execute("SELECT count(*) FROM billing.outbox_reordered")
        self.require(moved > 0, "no message of the new queue has waited for one of the old")


class Takeover(WithInbox):
    """A new inbox takes the queue over from a consumer that has none."""

    TITLE = "with an inbox that takes the queue over"
    LOG = "upgrade-takeover.log"

    def __init__(self, cleanup: ExitStack) -> None:
        super().__init__(cleanup)
        self.has_switched = threading.Event()

    def consume(self) -> None:
        Deployment.consume(self)
        if not self.stop_producing.is_set():
            self.stop_consuming.clear()
            self.has_switched.set()
            super().consume()

    def apply(self, message: Message) -> None:
        if not self.has_switched.is_set():
            Deployment.apply(self, message)

    def migrate_consumer(self, program: str) -> None:
        inbox = f"--inbox --schema billing --taken-over-queue {self.queue}"
        self.command(program, f"migrate {inbox if self.has_switched.is_set() else '--consumer'}")

    def start_receiver(self, program: str) -> None:
        if self.has_switched.is_set():
            super().start_receiver(program)

    def upgrade(self, roles: str) -> None:
        self.stop_consuming.set()
        self.wait("the earlier consumer stops", self.has_switched.is_set)
        self.migrate_consumer(TODAY)
        self.start_receiver(RELEASE)
        super().upgrade(roles)

    def report(self) -> None:
        self.command(TODAY, "reconcile --consumer-schema billing --older-than 0s")
        super().report()


class LateSubscriber(WithInbox):
    """The inbox lists the event type, and is subscribed to the topic only after each aggregate has had a message."""

    TITLE = "with an inbox that subscribes later"
    LOG = "upgrade-subscriber.log"

    def __init__(self, cleanup: ExitStack) -> None:
        super().__init__(cleanup)
        attributes = {"Attributes.entry.1.key": "FifoTopic", "Attributes.entry.1.value": "true"}
        sns("CreateTopic", {"Name": f"{self.name}.fifo", **attributes})
        self.destination = f"arn:aws:sns:us-east-1:000000000000:{self.name}.fifo"
        cleanup.callback(sns, "DeleteTopic", {"TopicArn": self.destination})
        self.subscribe(self.create_queue(f"{self.name}_other"))

    def subscribe(self, queue: str) -> None:
        address = sqs("GetQueueAttributes", QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        sns("Subscribe", {"TopicArn": self.destination, "Protocol": "sqs", "Endpoint": address})

    def migrate_consumer(self, program: str) -> None:
        self.command(TODAY, "migrate --inbox --schema billing --event-type e")
        if program == TODAY:
            return

        earlier = "SELECT outbox_enqueue('order', format('order-%%s-%%s', n / 5, n %% 5), 'e', '{}')"
        self.consumer.execute(f"{earlier} FROM generate_series(0, %s) AS n", [5 * PRODUCERS - 1])
        self.command(RELEASE, "run --drain", "dispatcher")
        self.subscribe(self.queue)


def main() -> None:
    if not {"DATABASE_URL", "AWS_ENDPOINT_URL"} <= os.environ.keys():
        sys.exit("DATABASE_URL and AWS_ENDPOINT_URL are not set: run `make check-upgrade`")
    if subprocess.call([ROOT / ".ci/build-release", RELEASE]) != 0:
        sys.exit(f"could not build {RELEASE}")

    kinds = [Deployment, WithInbox, InboxFirst, ProducerFirst, QueueMove, Takeover, LateSubscriber]
    by_name = {kind.__name__: kind for kind in kinds}
    for name in sys.argv[1:] or by_name:
        if name not in by_name:
            sys.exit(f"there is no run {name}: choose from {', '.join(by_name)}")
        with ExitStack() as cleanup:
            by_name[name](cleanup).run()


if __name__ == "__main__":
    main()

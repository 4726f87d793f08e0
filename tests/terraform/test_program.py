"""The program against the applied module, and its calls against the policies."""

import json
import signal
from typing import Any

import yaml
from account import wait_until
from program import Program, database, handler, psql, role
from stack import Applied

ENCRYPTION = [("encryption", "warning")]


class WithProgram(Applied):
    def setUp(self) -> None:
        self.database = self.enterContext(database())

    def program(self, schema: str) -> Program:
        return Program(self.database, schema, self.enterContext(role(self.stack.account)), self.stack.tofu.directory)

    def outbox(self, schema: str = "shop") -> Program:
        outbox = self.program(schema)
        outbox.run("migrate", "--another")
        return outbox

    def inbox(self, schema: str = "billing") -> Program:
        inbox = self.program(schema)
        inbox.run("migrate", "--inbox", "--require-apply=false")
        return inbox

    def sending(self, module: str) -> list[str]:
        """The options that the chart's values give a dispatcher."""
        values = yaml.safe_load(self.stack.outputs[module]["helm_values"])["defaults"]
        is_safe = values.get("settings", {}).get("snsSafeAttributes")
        return ["--queue-url", values["queueUrl"], *(["--sns-safe-attributes"] if is_safe else [])]

    def consumer(self, module: str, name: str = "billing") -> dict[str, Any]:
        return self.stack.outputs[module]["consumers"][name]

    def receive(self, inbox: Program, module: str, count: int) -> dict[str, list[str]]:
        """Runs a receiver until its handler has this many messages. Returns event types by aggregate."""
        queue = self.consumer(module, inbox.schema)["queue_url"]
        received: dict[str, list[str]] = {}
        with handler() as service:

            def has_all() -> bool:
                inbox.run("receive", "--queue-url", queue, "--webhook", service.url, "--drain")
                return len(service.events) >= count

            wait_until(f"{count} messages have arrived", has_all)
        for event in service.events:
            received.setdefault(event["subject"], []).append(event["type"])
        return received


class Check(WithProgram):
    def test_a_dispatcher_is_warned_only_of_a_kms_key(self) -> None:
        outbox = self.outbox()
        for module, expected in [("queue", []), ("topic", []), ("kms-queue", ENCRYPTION), ("kms-topic", ENCRYPTION)]:
            with self.subTest(module):
                self.assertEqual(outbox.findings(*self.sending(module)), expected)

    def test_the_queue_takes_more_than_the_limit_without_high_throughput(self) -> None:
        self.assertEqual(self.outbox().findings(*self.sending("queue"), "--expected-rate=10000"), [])

    def test_a_receiver_has_no_warning(self) -> None:
        inbox, service = self.inbox(), self.enterContext(handler())
        for module in ["queue", "topic", "kms-queue", "kms-topic"]:
            with self.subTest(module):
                queue = self.consumer(module)["queue_url"]
                self.assertEqual(inbox.findings("--queue-url", queue, "--webhook", service.url), [])


class Delivery(WithProgram):
    def test_two_shards_reach_a_handler_through_the_queue(self) -> None:
        for shard in ["one", "two"]:
            outbox = self.outbox(shard)
            outbox.enqueue(shard, "OrderPlaced")
            outbox.enqueue(shard, "OrderPaid")
            outbox.run("run", *self.sending("queue"), "--drain")
        both = ["OrderPlaced", "OrderPaid"]
        self.assertEqual(self.receive(self.inbox(), "queue", 4), {"one": both, "two": both})

    def test_each_consumer_of_the_topic_gets_what_its_filter_matches(self) -> None:
        outbox = self.outbox()
        outbox.enqueue("a", "OrderPlaced")
        outbox.enqueue("a", "OrderPaid")
        outbox.run("run", *self.sending("topic"), "--drain")
        self.assertEqual(self.receive(self.inbox("billing"), "topic", 2), {"a": ["OrderPlaced", "OrderPaid"]})
        self.assertEqual(self.receive(self.inbox("shipping"), "topic", 1), {"a": ["OrderPaid"]})


class LeastPrivilege(WithProgram):
    """Every call is allowed, and every action that is allowed on a resource is called on it."""

    def assert_calls(self, program: Program, policy_arn: str) -> None:
        self.assertEqual(program.role.calls, self.stack.allowed(policy_arn))

    def test_a_dispatcher_of_a_queue(self) -> None:
        outbox = self.outbox()
        outbox.enqueue("a", "OrderPaid")
        outbox.run("check", *self.sending("queue"))
        outbox.run("run", *self.sending("queue"), "--drain")
        self.assertEqual(self.receive(self.inbox(), "queue", 1), {"a": ["OrderPaid"]})
        self.assert_calls(outbox, self.stack.outputs["queue"]["dispatcher"]["policy_arn"])

    def test_a_dispatcher_of_a_topic(self) -> None:
        outbox = self.outbox()
        # An unsafe value makes the dispatcher read the filters while it sends.
        outbox.enqueue("a", "OrderPlaced", json.dumps({"note": 'a "quote"'}))
        outbox.run("check", *self.sending("topic"))
        outbox.run("run", *self.sending("topic"), "--drain")
        self.assertEqual(self.receive(self.inbox(), "topic", 1), {"a": ["OrderPlaced"]})
        self.assert_calls(outbox, self.stack.outputs["topic"]["dispatcher"]["policy_arn"])

    def test_a_receiver_that_is_stopped_with_messages_in_flight(self) -> None:
        outbox, inbox, service = self.outbox(), self.inbox(), self.enterContext(handler())
        outbox.enqueue("a", "OrderPaid")
        outbox.run("run", *self.sending("queue"), "--drain")
        options = ["--queue-url", self.consumer("queue")["queue_url"], "--webhook", service.url]
        inbox.run("check", *options)

        inbox.role.deliver.clear()
        with inbox.start("receive", *options, "--visibility-timeout=5s") as receiver:
            try:
                self.assertTrue(inbox.role.has_messages.wait(120))
                receiver.send_signal(signal.SIGTERM)
                assert receiver.stderr
                self.assertTrue(any("SIGTERM" in line for line in receiver.stderr))
                inbox.role.deliver.set()
                self.assertEqual(receiver.wait(120), 0)
            finally:
                inbox.role.deliver.set()
                receiver.kill()

        inbox.run("receive", *options, "--drain")
        self.assertEqual([event["type"] for event in service.events], ["OrderPaid"])
        self.assert_calls(inbox, self.consumer("queue")["policy_arn"])

    def test_a_resend(self) -> None:
        outbox, consumer = self.outbox(), self.consumer("topic")
        outbox.enqueue("a", "OrderPaid")
        outbox.run("run", "--to=stdout", "--drain")
        # A resend would first wait for the deduplication window.
        psql(self.database, "UPDATE shop.outbox SET done_at = done_at - interval '1 hour'")
        queue = consumer["queue_url"]
        outbox.run("resend", "missing", "--destination", queue, "--aggregate=a", "--reason=test", "--yes")
        self.assertEqual(self.receive(self.inbox(), "topic", 1), {"a": ["OrderPaid"]})
        self.assert_calls(outbox, consumer["resend_policy_arn"])

"""Handlers that are embedded in an application, and messages that are stored once."""

import unittest

from chart import QUEUE, Object, Rejected, env, program, render, secrets
from test_limits import values

URL = "http://shop:8000/events"
EMBEDDED = {"embeddedHandler": True}
STORED_ONCE = {"migration.requireApplyFor": ["order"]}
DISPATCHER = "Deployment/outbox-dispatcher-shop"
RECEIVER = "Deployment/outbox-receiver-shop"
MIGRATION = "Job/outbox-migration-shop"


def release(section: str, entry: Object, others: Object | None) -> Object:
    entry = values({"database.secret": "shop"} | entry)
    return render((), values({"image.repository": "outbox", f"{section}.shop": entry} | (others or {})))


def outbox(entry: Object, others: Object | None = None) -> Object:
    return release("outboxes", entry, others)


def inbox(entry: Object, others: Object | None = None) -> Object:
    return release("inboxes", {"database.schema": "inbox", "queueUrl": QUEUE} | entry, others)


class EmbeddedHandler(unittest.TestCase):
    def test_an_inbox_needs_no_webhook(self) -> None:
        for queue, command in [(QUEUE, "receive"), ("none", "run")]:
            receiver = inbox(EMBEDDED | {"queueUrl": queue}, {"networkPolicy.enabled": True})[RECEIVER]
            self.assertEqual(program(receiver)["args"], [command])
            self.assertEqual(env(receiver)["OUTBOX_EMBEDDED_HANDLER"], "true")

    def test_the_default_signing_secret_is_not_mounted(self) -> None:
        receiver = inbox(EMBEDDED, {"defaults.webhook.signingSecret.secret": "signing"})[RECEIVER]
        self.assertEqual(list(secrets(receiver).values()), ["shop/dispatcher"])

    def test_false_is_no_handler(self) -> None:
        with self.assertRaisesRegex(Rejected, "has 0 destinations.*or embeddedHandler"):
            inbox({"embeddedHandler": False})

    def test_an_inbox_has_no_second_handler(self) -> None:
        for other in [{"webhook.url": URL}, {"routes.order": f"webhook:{URL}"}]:
            with self.subTest(other), self.assertRaisesRegex(Rejected, "gets all messages of the inbox"):
                inbox(EMBEDDED | other)

    def test_an_outbox_does_not_inherit_the_default_queue(self) -> None:
        self.assertNotIn("OUTBOX_QUEUE_URL", env(outbox(EMBEDDED, {"defaults.queueUrl": QUEUE})[DISPATCHER]))

    def test_an_outbox_keeps_its_other_routes(self) -> None:
        dispatcher = outbox(EMBEDDED | STORED_ONCE | {"routes.parcel": QUEUE})[DISPATCHER]
        self.assertEqual(env(dispatcher)["OUTBOX_ROUTES"], f"parcel={QUEUE}")

    def test_an_outbox_has_no_destination_for_all_types(self) -> None:
        for other in [{"webhook.url": URL}, {"queueUrl": QUEUE}]:
            with self.subTest(other), self.assertRaisesRegex(Rejected, "list the other types in routes"):
                outbox(EMBEDDED | other)


class StoringOnce(unittest.TestCase):
    def test_the_migration_gets_each_type(self) -> None:
        job = outbox({"webhook.url": URL, "migration.requireApplyFor": ["order", "refund"]})[MIGRATION]
        self.assertEqual(program(job)["args"][1:3], ["--require-apply-for=order", "--require-apply-for=refund"])

    def test_an_inbox_ignores_the_default(self) -> None:
        job = inbox(EMBEDDED, {"defaults.migration.requireApplyFor": ["order"]})[MIGRATION]
        self.assertEqual(program(job)["args"], ["migrate", "--inbox", "--roles=shop"])

    def test_the_types_must_take_effect(self) -> None:
        for kind, other in [(inbox, {}), (outbox, {"migration.enabled": False})]:
            with self.subTest(kind.__name__), self.assertRaisesRegex(Rejected, "requireApplyFor has no effect"):
                kind(EMBEDDED | STORED_ONCE | other)

    def test_a_type_is_no_list_or_pattern(self) -> None:
        for name in ["", "*", "order,refund"]:
            with self.subTest(name), self.assertRaisesRegex(Rejected, "requireApplyFor"):
                outbox(EMBEDDED | {"migration.requireApplyFor": [name]})

    def test_a_type_cannot_go_to_a_broker(self) -> None:
        debezium = {"kafka.debezium": ["order"], "kafka.brokers": ["kafka:9092"]}
        for other in [{"queueUrl": QUEUE}, {"routes.order": QUEUE}, debezium]:
            with self.subTest(other), self.assertRaisesRegex(Rejected, "requireApplyFor has order, which goes to"):
                outbox(STORED_ONCE | other)

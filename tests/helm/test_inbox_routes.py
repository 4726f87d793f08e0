"""An outbox that delivers straight into an inbox, without a queue."""

import json
import re
import unittest
from pathlib import Path

from chart import (
    CHART,
    MINIMAL,
    MONOLITH,
    QUEUE,
    SHARDS,
    TWO_SERVICES,
    Object,
    Rejected,
    env,
    helm,
    of_kind,
    options,
    pod_labels,
    program,
    render,
    secrets,
    selects,
    workloads,
)
from test_limits import values
from test_monitoring import groups
from test_program import variables_of

SHOP = "Deployment/outbox-dispatcher-shop"
BILLING = "Deployment/outbox-receiver-billing"
INBOX = {"database": {"secret": "audit-database", "schema": "audit"}, "webhook": {"url": "http://audit"}}
EXTERNAL = {
    "outboxes.shop.queueUrl": "inbox:audit-log",
    "externalInboxes.audit-log.database": {"secret": "audit-database", "schema": "audit"},
}
CONSOLE = {
    "console.enabled": True,
    "console.resend": True,
    "console.publicUrl": "https://outbox.example.com",
    "console.operatorGroups": ["oncall"],
    "console.proxy": {"secret": "console", "args": ["--provider=github"]},
}


def flag(workload: Object, name: str) -> list[str]:
    return [each.partition("=")[2] for each in program(workload)["args"] if each.startswith(f"{name}=")]


def notes(files: tuple[Path, ...], flat: Object) -> str:
    """`helm template` omits them."""
    arguments = [each for each in options(files) if not each.startswith("--kube-version")]
    text = helm(
        "install", "outbox", CHART, "--dry-run=client", *arguments, "--values=-", stdin=json.dumps(values(flat))
    )
    return text.partition("\nNOTES:\n")[2]


class Sending(unittest.TestCase):
    def test_a_shared_login_needs_no_further_secret(self) -> None:
        shop = render(MONOLITH)[SHOP]
        self.assertEqual(env(shop)["OUTBOX_ROUTES"], "order=inbox:billing,parcel=inbox:shipping")
        self.assertEqual(list(secrets(shop).values()), ["shop-database/dispatcher"])

    def test_a_route_can_have_several_inboxes(self) -> None:
        for member in ("inbox:log", "inbox:audit@log"):
            flat = {"outboxes.shop.routes.order": f"inbox:billing+{member}", "inboxes.log": INBOX}
            shop = render(MONOLITH, values(flat))[SHOP]
            self.assertEqual(env(shop)["OUTBOX_ROUTES"], "order=inbox:billing+inbox:audit@log,parcel=inbox:shipping")
            self.assertEqual(secrets(shop)[env(shop)["LOG_DATABASE_URL_FILE"]], "audit-database/receiver")

    def test_the_name_of_an_entry_becomes_its_schema(self) -> None:
        shop = render(MONOLITH, values({"inboxes.billing.database.schema": "Invoices"}))[SHOP]
        self.assertEqual(env(shop)["OUTBOX_ROUTES"], "order=inbox:Invoices,parcel=inbox:shipping")

    def test_another_database_is_reached_through_a_mounted_url(self) -> None:
        shop = render(TWO_SERVICES)[SHOP]
        self.assertEqual(env(shop)["OUTBOX_QUEUE_URL"], "inbox:billing@billing")
        self.assertEqual(secrets(shop)[env(shop)["BILLING_DATABASE_URL_FILE"]], "billing-database/receiver")

    def test_only_the_sender_mounts_the_receiver_login(self) -> None:
        found = workloads(render(TWO_SERVICES, values(CONSOLE))).items()
        self.assertEqual(
            [name for name, each in found if "billing-database/receiver" in secrets(each).values()], [SHOP]
        )

    def test_another_key_of_one_secret_may_be_another_database(self) -> None:
        shop = render(MONOLITH, values({"inboxes.billing.database.dispatcher.key": "billing"}))[SHOP]
        self.assertEqual(env(shop)["OUTBOX_ROUTES"], "order=inbox:billing@billing,parcel=inbox:shipping")

    def test_a_chosen_receiver_login_replaces_the_shared_one(self) -> None:
        shop = render(MONOLITH, values({"inboxes.billing.database.receiver.key": "writer"}))[SHOP]
        self.assertEqual(secrets(shop)[env(shop)["BILLING_DATABASE_URL_FILE"]], "shop-database/writer")

    def test_each_database_keeps_its_authentication(self) -> None:
        variables = env(render(TWO_SERVICES, values({"outboxes.shop.database.auth": "rds-iam"}))[SHOP])
        self.assertEqual(
            (variables["OUTBOX_DATABASE_AUTH"], variables["BILLING_DATABASE_AUTH"]), ("rds-iam", "password")
        )

    def test_shards_inherit_an_inbox_as_their_destination(self) -> None:
        shard = render(SHARDS, values({"defaults.queueUrl": "inbox:billing"}))["Deployment/outbox-dispatcher-shard-4"]
        self.assertEqual(env(shard)["OUTBOX_QUEUE_URL"], "inbox:billing@billing")

    def test_other_routes_stay_as_written(self) -> None:
        shop = render(MONOLITH, values({"outboxes.shop.routes.refund": QUEUE}))[SHOP]
        self.assertEqual(env(shop)["OUTBOX_ROUTES"], f"order=inbox:billing,parcel=inbox:shipping,refund={QUEUE}")

    def test_an_external_inbox_is_reached_through_a_mounted_url(self) -> None:
        shop = render(MINIMAL, values(EXTERNAL))[SHOP]
        self.assertEqual(env(shop)["OUTBOX_QUEUE_URL"], "inbox:audit@audit-log")
        self.assertEqual(secrets(shop)[env(shop)["AUDIT_LOG_DATABASE_URL_FILE"]], "audit-database/receiver")

    def test_an_external_inbox_is_neither_run_nor_migrated(self) -> None:
        self.assertEqual(render(MINIMAL, values(EXTERNAL)).keys(), render(MINIMAL).keys())

    def test_external_inboxes_can_be_blank(self) -> None:
        self.assertEqual(render(TWO_SERVICES, values({"externalInboxes": None})), render(TWO_SERVICES))


class Receiving(unittest.TestCase):
    def test_an_inbox_without_a_queue_is_only_dispatched(self) -> None:
        billing = render(MONOLITH)[BILLING]
        self.assertEqual(program(billing)["args"], ["run"])
        self.assertEqual(env(billing).keys() - variables_of("run"), {"AWS_EC2_METADATA_DISABLED"})
        self.assertNotIn("OUTBOX_QUEUE_URL", env(billing))

    def test_it_is_migrated_as_an_inbox(self) -> None:
        job = render(MONOLITH)["Job/outbox-migration-billing"]
        self.assertEqual(program(job)["args"], ["migrate", "--inbox", "--require-apply", "--roles=billing"])

    def test_an_outbox_outside_the_release_can_feed_it(self) -> None:
        objects = render(MINIMAL, values({"inboxes.billing": {**INBOX, "queueUrl": "none"}}))
        self.assertEqual(program(objects[BILLING])["args"], ["run"])
        self.assertNotIn("none", env(objects[BILLING]).values())

    def test_a_queue_changes_only_the_pods_of_the_inbox(self) -> None:
        before, after = render(TWO_SERVICES), render(TWO_SERVICES, values({"inboxes.billing.queueUrl": QUEUE}))
        self.assertEqual([name for name in before | after if before[name] != after[name]], [BILLING])
        self.assertEqual(before[BILLING]["spec"]["selector"], after[BILLING]["spec"]["selector"])
        self.assertEqual(program(after[BILLING])["args"], ["receive"])

    def test_the_policy_allows_only_dns_databases_and_handlers(self) -> None:
        objects = render(TWO_SERVICES)
        policies = [policy["spec"] for policy in of_kind(objects, "NetworkPolicy").values()]
        for name in (SHOP, BILLING):
            [policy] = [each for each in policies if selects(each["podSelector"], pod_labels(objects[name]))]
            self.assertEqual({port["port"] for rule in policy["egress"] for port in rule["ports"]}, {53, 5432, 8000})

    def test_its_pods_are_expected_to_run(self) -> None:
        expected = groups(render(TWO_SERVICES, values({"monitoring.rules.enabled": True})))[0]["rules"]
        self.assertEqual([rule["labels"]["outbox"] for rule in expected], ["billing", "shop"])


class Repairing(unittest.TestCase):
    def test_the_console_resends_straight_into_the_inbox(self) -> None:
        connections = flag(render(TWO_SERVICES, values(CONSOLE))["Deployment/outbox-console"], "--connect")
        self.assertIn(
            "billing,url-file=/run/secrets/outbox/billing,schema=billing,queue-url=inbox:billing", connections
        )

    def test_reconciliation_compares_the_routed_types(self) -> None:
        objects = render(MONOLITH, values({"outboxes.shop.routes.refund": "inbox:billing"}))
        self.assertEqual(
            flag(objects["Deployment/outbox-reconcile-billing-shop"], "--aggregate-type"), ["order", "refund"]
        )

    def test_chosen_types_replace_the_routed_ones(self) -> None:
        objects = render(MONOLITH, values({"reconcile.billing.aggregateTypes": ["refund"]}))
        self.assertEqual(flag(objects["Deployment/outbox-reconcile-billing-shop"], "--aggregate-type"), ["refund"])

    def test_reconciliation_skips_outboxes_that_send_elsewhere(self) -> None:
        objects = render(TWO_SERVICES, values({"outboxes.crm": {"database": {"secret": "crm"}, "queueUrl": QUEUE}}))
        self.assertIn("Deployment/outbox-reconcile-billing-shop", objects)
        self.assertNotIn("Deployment/outbox-reconcile-billing-crm", objects)

    def test_a_queue_may_bring_any_type(self) -> None:
        objects = render(MONOLITH, values({"inboxes.billing.queueUrl": QUEUE}))
        self.assertEqual(flag(objects["Deployment/outbox-reconcile-billing-shop"], "--aggregate-type"), [])


class Notes(unittest.TestCase):
    def test_they_name_the_login_that_needs_the_receiver_role(self) -> None:
        self.assertIn("inbox billing, with the key receiver of the Secret billing-database", notes(TWO_SERVICES, {}))

    def test_they_name_an_inbox_that_nothing_here_feeds(self) -> None:
        text = notes(MINIMAL, {"inboxes.audit": {**INBOX, "queueUrl": "none"}})
        self.assertIn("The inbox audit reads no queue", text)


class Mistakes(unittest.TestCase):
    def rejects(self, flat: Object, message: str, files: tuple[Path, ...] = MONOLITH) -> None:
        with self.assertRaisesRegex(Rejected, re.escape(message)):
            render(files, values(flat))

    def test_an_inbox_that_nothing_feeds(self) -> None:
        self.rejects({"inboxes.audit": INBOX}, "inboxes.audit.queueUrl is missing, and no outbox sends to inbox:audit")

    def test_a_route_to_no_entry_of_an_inbox(self) -> None:
        for name in ("biling", "shop"):
            self.rejects({"outboxes.shop.routes.refund": f"inbox:{name}"}, f'sends to an unknown inbox, "{name}"')

    def test_a_malformed_member_of_a_route(self) -> None:
        for member in ("shipping", "inbox:other@shipping"):
            self.rejects({"outboxes.shop.routes.refund": f"inbox:billing+{member}"}, "write inbox:shipping")

    def test_event_types_of_an_outbox(self) -> None:
        self.rejects({"outboxes.shop.migration.eventTypes": ["Placed"]}, "eventTypes has no effect")

    def test_a_route_from_an_inbox_to_an_inbox(self) -> None:
        with self.assertRaisesRegex(Rejected, "inboxes.billing.routes.order"):
            render(MONOLITH, values({"inboxes.billing.routes.order": "inbox:shipping"}))

    def test_a_schema_that_a_route_cannot_name(self) -> None:
        for schema in ("a,b", "a@b", "a" * 64):
            self.rejects({"inboxes.billing.database.schema": schema}, "which a route cannot name")

    def test_an_external_schema_that_a_route_cannot_name(self) -> None:
        external = {"externalInboxes.audit-log.database": {"secret": "a", "schema": "a b"}}
        self.rejects(EXTERNAL | external, 'externalInboxes.audit-log.database.schema is "a b"', MINIMAL)

    def test_a_long_lease(self) -> None:
        self.rejects({"outboxes.shop.settings.lease": "61m"}, "up to 1h")

    def test_a_visibility_timeout_without_a_queue(self) -> None:
        self.rejects({"inboxes.billing.visibilityTimeout": "30s"}, "inboxes.billing.visibilityTimeout has no effect")

    def test_a_receiver_login_on_an_outbox(self) -> None:
        self.rejects({"outboxes.shop.database.receiver.key": "a"}, "outboxes.shop.database.receiver has no effect")

    def test_a_receiver_login_without_a_sender(self) -> None:
        message = "inboxes.billing.database.receiver has no effect"
        self.rejects({"inboxes.billing.database.receiver.key": "a"}, message, SHARDS)

    def test_an_external_inbox_without_a_sender(self) -> None:
        self.rejects(EXTERNAL | {"outboxes.shop.queueUrl": QUEUE}, "externalInboxes.audit-log has no effect", MINIMAL)

    def test_one_name_for_two_inboxes(self) -> None:
        self.rejects({"externalInboxes.billing.database": INBOX["database"]}, "are both inbox:billing")

    def test_a_name_that_would_change_the_outboxs_authentication(self) -> None:
        flat = {"inboxes.outbox": INBOX, "outboxes.shop.routes.refund": "inbox:outbox"}
        self.rejects(flat, "inboxes.outbox would share OUTBOX_DATABASE_AUTH")

    def test_reconciling_an_inbox_that_nothing_here_feeds(self) -> None:
        flat = {"inboxes.audit": {**INBOX, "queueUrl": "none"}, "reconcile.audit": {}}
        self.rejects(flat, "reconcile.audit has nothing to compare")

"""How values are merged, and which are rejected."""

import json
import re
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from chart import (
    CHART,
    EVERYTHING,
    KAFKA,
    MINIMAL,
    MONOLITH,
    PRODUCTION,
    QUEUE,
    ROOT,
    SHARDS,
    SYSTEM,
    TWO_SERVICES,
    Object,
    Rejected,
    env,
    helm,
    options,
    pod,
    program,
    render,
    secrets,
)


def maps(value: Any, path: str = "") -> Iterator[tuple[str, Object]]:
    """Every map at any depth, with its path."""
    if isinstance(value, dict):
        yield path, value
    if isinstance(value, dict | list):
        for key, child in list(value.items() if isinstance(value, dict) else enumerate(value)):
            yield from maps(child, f"{path}/{key}")


class Examples(unittest.TestCase):
    def test_they_pass_the_linter(self) -> None:
        for files in (MINIMAL, PRODUCTION, MONOLITH, TWO_SERVICES, KAFKA, SYSTEM):
            self.assertIn("0 chart(s) failed", helm("lint", "--strict", CHART, *options(files)))

    def test_the_linter_passes_without_values(self) -> None:
        self.assertIn("0 chart(s) failed", helm("lint", "--strict", CHART))

    def test_the_values_in_the_guide_render(self) -> None:
        guide = (CHART / "README.md").read_text() + (ROOT / "docs/operations/deploying.md").read_text()
        blocks = [yaml.safe_load(block) for block in re.findall(r"```yaml\n(.*?)```", guide, re.DOTALL)]
        minimal = next(values for values in blocks if "image" in values)
        self.assertIn("Deployment/outbox-dispatcher-shop", render((), minimal))
        blocks.remove(minimal)
        for values in blocks:
            files = SYSTEM if "system" in values else SHARDS
            self.assertNotEqual(render(files, values), render(files), values)


class Merging(unittest.TestCase):
    def test_false_zero_and_empty_override_a_default(self) -> None:
        objects = render(EVERYTHING)
        deployment = objects["Deployment/outbox-dispatcher-shard-2"]
        self.assertEqual(deployment["spec"]["replicas"], 0)
        self.assertEqual(env(deployment)["OUTBOX_PGBOUNCER"], "false")
        self.assertNotIn("OUTBOX_RETENTION", env(deployment))
        self.assertEqual(pod(deployment).keys() & {"tolerations", "priorityClassName"}, set())
        self.assertNotIn("PodDisruptionBudget/outbox-dispatcher-shard-2", objects)

    def test_an_override_does_not_reach_the_next_outbox(self) -> None:
        deployment = render(EVERYTHING)["Deployment/outbox-dispatcher-shard-3"]
        self.assertEqual(deployment["spec"]["replicas"], 2)
        self.assertEqual((env(deployment)["OUTBOX_PGBOUNCER"], env(deployment)["OUTBOX_RETENTION"]), ("true", "7d"))
        self.assertNotIn("OUTBOX_BATCH_SIZE", env(deployment))

    def test_the_tag_of_an_outbox_overrides_the_shared_digest(self) -> None:
        images = [program(render(EVERYTHING)[f"Deployment/outbox-dispatcher-shard-{n}"])["image"] for n in (2, 3)]
        repository = "registry.example.com/ordered-outbox"
        self.assertEqual(images, [f"{repository}:0.3.1", f"{repository}@sha256:{'0' * 64}"])

    def test_an_inbox_does_not_inherit_the_roles_of_the_outboxes(self) -> None:
        objects = render(SHARDS, {"defaults": {"migration": {"rolePrefix": "shop"}}})
        roles = [program(objects[f"Job/outbox-migration-{name}"])["args"][-1] for name in ("shard-1", "billing")]
        self.assertEqual(roles, ["--roles=shop", "--roles=billing"])

    def test_only_inboxes_inherit_require_apply(self) -> None:
        inbox = {"database": {"secret": "a", "schema": "a"}, "queueUrl": QUEUE, "webhook": {"url": "http://a"}}
        for defaults, flags in [({}, []), ({"requireApply": True}, ["--require-apply"])]:
            objects = render(MINIMAL, {"defaults": {"migration": defaults}, "inboxes": {"audit": inbox}})
            shop, audit = (program(objects[f"Job/outbox-migration-{name}"])["args"] for name in ("shop", "audit"))
            self.assertEqual(shop, ["migrate", "--roles=outbox"])
            self.assertEqual(audit, ["migrate", "--inbox", *flags, "--roles=audit"])

    def test_the_secret_of_a_consumer_overrides_that_of_the_default_reader(self) -> None:
        values = {
            "defaults": {"database": {"reader": {"secret": "readers"}}},
            "reconcile": {"search": {"database": {"secret": "search"}}},
        }
        files = secrets(render(MINIMAL, values)["Deployment/outbox-reconcile-search-shop"])
        self.assertEqual(files["/run/secrets/outbox/database-url"], "readers/reader")
        self.assertEqual(files["/run/secrets/outbox/consumer-database-url"], "search/reader")


class Mistakes(unittest.TestCase):
    def rejects(self, values: Object, message: str, files: tuple[Path, ...] = PRODUCTION) -> None:
        with self.assertRaisesRegex(Rejected, re.escape(message)):
            render(files, values)

    def test_a_typo_at_any_depth_is_named(self) -> None:
        # The user chooses the keys of these maps. Volumes are left to the API server.
        free = re.compile(r"/(labels|annotations|alertLabels|matchLabels|nodeSelector|routes|variables|volumes/.*)$")
        for file in (CHART / "values.yaml", *EVERYTHING):
            values = yaml.safe_load(file.read_text())
            places = [(path, found) for path, found in maps(values) if not free.search(path)]
            for number, (_, found) in enumerate(places):
                found[f"Typo{number}x"] = "1"
            with self.assertRaises(Rejected) as caught:
                render(EVERYTHING, values)
            missed = [path for number, (path, _) in enumerate(places) if f"Typo{number}x" not in str(caught.exception)]
            self.assertEqual(missed, [], file)

    def test_the_schema_leaves_no_list_of_keys_open(self) -> None:
        schema = json.loads((CHART / "values.schema.json").read_text())
        lists = [(path, found) for path, found in maps(schema) if "properties" in found]
        self.assertEqual([path for path, found in lists if found.get("additionalProperties") is not False], [])

    def test_a_variable_that_bypasses_the_settings(self) -> None:
        self.rejects({"defaults": {"pod": {"env": {"OUTBOX_LEAZE": "5s"}}}}, "OUTBOX_LEAZE")

    def test_a_duration_without_a_unit(self) -> None:
        self.rejects({"defaults": {"settings": {"lease": "60"}}}, "lease")

    def test_a_blank_default_does_not_become_zero_or_false(self) -> None:
        self.rejects({"defaults": {"replicas": None}}, "replicas")
        self.rejects({"defaults": {"migration": {"enabled": None}}}, "enabled")

    def test_a_blank_default_leaves_no_secret_without_its_key(self) -> None:
        self.rejects({"defaults": {"database": {"receiver": None}}}, "receiver")
        self.rejects({"defaults": {"webhook": {"ca": None}}}, "webhook")
        self.rejects({"defaults": {"kafka": None}}, "kafka")
        self.rejects({"defaults": {"kafka": {"password": None}}}, "password")

    def test_no_entries(self) -> None:
        self.rejects({"image": {"repository": "outbox"}}, "list at least one entry", ())

    def test_no_image(self) -> None:
        self.rejects({"image": {"repository": ""}}, "image.repository is missing")

    def test_no_secret(self) -> None:
        self.rejects({"outboxes": {"new": {}}}, "outboxes.new.database.secret is missing")

    def test_no_destination(self) -> None:
        self.rejects({"defaults": {"queueUrl": ""}}, "outboxes.shard-1 has 0 destinations")

    def test_two_destinations(self) -> None:
        shard = {"queueUrl": QUEUE, "webhook": {"url": "https://example.com"}}
        self.rejects({"outboxes": {"shard-2": shard}}, "outboxes.shard-2 has 2 destinations")

    def test_a_webhook_without_a_url_does_not_fall_back_to_the_queue(self) -> None:
        shard = {"webhook": {"signingSecret": {"secret": "a"}}}
        self.rejects({"outboxes": {"shard-2": shard}}, "outboxes.shard-2.webhook has no effect")

    def test_the_key_of_a_webhook_file_without_its_secret(self) -> None:
        for file in ("signingSecret", "headers", "ca"):
            values = {"inboxes": {"billing": {"webhook": {file: {"key": "a"}}}}}
            self.rejects(values, f"inboxes.billing.webhook.{file}.secret is missing", SHARDS)
            render(SHARDS, {**values, "defaults": {"webhook": {file: {"secret": "shared"}}}})

    def test_require_apply_for_an_outbox(self) -> None:
        for value in (True, False):
            shard = {"migration": {"requireApply": value}}
            self.rejects({"outboxes": {"shard-2": shard}}, "outboxes.shard-2.migration.requireApply has no effect")

    def test_wait_for_predecessors_for_an_outbox(self) -> None:
        shard = {"migration": {"waitForPredecessors": False}}
        self.rejects({"outboxes": {"shard-2": shard}}, "outboxes.shard-2.migration.waitForPredecessors has no effect")

    def test_taken_over_queues_for_an_outbox(self) -> None:
        shard = {"migration": {"takenOverQueues": ["orders.fifo"]}}
        self.rejects({"outboxes": {"shard-2": shard}}, "outboxes.shard-2.migration.takenOverQueues has no effect")

    def test_require_apply_without_a_migration(self) -> None:
        off, message = {"enabled": False}, "inboxes.billing.migration.requireApply has no effect"
        self.rejects({"defaults": {"migration": off}}, message)
        self.rejects({"inboxes": {"billing": {"migration": {**off, "requireApply": False}}}}, message)
        render(SHARDS, {"inboxes": {"billing": {"migration": {**off, "requireApply": None}}}})

    def test_one_outbox_listed_twice(self) -> None:
        shard = {"database": {"secret": "shard-1-database"}}
        self.rejects(
            {"outboxes": {"shard-2": shard}}, "outboxes.shard-1 and outboxes.shard-2 both use the key dispatcher"
        )

    def test_one_outbox_listed_with_and_without_its_schema(self) -> None:
        shard = {"database": {"secret": "shard-1-database", "schema": "public"}}
        self.rejects({"outboxes": {"shard-2": shard}}, "that is one table")

    def test_tenants_may_share_a_secret(self) -> None:
        objects = render(SHARDS, {"outboxes": {"shard-2": {"database": {"secret": "shard-1-database", "schema": "b"}}}})
        self.assertEqual(env(objects["Deployment/outbox-dispatcher-shard-2"])["OUTBOX_SCHEMA"], "b")

    def test_one_source_for_two_outboxes(self) -> None:
        self.rejects({"outboxes": {"shard-1": {"source": "a"}, "shard-2": {"source": "a"}}}, "both use the source a")

    def test_one_queue_for_two_inboxes(self) -> None:
        inbox = {"database": {"secret": "a", "schema": "a"}, "queueUrl": QUEUE, "webhook": {"url": "http://a"}}
        self.rejects({"inboxes": {"audit": inbox}}, "inboxes.audit and inboxes.billing both use the queue")

    def test_an_inbox_without_a_schema(self) -> None:
        self.rejects(
            {"inboxes": {"billing": {"database": {"schema": ""}}}}, "inboxes.billing.database.schema is missing"
        )

    def test_one_name_for_an_outbox_and_an_inbox(self) -> None:
        self.rejects({"outboxes": {"billing": {"database": {"secret": "a"}}}}, "outboxes.billing and inboxes.billing")

    def test_reconciling_an_unknown_consumer(self) -> None:
        self.rejects({"reconcile": {"biling": {}}}, "reconcile.biling must either have the name of an inbox")

    def test_reconciling_an_unknown_outbox(self) -> None:
        self.rejects({"reconcile": {"billing": {"outboxes": ["shard-5"]}}}, "reconcile.billing.outboxes has shard-5")

    def test_two_reconciliations_with_one_name(self) -> None:
        consumer = {"database": {"secret": "a"}, "outboxes": ["b"]}
        outboxes = {name: {"database": {"secret": name}} for name in ("a-b", "b")}
        values = {"outboxes": outboxes, "reconcile": {"billing-a": consumer}}
        self.rejects(values, "both need the name outbox-reconcile-billing-a-b")

    def test_annotations_for_an_account_that_is_not_created(self) -> None:
        self.rejects(
            {"serviceAccounts": {"receiver": {"create": False}}}, "serviceAccounts.receiver.annotations has no effect"
        )

    def test_one_account_created_twice(self) -> None:
        self.rejects({"serviceAccounts": {"receiver": {"name": "outbox-dispatcher"}}}, "both create the account")

    def test_the_migration_shares_only_an_existing_account(self) -> None:
        created, existing = {"name": "shared"}, {"name": "shared", "create": False}
        for migration, console in ((created, existing), (existing, created), (created, created)):
            self.rejects({"serviceAccounts": {"migration": migration, "console": console}}, "`create: false` on both")
        render(PRODUCTION, {"serviceAccounts": {"migration": existing, "console": existing}})

    def test_a_console_with_two_authentication_methods(self) -> None:
        shard = {"database": {"auth": "rds-iam"}}
        self.rejects({"outboxes": {"shard-2": shard}}, "set outboxes.shard-2.database.operator.auth to password")

    def test_a_policy_that_blocks_prometheus(self) -> None:
        self.rejects({"networkPolicy": {"metricsFrom": []}}, "set networkPolicy.metricsFrom")

    def test_a_policy_that_blocks_the_ingress(self) -> None:
        self.rejects({"networkPolicy": {"consoleFrom": []}}, "set networkPolicy.consoleFrom")

    def test_a_policy_that_blocks_a_handler(self) -> None:
        self.rejects({"networkPolicy": {"egress": {"webhooks": []}}}, "does not list the webhook of inboxes.billing")

    def test_excluding_an_unknown_alert(self) -> None:
        self.rejects({"monitoring": {"rules": {"exclude": ["OutboxGate"]}}}, "monitoring.rules.exclude has OutboxGate")

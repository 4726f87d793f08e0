"""The rendered containers fit the program. tests/cli/help.rs keeps the help snapshots current."""

import re
import tomllib
import unittest

import yaml
from chart import CHART, EVERYTHING, QUEUE, ROOT, SHARDS, SYSTEM, env, of_kind, pod, program, render, secrets, workloads


def help_of(command: str) -> str:
    return (ROOT / f"tests/cli/snapshots/cli__help__help_{command}.snap").read_text()


def variables_of(command: str) -> set[str]:
    return set(re.findall(r"\[env:\s+(\w+)\]", help_of(command)))


class Program(unittest.TestCase):
    def test_the_chart_has_the_version_of_the_program(self) -> None:
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["package"]["version"]
        chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
        self.assertEqual((chart["version"], chart["appVersion"]), (version, version))

    def test_every_flag_exists(self) -> None:
        commands = set()
        for name, workload in workloads(render(EVERYTHING)).items():
            command, *arguments = program(workload)["args"]
            commands.add(command)
            known = re.findall(r"^ {6}(--[a-z-]+)", help_of(command), re.MULTILINE)
            for argument in arguments:
                self.assertIn(argument.partition("=")[0], known, name)
        self.assertEqual(commands, {"run", "receive", "migrate", "reconcile", "console"})

    def test_every_variable_exists(self) -> None:
        from_values = {"AWS_EC2_METADATA_DISABLED", "OTEL_EXPORTER_OTLP_HEADERS", "OUTBOX_DATABASE_REGION"}
        for name, workload in workloads(render(EVERYTHING)).items():
            self.assertEqual(env(workload).keys() - variables_of(program(workload)["args"][0]), from_values, name)

    def test_values_can_set_every_variable_of_run_and_receive(self) -> None:
        objects = render(SYSTEM) | render(EVERYTHING)
        rendered = {name for workload in workloads(objects).values() for name in env(workload)}
        # The default owner is the pod's name; replicas must not share one.
        self.assertEqual((variables_of("run") | variables_of("receive")) - rendered, {"OUTBOX_OWNER"})

    def test_every_setting_of_the_schema_is_tested(self) -> None:
        schema = yaml.safe_load((CHART / "values.schema.json").read_text())
        values = yaml.safe_load(EVERYTHING[-1].read_text())
        tested = values["defaults"]["settings"] | values["outboxes"]["shard-1"]["settings"]
        self.assertEqual(schema["definitions"]["settings"]["properties"].keys(), tested.keys())

    def test_exactly_the_named_secret_files_are_mounted(self) -> None:
        for name, workload in workloads(render(EVERYTHING)).items():
            text = " ".join(map(str, [*program(workload)["args"], *env(workload).values()]))
            self.assertEqual(set(re.findall(r"/run/secrets/[^, ]+", text)), secrets(workload).keys(), name)

    def test_probes_use_the_port_that_the_program_listens_on(self) -> None:
        deployments = of_kind(render(SHARDS), "Deployment")
        self.assertEqual(len(deployments), 9)
        for deployment in deployments.values():
            container = program(deployment)
            [port] = container["ports"]
            flags = dict(argument.split("=", 1) for argument in container["args"][1:])
            self.assertEqual(flags.get("--listen") or env(deployment)["OUTBOX_LISTEN"], f"[::]:{port['containerPort']}")
            self.assertEqual(container["readinessProbe"]["httpGet"], {"path": "/readyz", "port": port["name"]})
            self.assertEqual(container["livenessProbe"]["httpGet"], {"path": "/healthz", "port": port["name"]})

    def test_kubernetes_waits_longer_than_the_shutdown_grace(self) -> None:
        for shard, grace, seconds in [("shard-1", "2m", 130), ("shard-2", "30s", 40)]:
            deployment = render(EVERYTHING)[f"Deployment/outbox-dispatcher-{shard}"]
            self.assertEqual(env(deployment)["OUTBOX_SHUTDOWN_GRACE"], grace)
            self.assertEqual(pod(deployment)["terminationGracePeriodSeconds"], seconds)

    def test_large_numbers_have_no_exponent(self) -> None:
        variables = env(render(EVERYTHING)["Deployment/outbox-dispatcher-shard-1"])
        self.assertEqual((variables["OUTBOX_BATCH_BYTES"], variables["OUTBOX_EXPECTED_RATE"]), ("33554432", "1000000"))

    def test_a_heal_limit_needs_no_quotes(self) -> None:
        for written, expected in [("0", "0"), ("off", "off"), ('"off"', "off")]:
            settings = yaml.safe_load(f"healLimit: {written}")
            objects = render(EVERYTHING, {"outboxes": {"shard-1": {"settings": settings}}})
            self.assertEqual(env(objects["Deployment/outbox-dispatcher-shard-1"])["OUTBOX_HEAL_LIMIT"], expected)

    def test_routes_replace_the_default_queue_and_are_not_expanded(self) -> None:
        variables = env(render(EVERYTHING)["Deployment/outbox-dispatcher-shard-3"])
        self.assertNotIn("OUTBOX_QUEUE_URL", variables)
        self.assertEqual(
            variables["OUTBOX_ROUTES"],
            "order=arn:aws:sns:eu-west-1:123456789012:orders.fifo,refund=webhook:https://refunds.example.com/$$(HOME)",
        )

    def test_migrations_get_their_options(self) -> None:
        self.assertEqual(
            {name: program(job)["args"] for name, job in of_kind(render(EVERYTHING), "Job").items()},
            {
                "Job/outbox-migration-billing": [
                    "migrate",
                    "--inbox",
                    "--require-apply",
                    "--wait-for-predecessors=true",
                    "--taken-over-queue=orders.fifo",
                    "--roles=billing",
                ],
                "Job/outbox-migration-shard-1": ["migrate", "--another", "--roles=first"],
                "Job/outbox-migration-shard-3": ["migrate", "--roles=outbox"],
                "Job/outbox-migration-shard-4": ["migrate", "--require-apply-for=receipt", "--roles=outbox"],
            },
        )

    def test_require_apply_is_passed_only_if_set(self) -> None:
        for value, flags in [(True, ["--require-apply"]), (False, ["--require-apply=false"]), (None, [])]:
            objects = render(SHARDS, {"inboxes": {"billing": {"migration": {"requireApply": value}}}})
            arguments = program(objects["Job/outbox-migration-billing"])["args"]
            self.assertEqual(arguments, ["migrate", "--inbox", *flags, "--roles=billing"])

    def test_wait_for_predecessors_is_passed_only_if_set(self) -> None:
        for value in [True, False, None]:
            objects = render(SHARDS, {"inboxes": {"billing": {"migration": {"waitForPredecessors": value}}}})
            flags = [] if value is None else [f"--wait-for-predecessors={str(value).lower()}"]
            arguments = program(objects["Job/outbox-migration-billing"])["args"]
            self.assertEqual(arguments, ["migrate", "--inbox", "--require-apply", *flags, "--roles=billing"])

    def test_a_migration_gets_the_event_types(self) -> None:
        objects = render(SHARDS, {"inboxes": {"billing": {"migration": {"eventTypes": ["Placed", "Paid"]}}}})
        arguments = program(objects["Job/outbox-migration-billing"])["args"]
        self.assertEqual(arguments[3:5], ["--event-type=Placed", "--event-type=Paid"])

    def test_reconciliation_gets_the_source_and_the_filters(self) -> None:
        deployment = render(EVERYTHING)["Deployment/outbox-reconcile-search-shard-1"]
        self.assertEqual((env(deployment)["OUTBOX_SOURCE"], env(deployment)["OUTBOX_SCHEMA"]), ("first", "tenant"))
        self.assertEqual(
            program(deployment)["args"][5:],
            [
                "--aggregate-type=order",
                "--aggregate-type=refund",
                "--consumer=indexer",
                "--consumer-schema=public",
                "--event-type=OrderPlaced",
                "--short-every=off",
                "--since=7d",
            ],
        )

    def test_the_console_connects_to_every_outbox_and_inbox(self) -> None:
        arguments = program(render(EVERYTHING)["Deployment/outbox-console"])["args"]
        self.assertEqual(
            [argument for argument in arguments if argument.startswith("--connect=")],
            [
                f"--connect=billing,url-file=/run/secrets/outbox/billing,schema=billing,queue-url={QUEUE}",
                "--connect=shard-1,url-file=/run/secrets/outbox/shard-1,schema=tenant",
                *(f"--connect=shard-{n},url-file=/run/secrets/outbox/shard-{n}" for n in (2, 3, 4)),
                "--connect=shipping,url-file=/run/secrets/outbox/shipping,schema=shipping,queue-url=kafka:orders",
            ],
        )

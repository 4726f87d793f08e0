"""The services of an outbox.toml."""

import re
import unittest

import yaml
from chart import (
    MINIMAL,
    QUEUE,
    ROOT,
    SYSTEM,
    Object,
    Rejected,
    env,
    of_kind,
    pod,
    pod_labels,
    program,
    render,
    secrets,
    selects,
)
from test_inbox_routes import CONSOLE, notes
from test_limits import values
from test_monitoring import groups, target_labels

FILE = yaml.safe_load(SYSTEM[0].read_text())["system"]["file"]
ROUTE = 'route.order = "billing"'
SCHEDULE = 'reconcile-every = "1d"\n'
ON_KAFKA = FILE.replace(ROUTE, 'route.order = "kafka:orders"')
ON_SQS = FILE.replace(ROUTE, f'route.order = "{QUEUE}"').replace(SCHEDULE, "") + f'queue-url = "{QUEUE}"\n'
WITHOUT_LOGINS = re.sub(r"login = .*\n", "", FILE)
TOPIC = "arn:aws:sns:eu-west-1:123456789012:orders.fifo"
ORDERS = "Deployment/outbox-service-orders"
BILLING = "Deployment/outbox-service-billing"
MIGRATION = "Job/outbox-migration-billing"
# Half of the longest lease. test_limits.py compares both rules with the program's help.
LONGEST_TIMEOUT = 1800
POLICY = {"networkPolicy.enabled": True, "networkPolicy.egress.webhooks": [{"ports": [{"port": 8000}]}]}


def system(flat: Object | None = None) -> Object:
    return render(SYSTEM, values(flat or {}))


def seconds_to_stop(workload: Object) -> int:
    return int(pod(workload)["terminationGracePeriodSeconds"])


def mounted_file(workload: Object) -> str:
    [item] = pod(workload)["volumes"][0]["projected"]["sources"][0]["downwardAPI"]["items"]
    assert item["path"] == "outbox.toml"
    [key] = re.findall(r"^metadata\.annotations\['(.+)'\]$", item["fieldRef"]["fieldPath"])
    return str(workload["spec"]["template"]["metadata"]["annotations"][key])


def logins(workload: Object) -> dict[str, str]:
    files = {name: path for name, path in env(workload).items() if name.endswith("_DATABASE_URL_FILE")}
    return {name.removesuffix("_DATABASE_URL_FILE"): secrets(workload)[path] for name, path in files.items()}


def peers(file: str, flat: Object | None = None) -> dict[str, str]:
    """The logins of orders to other databases."""
    found = logins(system({"system.file": file} | (flat or {}))[ORDERS])
    del found["ORDERS"]
    return found


def optional_keys(file: str) -> list[str]:
    """The keys of Secrets without which the pod of orders starts."""
    sources = pod(system({"system.file": file})[ORDERS])["volumes"][0]["projected"]["sources"]
    return [source["secret"]["items"][0]["key"] for source in sources if source.get("secret", {}).get("optional")]


def expected_parts(file: str) -> list[str]:
    [group] = groups(system({"system.file": file, "monitoring.rules": {"enabled": True, "alerts": False}}))
    return [rule["labels"]["outbox"] for rule in group["rules"]]


class Services(unittest.TestCase):
    def test_a_service_runs_and_migrates_from_the_file(self) -> None:
        objects = system()
        for name, command in [(BILLING, "run"), (MIGRATION, "migrate")]:
            self.assertEqual(program(objects[name])["args"], [command])
            self.assertEqual(env(objects[name])["OUTBOX_SERVICE"], "billing")
            self.assertEqual(env(objects[name])["OUTBOX_CONFIG"], "/run/secrets/outbox/outbox.toml")
            self.assertEqual(mounted_file(objects[name]), FILE)

    def test_a_pod_gets_the_file_unchanged(self) -> None:
        for file in [FILE + "\n\n", FILE.rstrip(), "\n  " + FILE, FILE.replace("\n", "\r\n"), FILE + "# {{ é }}\t\n"]:
            self.assertEqual(mounted_file(system({"system.file": file})[BILLING]), file)

    def test_the_file_must_fit_into_a_pod_s_annotations(self) -> None:
        room = 256 * 1024 - len("ordered-outbox/system")
        # Kubernetes counts bytes, not characters.
        largest = f"{FILE}# é".encode().ljust(room, b"x").decode()
        self.assertEqual(mounted_file(system({"system.file": largest})[BILLING]), largest)
        with self.assertRaisesRegex(Rejected, f"system.file has {room + 1} bytes, but only {room} fit"):
            system({"system.file": largest + "x"})

    def test_other_annotations_leave_less_room_for_the_file(self) -> None:
        annotations = {"note": "x" * (256 * 1024 - len("ordered-outbox/system") - len("note") - 100)}
        for pods, room in [
            ("system.services.billing.pod", 100),
            ("system.services.billing.migration.pod", 100),
            ("console.pod", 100 - len("eks.amazonaws.com/skip-containers") - len("oauth2-proxy")),
        ]:
            with self.subTest(pods), self.assertRaisesRegex(Rejected, f"but only {room} fit"):
                system(CONSOLE | {f"{pods}.annotations": annotations})

    def test_an_annotation_in_the_values_does_not_replace_the_file(self) -> None:
        objects = system({"defaults.pod.annotations": {"ordered-outbox/system": "stale"}})
        self.assertEqual(mounted_file(objects[BILLING]), FILE)

    def test_a_changed_file_replaces_the_pods(self) -> None:
        self.assertNotEqual(system()[BILLING], system({"system.file": ON_KAFKA})[BILLING])

    def test_a_pod_gets_only_its_logins(self) -> None:
        objects = system(CONSOLE)
        for name, expected in {
            ORDERS: {"ORDERS": "orders-database/dispatcher", "BILLING": "orders-database/dispatcher.billing"},
            BILLING: {"BILLING": "billing-database/dispatcher"},
            MIGRATION: {"BILLING": "billing-database/owner"},
            "Deployment/outbox-console": {"ORDERS": "orders-database/operator", "BILLING": "billing-database/operator"},
        }.items():
            self.assertEqual(logins(objects[name]), expected)

    def test_a_route_names_its_peer_in_any_form(self) -> None:
        for route in ['"billing"', '"billing.inbox"', '["orders", "billing"]', '"inbox:inbox@billing"']:
            with self.subTest(route):
                file = WITHOUT_LOGINS.replace(ROUTE, f"route.order = {route}")
                self.assertEqual(peers(file), {"BILLING": "billing-database/receiver"})

    def test_two_producers_do_not_share_a_login(self) -> None:
        file = f'{FILE}[service.shop]\nlogin = "shop"\noutbox.route.cart = "billing"'
        objects = system({"system.file": file, "system.services.shop.database.secret": "shop-database"})
        self.assertEqual(logins(objects[ORDERS])["BILLING"], "orders-database/dispatcher.billing")
        self.assertEqual(
            logins(objects["Deployment/outbox-service-shop"])["BILLING"], "shop-database/dispatcher.billing"
        )

    def test_a_login_authenticates_as_its_peer_s_database_requires(self) -> None:
        orders = env(system({"system.services.billing.database.auth": "rds-iam"})[ORDERS])
        self.assertEqual((orders["ORDERS_DATABASE_AUTH"], orders["BILLING_DATABASE_AUTH"]), ("password", "rds-iam"))

    def test_a_reconciliation_reaches_a_consumer_behind_a_broker(self) -> None:
        variables = {"system.variables": {"QUEUE": QUEUE, "HIDDEN": {"secretKeyRef": {"name": "a", "key": "b"}}}}
        for destination, source in [
            ('route.order = "kafka:orders"', 'kafka-topic = "orders"'),
            ('route.order = "kafka:orders"', 'kafka-topic = ["carts", "payments,kafka:orders"]'),
            ('route.order = "kafka:${TOPIC:-orders}"', 'kafka-topic = "orders"'),
            ('destination = "kafka:orders"', 'kafka-topic = "orders"'),
            ('kafka-debezium = "order"', 'kafka-topic = "outbox.event.order"'),
            (f'route.order = "{TOPIC}"', f'queue-url = "{QUEUE}"\nsubscribed-to = ["{TOPIC}"]'),
            (f'queue-url = "{QUEUE}/"', 'queue-url = "${QUEUE}"'),
            (f'queue-url = "{QUEUE}"', 'queue-url = ["${HIDDEN}", "${QUEUE}"]'),
            (f'queue-url = "{QUEUE}"', 'queue-url = "${HIDDEN},${QUEUE}"'),
            ('queue-url = "${HIDDEN}"', 'queue-url = "${HIDDEN}"'),
        ]:
            with self.subTest(destination=destination, source=source):
                file = WITHOUT_LOGINS.replace(ROUTE, destination) + source
                self.assertEqual(peers(file, variables), {"BILLING": "billing-database/reader"})

    def test_a_destination_names_a_peer_as_a_route_does(self) -> None:
        for name in ["billing", "inbox:inbox@billing"]:
            self.assertEqual(peers(FILE.replace(ROUTE, f'destination = "{name}"')), peers(FILE))

    def test_a_schedule_at_the_top_applies_to_every_outbox(self) -> None:
        file = f'{SCHEDULE}{ON_KAFKA.replace(SCHEDULE, "")}kafka-topic = "orders"'
        self.assertEqual(peers(file), {"BILLING": "orders-database/dispatcher.billing"})

    def test_a_consumer_behind_sqs_is_an_optional_peer_by_default(self) -> None:
        self.assertEqual(peers(ON_SQS), {"BILLING": "orders-database/dispatcher.billing"})
        self.assertEqual(optional_keys(ON_SQS), ["dispatcher.billing"])
        self.assertEqual(optional_keys(re.sub(r"login = .*\n", "", ON_SQS)), ["reader"])

    def test_an_explicit_schedule_requires_its_peer(self) -> None:
        file = f'{SCHEDULE}ignore-warning = "reconciliation"\n{ON_SQS}'
        self.assertEqual((list(peers(file)), optional_keys(file)), (["BILLING"], []))

    def test_only_the_producer_turns_the_default_schedule_off(self) -> None:
        ignore = 'ignore-warning = ["reconciliation"]\n'
        self.assertEqual(peers(ignore + ON_SQS), {})
        self.assertEqual(list(peers(ON_SQS + ignore)), ["BILLING"])

    def test_a_default_schedule_needs_no_values_for_its_consumer(self) -> None:
        file = f'{ON_SQS}[service.mail.inbox]\nqueue-url = "{QUEUE}"'
        self.assertEqual(list(peers(file)), ["BILLING"])

    def test_a_default_schedule_keeps_a_url_in_the_variables(self) -> None:
        url = {"BILLING_DATABASE_URL": {"secretKeyRef": {"name": "a", "key": "b"}}}
        objects = system({"system.file": ON_SQS, "system.services.orders.variables": url})
        self.assertEqual(list(logins(objects[ORDERS])), ["ORDERS"])

    def test_a_consumer_that_is_not_reconciled_is_no_peer(self) -> None:
        self.assertEqual(peers(f'{ON_KAFKA.replace(SCHEDULE, "")}kafka-topic = "orders"'), {})
        self.assertEqual(peers(f'{ON_KAFKA}kafka-topic = "payments"'), {})

    def test_the_policy_admits_a_reconciled_consumer_s_database(self) -> None:
        databases = [{"to": [{"ipBlock": {"cidr": "10.0.9.0/24"}}], "ports": [{"port": 5432}]}]
        objects = system(POLICY | {"networkPolicy.egress.database": databases})
        policy = objects["NetworkPolicy/outbox-dispatcher"]["spec"]
        self.assertTrue(selects(policy["podSelector"], pod_labels(objects[ORDERS])))
        self.assertIn(databases[0], policy["egress"])

    def test_the_shutdown_grace_can_be_a_variable(self) -> None:
        file = {"system.file": f'shutdown-grace = "${{GRACE:-45s}}"\n{FILE}'}
        objects = system(file | {"system.services.billing.variables.GRACE": "2m"})
        self.assertEqual(pod(objects[ORDERS])["terminationGracePeriodSeconds"], 55)
        self.assertEqual(pod(objects[BILLING])["terminationGracePeriodSeconds"], 130)

    def test_kubernetes_waits_longer_than_an_inbox_s_timeout(self) -> None:
        slow = 'publish-timeout = "90s"\n'
        for file, orders, billing in [
            (FILE, 40, 40),
            (FILE + slow, 40, 100),
            (slow + FILE, 40, 100),
            (FILE.replace('login = "billing"\n', f'login = "billing"\n{slow}'), 40, 100),
            (f'{slow}{FILE}publish-timeout = "5s"', 40, 40),
            (f'{FILE}{slow}[service.billing.inbox.reports]\npublish-timeout = "2m 30s"', 40, 160),
            (f'{FILE}publish-timeout = "${{TIMEOUT:-90500ms}}"', 40, 101),
            # The program takes a grace period of 30 s for its default, and keeps any other.
            (f'{FILE}{slow}shutdown-grace = "30s"', 40, 100),
            (f'{FILE}{slow}shutdown-grace = "45s"', 40, 55),
        ]:
            with self.subTest(file):
                objects = system({"system.file": file})
                self.assertEqual(seconds_to_stop(objects[ORDERS]), orders)
                self.assertEqual(seconds_to_stop(objects[BILLING]), billing)

    def test_an_option_s_variable_overrides_the_file_s_wait(self) -> None:
        for variable in ["OUTBOX_PUBLISH_TIMEOUT", "OUTBOX_SHUTDOWN_GRACE"]:
            with self.subTest(variable):
                flat = {"system.file": f'{FILE}publish-timeout = "20s"', f"system.variables.{variable}": "90s"}
                self.assertEqual(seconds_to_stop(system(flat)[BILLING]), 100)

    def test_an_unknown_timeout_counts_as_the_longest(self) -> None:
        hidden = {"secretKeyRef": {"name": "a", "key": "b"}}
        for flat in [
            {"system.file": f'{FILE}publish-timeout = "${{TIMEOUT}}"', "system.variables.TIMEOUT": hidden},
            {"system.file": f'{FILE}publish-timeout = "<path:billing#timeout>"'},
            {"system.variables.OUTBOX_PUBLISH_TIMEOUT": hidden},
        ]:
            with self.subTest(flat):
                self.assertEqual(seconds_to_stop(system(flat)[BILLING]), LONGEST_TIMEOUT + 10)

    def test_the_systemd_unit_waits_longer_than_the_longest_timeout(self) -> None:
        [seconds] = re.findall(r"^TimeoutStopSec=(\d+)s$", (ROOT / "deploy/outbox.service").read_text(), re.MULTILINE)
        self.assertGreater(int(seconds), LONGEST_TIMEOUT)

    def test_own_variables_and_files_override_shared_ones(self) -> None:
        reference = {"secretKeyRef": {"name": "shared", "key": "url"}}
        file = {"secret": "shared", "key": "key"}
        objects = system({"system.variables.BILLING_WEBHOOK": reference, "system.files.secret": file})
        for name, variable, secret in [
            (ORDERS, reference, "shared/key"),
            (BILLING, "http://billing:8000/events", "billing-webhook/secret"),
        ]:
            self.assertEqual(env(objects[name])["BILLING_WEBHOOK"], variable)
            self.assertEqual(secrets(objects[name])["/run/secrets/outbox/secret"], secret)

    def test_the_defaults_do_not_override_the_file(self) -> None:
        billing = system({"system.file": f'shutdown-grace = "2m"\ndatabase-auth = "rds-iam"\n{FILE}'})[BILLING]
        self.assertNotIn("OUTBOX_SHUTDOWN_GRACE", env(billing))
        self.assertEqual(pod(billing)["terminationGracePeriodSeconds"], 130)
        self.assertEqual(env(billing)["BILLING_DATABASE_AUTH"], "rds-iam")

    def test_a_disabled_service_only_names_its_database(self) -> None:
        objects = system({"system.services.billing.enabled": False, "defaults.migration.enabled": False})
        self.assertEqual(list(of_kind(objects, "Deployment", "Job")), [ORDERS])
        self.assertIn("BILLING", logins(objects[ORDERS]))

    def test_entries_beside_services_are_unchanged(self) -> None:
        both = render((*MINIMAL, *SYSTEM))
        for name, alone in render(MINIMAL).items():
            self.assertEqual(both[name], alone)

    def test_a_target_has_no_outbox_label(self) -> None:
        objects = system({"monitoring.podMonitor.enabled": True})
        monitor, labels = objects["PodMonitor/outbox-metrics"]["spec"], pod_labels(objects[BILLING])
        self.assertTrue(selects(monitor["selector"], labels))
        self.assertEqual(target_labels(monitor, labels), {"job": "outbox"})

    def test_every_part_is_expected(self) -> None:
        file = f'{FILE}[service.billing.outbox]\nschema = "out"'
        self.assertEqual(expected_parts(file), ["billing.inbox", "billing.out", "orders.public"])

    def test_an_inbox_table_has_keys_and_further_inboxes(self) -> None:
        for tables, schemas in [
            ('inbox.inbox.webhook = "http://a"', ["inbox"]),
            ('inbox.webhook = "http://a"\ninbox.ledger.webhook = "http://b"', ["inbox", "ledger"]),
            ('inbox.route.order = "webhook:http://a"', ["inbox"]),
            ('inbox.route.webhook = "http://a"', ["route"]),
            ("inbox.embedded-handler = true", ["inbox"]),
            ("inbox.route.embedded-handler = true", ["route"]),
        ]:
            with self.subTest(tables):
                file = f"[service.orders.outbox]\n[service.billing]\n{tables}"
                self.assertEqual(expected_parts(file), [*(f"billing.{name}" for name in schemas), "orders.public"])

    def test_the_policy_admits_handlers_and_brokers(self) -> None:
        brokers = {"ports": [{"port": 9093}]}
        objects = system(POLICY | {"system.file": ON_KAFKA, "networkPolicy.egress.kafka": [brokers]})
        policy = objects["NetworkPolicy/outbox-dispatcher"]["spec"]
        self.assertTrue(selects(policy["podSelector"], pod_labels(objects[ORDERS])))
        self.assertIn(brokers, policy["egress"])
        self.assertIn({"ports": [{"port": 8000}]}, policy["egress"])

    def test_embedded_handlers_need_no_egress_to_webhooks(self) -> None:
        file = """
            service.orders.outbox = { embedded-handler = true, require-apply-for = ["order"] }
            service.billing.inbox.embedded-handler = true
        """
        self.assertIn("NetworkPolicy/outbox-dispatcher", system({"system.file": file, "networkPolicy.enabled": True}))

    def test_the_notes_name_a_deployment(self) -> None:
        self.assertIn("logs deploy/outbox-service-billing", notes(SYSTEM, {}))

    def test_a_mistake_is_named(self) -> None:
        for flat, message in [
            ({"system.file": ""}, "system.file is missing"),
            ({"system.file": "outbox.toml"}, "system.file is invalid"),
            ({"system.file": f'{FILE}source = "postgres://db"'}, "holds a database URL"),
            ({"system.file": FILE.replace(ROUTE, 'route.order = "mail"')}, "system.services.mail is missing"),
            ({"system.file": f'{FILE}shutdown-grace = "${{GRACE}}"'}, "give ${GRACE} a plain value"),
            ({"system.services.biling": {}}, "choose among billing, orders"),
            ({"system.services.billing.database.secret": ""}, "billing.database.secret is missing"),
            ({"system.variables.OUTBOX_SERVICE": "a"}, "sets OUTBOX_SERVICE itself"),
            ({"networkPolicy.enabled": True}, "the webhook of system.services.billing"),
            (POLICY | {"system.file": ON_KAFKA}, "the brokers of system.services.orders"),
        ]:
            with self.subTest(message), self.assertRaisesRegex(Rejected, re.escape(message)):
                system(flat)

"""Outboxes that send to Kafka, inboxes that read from it, and the console's resend."""

import re
import unittest
from pathlib import Path

from chart import (
    EVERYTHING,
    KAFKA,
    MINIMAL,
    QUEUE,
    SHARDS,
    Object,
    Rejected,
    env,
    of_kind,
    pod,
    program,
    render,
    secrets,
    workloads,
)
from test_inbox_routes import BILLING, CONSOLE, INBOX, SHOP, flag, notes
from test_limits import values

BROKERS: Object = {"defaults.kafka.brokers": ["kafka:9092"]}
PLAINTEXT = BROKERS | {"outboxes.shop.queueUrl": "kafka:orders"}
RESEND = CONSOLE | {"console.kafka": {"username": "console", "password": {"secret": "console-kafka"}}}


def kafka(workload: Object) -> Object:
    """Its Kafka variables without their prefix. A file is given as `SECRET/KEY`."""
    found = {name.partition("KAFKA_")[2]: value for name, value in env(workload).items() if "KAFKA_" in name}
    return {name: secrets(workload).get(value, value) for name, value in found.items()}


def reaching_brokers(objects: Object) -> set[str]:
    """The components that the network policy lets through to the brokers."""
    return {
        policy["spec"]["podSelector"]["matchLabels"]["app.kubernetes.io/component"]
        for policy in of_kind(objects, "NetworkPolicy").values()
        if any({"port": 9093} in rule["ports"] for rule in policy["spec"]["egress"])
    }


class Connecting(unittest.TestCase):
    def test_brokers_alone_suffice(self) -> None:
        self.assertEqual(kafka(render(MINIMAL, values(PLAINTEXT))[SHOP]), {"BROKERS": "kafka:9092"})

    def test_every_credential_is_a_mounted_file(self) -> None:
        self.assertEqual(
            kafka(render(EVERYTHING)["Deployment/outbox-dispatcher-shard-4"]),
            {
                "BROKERS": "kafka-1:9093,kafka-2:9093",
                "TLS": "true",
                "CA_FILE": "kafka-tls/ca.crt",
                "CERT_FILE": "kafka-tls/tls.crt",
                "KEY_FILE": "kafka-tls/tls.key",
                "SASL": "scram-sha-256",
                "USERNAME": "outbox",
                "PASSWORD_FILE": "kafka-login/password",
                "DEBEZIUM": "customer",
            },
        )

    def test_oauth_and_properties_reach_the_program(self) -> None:
        found = kafka(render(EVERYTHING)["Deployment/outbox-receiver-shipping"])
        self.assertEqual(
            [found[name] for name in ("OAUTH_URL", "OAUTH_SCOPE", "PASSWORD_FILE", "PROPERTIES_FILE")],
            ["https://login.example.com/token", "kafka", "kafka-login/password", "kafka-tuning/client.properties"],
        )

    def test_each_side_mounts_only_its_own_password(self) -> None:
        mounted = {
            name: [secret for secret in secrets(workload).values() if secret.endswith("/password")]
            for name, workload in workloads(render(KAFKA)).items()
        }
        self.assertEqual(
            {name: found for name, found in mounted.items() if found},
            {SHOP: ["shop-kafka/password"], BILLING: ["billing-kafka/password"]},
        )

    def test_msk_iam_uses_the_account_and_no_default_login(self) -> None:
        login = {"sasl": "plain", "username": "a", "password": {"secret": "a"}, "brokers": ["msk:9098"]}
        flat = {"defaults.kafka": login, "outboxes.shop": {"queueUrl": "kafka:a", "kafka": {"sasl": "aws-msk-iam"}}}
        objects = render(MINIMAL, values(flat))
        self.assertEqual(kafka(objects[SHOP]), {"BROKERS": "msk:9098", "SASL": "aws-msk-iam"})
        account = objects[f"ServiceAccount/{pod(objects[SHOP])['serviceAccountName']}"]
        self.assertIn("eks.amazonaws.com/role-arn", account["metadata"]["annotations"])

    def test_entries_without_kafka_ignore_the_default_connection(self) -> None:
        connection = {"brokers": ["kafka:9093"], "sasl": "plain", "password": {"secret": "a"}}
        self.assertEqual(render(SHARDS, values({"defaults.kafka": connection})), render(SHARDS))

    def test_only_components_that_use_kafka_reach_the_brokers(self) -> None:
        self.assertEqual(
            reaching_brokers(render(KAFKA, values(CONSOLE | {"console.resend": False}))), {"dispatcher", "receiver"}
        )


class Sending(unittest.TestCase):
    def test_shards_inherit_a_topic_as_their_destination(self) -> None:
        objects = render(SHARDS, values(BROKERS | {"defaults.queueUrl": "kafka:orders"}))
        shard = objects["Deployment/outbox-dispatcher-shard-4"]
        self.assertEqual((env(shard)["OUTBOX_QUEUE_URL"], kafka(shard)["BROKERS"]), ("kafka:orders", "kafka:9092"))

    def test_one_route_among_others_brings_the_connection(self) -> None:
        routes = {"outboxes.shard-1.routes": {"order": "kafka:orders", "refund": QUEUE}}
        shard = render(SHARDS, values(BROKERS | routes))["Deployment/outbox-dispatcher-shard-1"]
        self.assertEqual(env(shard)["OUTBOX_ROUTES"], f"order=kafka:orders,refund={QUEUE}")
        self.assertEqual(kafka(shard), {"BROKERS": "kafka:9092"})

    def test_debezium_types_replace_the_default_queue(self) -> None:
        types = {"outboxes.shard-1.kafka.debezium": ["order", "refund"]}
        shard = render(SHARDS, values(BROKERS | types))["Deployment/outbox-dispatcher-shard-1"]
        self.assertEqual(kafka(shard)["DEBEZIUM"], "order,refund")
        self.assertEqual(env(shard).keys() & {"OUTBOX_QUEUE_URL", "OUTBOX_ROUTES"}, set())

    def test_debezium_types_keep_a_topic_for_all_types(self) -> None:
        flat = {"defaults.queueUrl": "kafka:orders", "outboxes.shard-1.kafka.debezium": ["order"]}
        shard = render(SHARDS, values(BROKERS | flat))["Deployment/outbox-dispatcher-shard-1"]
        self.assertEqual((env(shard)["OUTBOX_QUEUE_URL"], kafka(shard)["DEBEZIUM"]), ("kafka:orders", "order"))


class Receiving(unittest.TestCase):
    def test_topics_replace_the_queue(self) -> None:
        billing = render(KAFKA)[BILLING]
        self.assertEqual((program(billing)["args"], kafka(billing)["TOPICS"]), (["receive"], "orders"))
        self.assertNotIn("OUTBOX_RECEIVE_QUEUE_URL", env(billing))

    def test_the_receiver_gets_its_options(self) -> None:
        found = kafka(render(EVERYTHING)["Deployment/outbox-receiver-shipping"])
        self.assertEqual(
            [found[name] for name in ("TOPICS", "GROUP", "ID_HEADER", "CONTENT_TYPE")],
            ["orders,outbox.event.customer", "shipping", "id", "application/avro"],
        )

    def test_two_inboxes_may_read_one_topic(self) -> None:
        audit = {**INBOX, "kafka": {"topics": ["orders"], "sasl": ""}}
        objects = render(KAFKA, values({"inboxes.audit": audit}))
        self.assertEqual(kafka(objects["Deployment/outbox-receiver-audit"])["TOPICS"], "orders")

    def test_it_is_reconciled_with_every_outbox_and_type(self) -> None:
        self.assertEqual(flag(render(KAFKA)["Deployment/outbox-reconcile-billing-shop"], "--aggregate-type"), [])

    def test_the_notes_do_not_call_it_unfed(self) -> None:
        self.assertNotIn("reads no queue", notes(KAFKA, {}))


class Resending(unittest.TestCase):
    def test_the_console_resends_to_the_only_topic(self) -> None:
        [billing, _] = flag(render(KAFKA, values(RESEND))["Deployment/outbox-console"], "--connect")
        self.assertTrue(billing.endswith(",queue-url=kafka:orders"), billing)

    def test_it_connects_with_its_own_login(self) -> None:
        found = kafka(render(KAFKA, values(RESEND))["Deployment/outbox-console"])
        self.assertEqual(
            [found[name] for name in ("BROKERS", "USERNAME", "PASSWORD_FILE")],
            ["events-kafka-bootstrap.kafka:9093", "console", "console-kafka/password"],
        )

    def test_it_may_reach_the_brokers(self) -> None:
        self.assertIn("console", reaching_brokers(render(KAFKA, values(RESEND))))

    def test_it_can_bypass_kafka(self) -> None:
        objects = render(KAFKA, values(CONSOLE | {"inboxes.billing.kafka.resendTo": "inbox"}))
        console = objects["Deployment/outbox-console"]
        self.assertTrue(flag(console, "--connect")[0].endswith(",queue-url=inbox:billing"))
        self.assertEqual(kafka(console), {})

    def test_no_entry_can_take_the_name_of_a_kafka_file(self) -> None:
        namesake = {"outboxes.kafka-ca": {"database": {"secret": "a"}, "queueUrl": QUEUE}}
        console = render(KAFKA, values(RESEND | namesake))["Deployment/outbox-console"]
        self.assertLessEqual({"a/operator", "events-cluster-ca-cert/ca.crt"}, set(secrets(console).values()))

    def test_the_notes_name_the_topic_to_grant(self) -> None:
        self.assertIn("must be allowed to write to kafka:orders", notes(KAFKA, RESEND))


class Mistakes(unittest.TestCase):
    def rejects(self, flat: Object, message: str, files: tuple[Path, ...] = KAFKA) -> None:
        # The schema's errors separate keys with slashes in Helm 4.
        with self.assertRaisesRegex(Rejected, re.escape(message).replace(r"\.", "[./]")):
            render(files, values(flat))

    def test_no_brokers(self) -> None:
        self.rejects({"outboxes.shop.queueUrl": "kafka:orders"}, "outboxes.shop.kafka.brokers is missing", MINIMAL)

    def test_a_broker_that_is_not_host_and_port(self) -> None:
        for broker in ("kafka", "SSL://kafka:9093", "a:1,b:2"):
            self.rejects({"defaults.kafka.brokers": [broker]}, "defaults.kafka.brokers.0")

    def test_a_topic_with_its_broker(self) -> None:
        self.rejects({"outboxes.shop.queueUrl": "kafka://a:9092/orders"}, "outboxes.shop.queueUrl names no Kafka topic")

    def test_a_password_in_the_values(self) -> None:
        self.rejects({"outboxes.shop.kafka.password": "plain text"}, "outboxes.shop.kafka.password")

    def test_sasl_without_a_username(self) -> None:
        self.rejects({"outboxes.shop.kafka.username": ""}, "outboxes.shop.kafka.username is missing")

    def test_sasl_without_a_password(self) -> None:
        self.rejects({"outboxes.shop.kafka.password.secret": ""}, "outboxes.shop.kafka.password.secret is missing")

    def test_a_login_with_msk_iam(self) -> None:
        self.rejects({"outboxes.shop.kafka.sasl": "aws-msk-iam"}, "outboxes.shop.kafka has a username or password")

    def test_a_default_login_without_sasl(self) -> None:
        self.rejects(PLAINTEXT | {"defaults.kafka.username": "a"}, "kafka has a username or password", MINIMAL)

    def test_a_ca_with_tls_turned_off(self) -> None:
        self.rejects({"outboxes.shop.kafka.tls": False}, "outboxes.shop.kafka.tls is false")

    def test_the_key_of_a_ca_without_its_secret(self) -> None:
        self.rejects(PLAINTEXT | {"outboxes.shop.kafka.ca.key": "a"}, "kafka.ca.secret is missing", MINIMAL)

    def test_a_connection_without_a_topic(self) -> None:
        self.rejects({"outboxes.shop.queueUrl": QUEUE}, "outboxes.shop.kafka has no effect")

    def test_a_group_without_topics(self) -> None:
        self.rejects({"inboxes.billing.kafka.group": "a"}, "inboxes.billing.kafka has no effect", SHARDS)

    def test_debezium_types_beside_a_queue_for_all_types(self) -> None:
        self.rejects(BROKERS | {"outboxes.shop.kafka.debezium": ["order"]}, "kafka.debezium counts as routes", MINIMAL)

    def test_a_debezium_type_that_is_routed_elsewhere(self) -> None:
        self.rejects({"outboxes.shard-4.routes.customer": QUEUE}, "whose route is not to Kafka", EVERYTHING)

    def test_a_topic_as_the_queue_of_an_inbox(self) -> None:
        self.rejects({"inboxes.billing.queueUrl": "kafka:orders"}, "list the topic in kafka.topics", SHARDS)

    def test_a_queue_and_topics(self) -> None:
        self.rejects({"inboxes.billing.queueUrl": QUEUE}, "inboxes.billing has both queueUrl and kafka.topics")

    def test_a_visibility_timeout_with_topics(self) -> None:
        self.rejects({"inboxes.billing.visibilityTimeout": "30s"}, "inboxes.billing.visibilityTimeout has no effect")

    def test_one_group_for_two_inboxes(self) -> None:
        audit = {**INBOX, "kafka": {"topics": ["orders"], "group": "a", "sasl": ""}}
        self.rejects({"inboxes.audit": audit, "inboxes.billing.kafka.group": "a"}, "both use the group a")

    def test_a_policy_that_blocks_the_brokers(self) -> None:
        self.rejects({"networkPolicy.egress.kafka": []}, "set networkPolicy.egress.kafka")

    def test_resending_with_several_topics_and_no_choice(self) -> None:
        self.rejects(RESEND | {"inboxes.billing.kafka.topics": ["a", "b"]}, "choose one of inbox, kafka:a, kafka:b")

    def test_resending_to_a_topic_that_is_not_read(self) -> None:
        self.rejects(RESEND | {"inboxes.billing.kafka.resendTo": "kafka:a"}, "which it does not read")

    def test_resending_to_another_cluster(self) -> None:
        self.rejects(RESEND | {"inboxes.billing.kafka.brokers": ["a:1"]}, "has other brokers than the console")

    def test_resending_without_a_login(self) -> None:
        self.rejects(CONSOLE, "console.kafka.username is missing")

    def test_a_console_login_without_resend(self) -> None:
        self.rejects(RESEND | {"console.resend": False}, "console.kafka has no effect")

    def test_oauth_without_its_endpoint(self) -> None:
        self.rejects({"outboxes.shop.kafka.sasl": "oauthbearer"}, "outboxes.shop.kafka.oauthUrl is missing")

    def test_an_endpoint_without_oauth(self) -> None:
        self.rejects({"outboxes.shop.kafka.oauthUrl": "https://a.example/token"}, "oauthScope without effect")

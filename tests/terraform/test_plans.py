"""What later plans do, and the resources that LocalStack cannot create."""

import json
import re
from typing import Any

from account import ID, REGION
from stack import KEY, Applied

PROTECTED = re.compile(
    r'module\.([\w-]+)\.terraform_data\.protects_messages\["([^"]+)"\] has (?:lifecycle\.)?prevent_destroy'
)

CLUSTERS = f"arn:aws:eks:{REGION}:{ID}:cluster"


def protected(errors: list[str], module: str) -> list[str]:
    """What a plan refuses to destroy in a module."""
    return sorted(match[2] for error in errors if (match := PROTECTED.search(error)) and match[1] == module)


def queue_actions(changes: dict[str, Any], module: str) -> dict[str, list[str]]:
    prefix = f"module.{module}.aws_sqs_queue."
    return {key.removeprefix(prefix): each["actions"] for key, each in changes.items() if key.startswith(prefix)}


class Plans(Applied):
    def test_a_second_plan_changes_nothing(self) -> None:
        self.assertEqual(self.stack.tofu.changes(), {})

    def test_destroying_is_refused(self) -> None:
        refused = protected(self.stack.tofu.errors("-destroy", "-refresh=false", "-target=module.queue"), "queue")
        self.assertEqual(refused, ["dead-letter queue billing", "key", "queue billing"])

    def test_the_protection_can_be_lifted(self) -> None:
        state = self.stack.tofu.directory / "terraform.tfstate"
        self.addCleanup(state.write_bytes, state.read_bytes())
        self.stack.tofu.run("state rm", "module.queue.terraform_data.protects_messages")
        changes = self.stack.tofu.changes("-destroy", "-refresh=false", "-target=module.queue")
        expected = {'queue["billing"]': ["delete"], 'dead_letter["billing"]': ["delete"]}
        self.assertEqual(queue_actions(changes, "queue"), expected)


class Refusals(Applied):
    """One plan, with a different mistake in each module."""

    errors: list[str]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        mistakes: dict[str, dict[str, Any]] = {
            "queue": {"name": "renamed"},
            "topic": {"consumers": {"billing": {}}},
            "kms-queue": {"kms_key_arn": None},
            "far": {"name": "far", "kms_key_arn": KEY.replace(REGION, "eu-west-1")},
            "large": {"name": "l" * 24, "topic": True, "consumers": {f"{number:024}": {} for number in range(22)}},
        }
        with cls.stack.changed(mistakes) as tofu:
            cls.errors = tofu.errors("-refresh=false")

    def test_renaming(self) -> None:
        self.assertEqual(protected(self.errors, "queue"), ["dead-letter queue billing", "queue billing"])

    def test_removing_a_consumer(self) -> None:
        kinds = ["dead-letter queue", "queue", "subscription", "undelivered queue"]
        self.assertEqual(protected(self.errors, "topic"), [f"{kind} shipping" for kind in kinds])

    def test_removing_the_key(self) -> None:
        self.assertEqual(protected(self.errors, "kms-queue"), ["key"])

    def test_a_key_in_another_region(self) -> None:
        self.assertIn("kms_key_arn is in another region", "".join(self.errors))

    def test_a_policy_above_the_size_limit(self) -> None:
        self.assertIn("exceeds IAM's limit", "".join(self.errors))


class Additions(Applied):
    """Only planned: LocalStack has no EKS, and cannot create a KMS key under Python 3.11."""

    changes: dict[str, Any]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        eks = {"namespace": "outbox", "pod_identity": {"cluster_name": "main"}}
        new = {"name": "new", "topic": True, "create_kms_key": True, "eks": eks}
        both = eks | {"pod_identity": {"cluster_name": "main", "other_cluster_arns": [f"{CLUSTERS}/next"]}}
        with cls.stack.changed({"queue": {"topic": True}, "new": new, "two": {"name": "two", "eks": both}}) as tofu:
            cls.changes = tofu.changes("-refresh=false")

    def planned(self, address: str) -> Any:
        return self.changes[f"module.new.{address}"]["after"]

    def test_adding_a_topic_keeps_the_queue(self) -> None:
        expected = {'queue["billing"]': ["update"], 'undelivered["billing"]': ["create"]}
        self.assertEqual(queue_actions(self.changes, "queue"), expected)

    def test_the_key_admits_the_topic(self) -> None:
        _, statement = json.loads(self.planned("aws_kms_key.key[0]")["policy"])["Statement"]
        expected = {
            "Sid": "AllowTopicNew",
            "Effect": "Allow",
            "Principal": {"Service": "sns.amazonaws.com"},
            "Action": ["kms:GenerateDataKey*", "kms:Decrypt"],
            "Resource": "*",
            "Condition": {"ArnEquals": {"aws:SourceArn": f"arn:aws:sns:{REGION}:{ID}:new.fifo"}},
        }
        self.assertEqual(statement, expected)

    def test_the_statement_for_an_existing_key_admits_the_topic(self) -> None:
        outputs = self.stack.outputs["kms-topic"]
        condition = json.loads(outputs["sns_key_policy_statement"])["Condition"]
        self.assertEqual(condition, {"ArnEquals": {"aws:SourceArn": outputs["dispatcher"]["destination"]}})

    def test_the_key_can_be_granted_by_iam_policies(self) -> None:
        statement, _ = json.loads(self.planned("aws_kms_key.key[0]")["policy"])["Statement"]
        self.assertEqual((statement["Principal"], statement["Action"]), ({"AWS": f"arn:aws:iam::{ID}:root"}, "kms:*"))

    def test_pod_identity_admits_only_the_associated_service_account(self) -> None:
        for key in ["dispatcher", "billing-receiver"]:
            association = self.planned(f'aws_eks_pod_identity_association.role["{key}"]')
            place = [association[name] for name in ["cluster_name", "namespace", "service_account"]]
            self.assertEqual(place, ["main", "outbox", f"new-{key}"])
            [trust] = json.loads(self.planned(f'aws_iam_role.role["{key}"]')["assume_role_policy"])["Statement"]
            self.assertEqual(trust["Principal"], {"Service": "pods.eks.amazonaws.com"})
            tags = {
                "aws:RequestTag/eks-cluster-arn": f"{CLUSTERS}/main",
                "aws:RequestTag/kubernetes-namespace": place[1],
                "aws:RequestTag/kubernetes-service-account": place[2],
            }
            self.assertEqual(trust["Condition"], {"StringEquals": tags})

    def test_pod_identity_can_trust_further_clusters(self) -> None:
        role = self.changes['module.two.aws_iam_role.role["dispatcher"]']["after"]
        [trust] = json.loads(role["assume_role_policy"])["Statement"]
        arns = trust["Condition"]["StringEquals"]["aws:RequestTag/eks-cluster-arn"]
        self.assertCountEqual(arns, [f"{CLUSTERS}/main", f"{CLUSTERS}/next"])

"""The outputs go into the Helm chart as they are."""

import subprocess
import tempfile
from pathlib import Path
from typing import Any

import yaml
from account import ROOT
from stack import ISSUER, OIDC_PROVIDER, Applied


def own_values(outboxes: list[str], inboxes: list[str]) -> str:
    """What only the user knows."""
    inbox = {"webhook": {"url": "http://handler/events"}}
    values = {
        "image": {"repository": "registry.example.com/ordered-outbox"},
        "outboxes": {name: {"database": {"secret": name}} for name in outboxes},
        "inboxes": {name: inbox | {"database": {"secret": name, "schema": name}} for name in inboxes},
    }
    return yaml.safe_dump(values)


def render(*values: str) -> list[dict[str, Any]]:
    with tempfile.TemporaryDirectory() as directory:
        command = ["helm", "template", "release", str(ROOT / "deploy/helm")]
        for number, text in enumerate(values):
            path = Path(directory, f"{number}.yaml")
            path.write_text(text)
            command.append(f"--values={path}")
        result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode != 0:
        raise AssertionError(result.stderr)
    return [document for document in yaml.safe_load_all(result.stdout) if document]


def pods(documents: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [each["spec"]["template"]["spec"] for each in documents if each["kind"] == "Deployment"]


def variables(pod: dict[str, Any]) -> dict[str, str]:
    return {variable["name"]: variable.get("value") for variable in pod["containers"][0]["env"]}


def commands(documents: list[dict[str, Any]]) -> list[tuple[str, str]]:
    """The command of each Deployment, with its queue or topic."""
    names = {"run": "OUTBOX_QUEUE_URL", "receive": "OUTBOX_RECEIVE_QUEUE_URL"}
    found = [(pod["containers"][0]["args"][0], variables(pod)) for pod in pods(documents)]
    return sorted((command, values[names[command]]) for command, values in found)


class Chart(Applied):
    def test_shards_and_inboxes_get_their_destinations(self) -> None:
        outputs = self.stack.outputs["topic"]
        documents = render(outputs["helm_values"], own_values(["one", "two"], ["billing"]))
        receivers = [("receive", outputs["consumers"]["billing"]["queue_url"])]
        self.assertEqual(commands(documents), receivers + 2 * [("run", outputs["dispatcher"]["destination"])])

    def test_a_receiver_is_not_installed_where_it_cannot_assume_its_role(self) -> None:
        with self.assertRaisesRegex(AssertionError, r"inboxes.shipping.*queueUrl"):
            render(own_values(["one"], ["billing", "shipping"]), self.stack.outputs["topic"]["helm_values"])

    def test_without_eks_the_values_have_every_inbox(self) -> None:
        self.assertEqual(list(yaml.safe_load(self.stack.outputs["kms-topic"]["helm_values"])["inboxes"]), ["billing"])

    def test_dispatchers_of_a_topic_send_safe_attributes(self) -> None:
        [pod] = pods(render(self.stack.outputs["kms-topic"]["dispatcher"]["helm_values"], own_values(["one"], [])))
        self.assertEqual(variables(pod)["OUTBOX_SNS_SAFE_ATTRIBUTES"], "true")

    def test_the_example_renders(self) -> None:
        documents = render(self.stack.outputs["example"]["helm_values"], own_values(["shop"], ["billing", "shipping"]))
        self.assertEqual([command for command, _ in commands(documents)], ["receive", "receive", "run"])

    def test_a_dispatcher_can_assume_the_role_with_its_policy(self) -> None:
        self.assert_identity(self.stack.outputs["topic"]["dispatcher"], own_values(["one"], []), "outbox")

    def test_a_receiver_in_a_namespace_of_its_own_can_assume_the_role_with_its_policy(self) -> None:
        self.assert_identity(
            self.stack.outputs["topic"]["consumers"]["shipping"], own_values([], ["shipping"]), "shipping"
        )

    def assert_identity(self, output: dict[str, Any], values: str, namespace: str) -> None:
        documents = render(output["helm_values"], values)
        [pod] = pods(documents)
        accounts = {
            each["metadata"]["name"]: each["metadata"] for each in documents if each["kind"] == "ServiceAccount"
        }
        iam = self.stack.account.client("iam")
        role = iam.get_role(RoleName=output["role_name"])["Role"]
        self.assertEqual(
            accounts[pod["serviceAccountName"]]["annotations"], {"eks.amazonaws.com/role-arn": role["Arn"]}
        )

        [trust] = role["AssumeRolePolicyDocument"]["Statement"]
        subject = f"system:serviceaccount:{namespace}:{pod['serviceAccountName']}"
        self.assertEqual(trust["Principal"], {"Federated": OIDC_PROVIDER})
        self.assertEqual(
            trust["Condition"], {"StringEquals": {f"{ISSUER}:sub": subject, f"{ISSUER}:aud": "sts.amazonaws.com"}}
        )
        attached = iam.list_attached_role_policies(RoleName=output["role_name"])["AttachedPolicies"]
        self.assertEqual([policy["PolicyArn"] for policy in attached], [output["policy_arn"]])

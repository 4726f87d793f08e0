"""The module, its page and the program's source agree."""

import re
import subprocess
import unittest

import botocore.session
import manual
from account import ROOT
from program import action_of
from tofu import MODULE, PROGRAM


def operations_in_source() -> set[str]:
    # tests/project/architecture.rs confines the SDKs to these modules.
    patterns = [f"transport/{module}{files}.rs" for module in ("aws", "sqs", "sns") for files in ("", "/**/*")]
    source = "".join(path.read_text() for pattern in patterns for path in (ROOT / "src").glob(pattern))
    called = set(re.findall(r"\.\s*([a-z_]+)\(\)", source))
    return {
        f"{service}:{operation}"
        for service in re.findall(r"^aws-sdk-(\w+) =", (ROOT / "Cargo.toml").read_text(), re.MULTILINE)
        for operation in botocore.session.get_session().get_service_model(service).operation_names
        if botocore.xform_name(operation) in called
    }


class Sources(unittest.TestCase):
    def test_the_documented_actions_are_the_sdk_operations_in_the_source(self) -> None:
        # ListQueues only resolves the endpoint, and is aborted before it is sent.
        used = {action_of(operation) for operation in operations_in_source() - {"sqs:ListQueues"}}
        documented = {action for _, action, _ in manual.permissions() if not action.startswith("kms:")}
        self.assertEqual(used, documented)

    def test_every_input_is_documented(self) -> None:
        declared = re.findall(r'^variable "(\w+)"', (MODULE / "variables.tf").read_text(), re.MULTILINE)
        self.assertEqual([manual.quoted(row[0])[0] for row in manual.rows("Inputs")], declared)

    def test_every_output_is_documented(self) -> None:
        declared = re.findall(r'^output "(\w+)"', (MODULE / "outputs.tf").read_text(), re.MULTILINE)
        self.assertEqual([manual.quoted(row[0])[0] for row in manual.rows("Outputs")], declared)

    def test_the_module_is_formatted(self) -> None:
        command = [PROGRAM, "fmt", "-check", "-recursive", str(MODULE)]
        result = subprocess.run(command, capture_output=True, text=True, env={"CHECKPOINT_DISABLE": "1"})
        self.assertEqual((result.returncode, result.stdout), (0, ""))

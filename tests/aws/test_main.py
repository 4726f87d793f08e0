"""Tests main.py itself, against LocalStack and moto on loopback."""

import os
import re
import signal
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from emulators import ISOLATED, REGION, Emulator, denying, moto
from fixture import CHECKS
from main import NOT_CONFIRMED, NOT_TESTED

# Every other check is confirmed. tests/assumptions.md explains these.
BOTH_DIFFER = """
    sender-fault standard-queue attribute-count attribute-names attribute-name-length dead-letter-id
    topic-size topic-partial-failure raw-attributes emoji filter-quote filter-backslash
"""
ONLY_MOTO_DIFFERS = """
    duplicate-of-deleted duplicate-message-id window sequence-numbers partial-failure attribute-size ids
    characters topic-limits topic-arn filter-binary
"""
LOCALSTACK_DIFFERS = dict.fromkeys([*BOTH_DIFFER.split(), "redrive"], NOT_CONFIRMED)
MOTO_DIFFERS = dict.fromkeys((BOTH_DIFFER + ONLY_MOTO_DIFFERS).split(), NOT_CONFIRMED)
MOTO_DIFFERS |= dict.fromkeys(["redrive", "subscription-redrive"], NOT_TESTED)

LOCALSTACK = Emulator(os.environ.get("AWS_ENDPOINT_URL", ""), "000000000000")
MOTO: Emulator


def setUpModule() -> None:
    global MOTO
    os.environ.pop("AWS_PROFILE", None)
    os.environ.update(ISOLATED)
    MOTO = unittest.enterModuleContext(moto())


def start(emulator: Emulator, *parts: str) -> subprocess.Popen[str]:
    return emulator.start("--account", emulator.account, "--region", REGION, *parts)


def finish(process: subprocess.Popen[str], answer: str) -> tuple[int, str]:
    output, _ = process.communicate(answer)
    return process.returncode, output


def run(emulator: Emulator, *parts: str) -> tuple[int, str]:
    return finish(start(emulator, *parts), emulator.account + "\n")


def existing(emulator: Emulator, output: str) -> list[str]:
    """What exists of the run that printed `output`."""
    return emulator.names(re.findall(r"outbox-test-\w+-", output)[0])


def read_until_testing(process: subprocess.Popen[str]) -> str:
    assert process.stdin and process.stdout
    print(MOTO.account, file=process.stdin, flush=True)
    output = ""
    while "Testing" not in output:
        line = process.stdout.readline()
        assert line, output
        output += line
    return output


class Guards(unittest.TestCase):
    def refuses(self, result: tuple[int, str], cause: str) -> None:
        self.assertEqual(result[0], 2, result[1])
        self.assertIn(cause, result[1])
        self.assertNotIn("Creating", result[1])

    def test_the_account_has_no_default(self) -> None:
        self.refuses(finish(MOTO.start("--region", REGION), MOTO.account), "name the account")

    def test_the_region_has_no_default(self) -> None:
        self.refuses(finish(MOTO.start("--account", MOTO.account), MOTO.account), "name the region")

    def test_an_unknown_part_is_refused(self) -> None:
        self.refuses(run(MOTO, "odrer"), "unknown part 'odrer'")

    def test_credentials_of_another_account_are_refused(self) -> None:
        self.refuses(run(replace(MOTO, account="111111111111")), f"belong to account {MOTO.account}")

    def test_an_unverified_account_is_refused(self) -> None:
        with denying(MOTO, "GetCallerIdentity") as proxy:
            self.refuses(run(proxy), "cannot verify the account")

    def test_without_sts_another_account_stops_the_run(self) -> None:
        status, output = run(replace(LOCALSTACK, account="111111111111"), "order")
        self.assertEqual(status, 2, output)
        self.assertIn(f"belong to account {LOCALSTACK.account}", output)
        self.assertEqual(existing(LOCALSTACK, output), [])

    def test_only_the_account_id_confirms(self) -> None:
        for answer in ["", "\n", "yes\n"]:
            result = finish(start(MOTO), answer)
            self.refuses(result, "not the account id")
            self.assertEqual(existing(MOTO, result[1]), [])

    def test_the_plan_names_all_that_is_created(self) -> None:
        with denying(MOTO, "DeleteQueue") as queues, denying(queues, "DeleteTopic") as proxy:
            _, output = run(proxy, "redrive")
        planned = re.findall(r"^  (?:queue|topic) ([\w.-]+)", output, re.MULTILINE)
        self.assertCountEqual([re.split("[:/]", name)[-1] for name in existing(MOTO, output)], planned)


class Cleanup(unittest.TestCase):
    def test_a_signal_deletes_everything(self) -> None:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            with self.subTest(number.name), start(MOTO, "window", "redrive") as process:
                output = read_until_testing(process)
                self.assertNotEqual(existing(MOTO, output), [])
                process.send_signal(number)
                self.assertEqual(finish(process, "")[0], 130)
                self.assertEqual(existing(MOTO, output), [])

    def test_a_closed_output_deletes_everything(self) -> None:
        """As when Ctrl-C also ends the `tee` that reads it."""
        with start(MOTO, "window") as process:
            output = read_until_testing(process)
            assert process.stdout
            process.stdout.close()
            process.send_signal(signal.SIGINT)
        self.assertEqual(existing(MOTO, output), [])

    def test_a_creation_reported_as_failed_is_deleted(self) -> None:
        for action, part in [("CreateQueue", "order"), ("CreateTopic", "sns")]:
            with self.subTest(action), denying(MOTO, action, after_effect=True) as proxy:
                status, output = run(proxy, part)
                self.assertEqual(status, 1, output)
                self.assertEqual(existing(MOTO, output), [])

    def test_what_cannot_be_deleted_is_named(self) -> None:
        with denying(MOTO, "DeleteQueue") as proxy:
            status, output = run(proxy, "order")
        self.assertEqual(status, 3, output)
        named = re.findall(r"NOT DELETED +queue ([\w.-]+)", output)
        self.assertCountEqual([url.rpartition("/")[2] for url in existing(MOTO, output)], named)


class Verdicts(unittest.TestCase):
    def test_a_denied_request_confirms_no_limit(self) -> None:
        with denying(MOTO, "SendMessageBatch") as proxy:
            _, output = run(proxy, "limits")
        self.assertIn("\n0 confirmed, 0 not confirmed", output)
        self.assertEqual(existing(MOTO, output), [])

    def test_all_confirmed_exits_with_zero(self) -> None:
        status, output = run(LOCALSTACK, "order")
        self.assertEqual(status, 0, output)
        self.assertIn("(an emulator, not AWS)", output)

    def test_the_emulators_differ_only_as_recorded(self) -> None:
        """Takes six minutes, because of the deduplication window."""
        with ThreadPoolExecutor() as pool:
            results = list(pool.map(run, [LOCALSTACK, MOTO]))
        for emulator, differs, (_, output) in zip(
            [LOCALSTACK, MOTO], [LOCALSTACK_DIFFERS, MOTO_DIFFERS], results, strict=True
        ):
            with self.subTest(emulator.endpoint):
                lines = re.findall(r"^(confirmed|NOT \w+) +\w+/([\w-]+):", output, re.MULTILINE)
                expected = {check.name: "confirmed" for check in CHECKS} | differs
                self.assertEqual({name: verdict for verdict, name in lines}, expected, output)
                self.assertNotIn("the check failed", output)
                self.assertEqual(existing(emulator, output), [])

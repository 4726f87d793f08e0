"""Runs each earlier release's own tests and example services, unchanged, against today's package."""

import hmac
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from examples import EXAMPLES, Example, assert_books_a_payment, eventually, post, running

RELEASES = {"0.9.0": "be6f540f"}

ROOT = Path(__file__).parents[1]
SCRIPTS = Path(sys.executable).parent

BILLING = Example(
    schema="public",
    prepare='psql -X --quiet -v ON_ERROR_STOP=1 -f schema.sql "$DATABASE_URL"',
    serve='env BILLING_DATABASE_URL="$DATABASE_URL" BILLING_PORT=$PORT PROVIDER_SECRET=example python main.py',
)


def extract(release: str, folder: Path, *paths: str) -> Path:
    """Returns the first path's folder. The release's own package is left out, so nothing can import it."""
    command = ["git", "archive", RELEASES[release], *paths, ":(exclude)clients/python/src"]
    archive = subprocess.run(command, cwd=ROOT.parents[1], stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    return folder / paths[0]


def excluded_tests(release: str) -> list[str]:
    tests = []
    for line in (ROOT / "upgrade-exclusions.txt").read_text().splitlines():
        if line and not line.startswith("#"):
            match = re.fullmatch(r"(\S+) \| (.+) \| (?:changed in \S+|wording): .+", line)
            assert match, f"use the form that the top of upgrade-exclusions.txt describes, not: {line}"
            assert match[1] in RELEASES, f"name one of the releases {list(RELEASES)}, not: {line}"
            if match[1] == release:
                tests.append(match[2])
    return tests


@pytest.mark.parametrize("release", RELEASES)
def test_a_releases_tests_pass(release: str, tmp_path: Path) -> None:
    folder = extract(release, tmp_path, "clients/python")
    shutil.copy(ROOT / "tests/upgrade_plugin.py", folder / "conftest.py")
    options = [f"--exclude={test}" for test in excluded_tests(release)]
    assert subprocess.run([SCRIPTS / "pytest", "-q", *options], cwd=folder).returncode == 0


@pytest.mark.parametrize("name", EXAMPLES)
@pytest.mark.parametrize("release", RELEASES)
def test_a_releases_example_books_a_payment(release: str, name: str, tmp_path: Path) -> None:
    assert_books_a_payment(EXAMPLES[name], extract(release, tmp_path, f"clients/python/example-{name}"), SCRIPTS)


@pytest.mark.parametrize("release", RELEASES)
def test_a_releases_shop_books_a_providers_webhook(release: str, tmp_path: Path) -> None:
    event = {"id": "evt-1", "type": "PaymentCaptured", "payment": "pay-1", "order": "order-1", "cents": 2249}
    body = json.dumps(event).encode()
    headers = {"Signature": hmac.new(b"example", body, "sha256").hexdigest()}
    with running(BILLING, extract(release, tmp_path, "examples/shop/billing"), SCRIPTS) as (port, database):
        assert eventually(lambda: post(port, "/provider", body, headers)) == 204
        eventually(lambda: database.execute("SELECT 1 FROM outbox WHERE event_type = 'PaymentBooked'").fetchone())
        assert database.execute("SELECT order_id, cents FROM ledger").fetchall() == [("order-1", -2249)]

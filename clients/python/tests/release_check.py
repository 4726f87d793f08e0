"""Installs the built wheel into each example, outside the checkout, and runs it with `outbox dev`.

It also runs the tests against the wheel, with the oldest and the newest supported libraries.
"""

import os
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest
from examples import EXAMPLES, assert_books_a_payment

[WHEEL] = Path(os.environ["OUTBOX_DIST"]).glob("*.whl")

ROOT = Path(__file__).parents[1]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = [requirement for extra in PROJECT["optional-dependencies"].values() for requirement in extra]
REQUIREMENTS = [*PROJECT["dependencies"], *EXTRAS]


def install(folder, *requirements):
    """Makes a virtual environment with the wheel, and returns the folder of its programs."""
    subprocess.run([sys.executable, "-m", "venv", folder / "venv"], check=True)
    subprocess.run([folder / "venv/bin/pip", "install", "-q", "--no-compile", WHEEL, *requirements], check=True)
    return folder / "venv/bin"


def oldest(requirements):
    return [requirement.replace(">=", "==") for requirement in requirements]


@pytest.mark.parametrize(
    "requirements",
    [
        pytest.param([*REQUIREMENTS, "psycopg[binary]"], id="newest"),
        # These have no wheels for this Python: psycopg uses the system's libpq, and pip compiles asyncpg.
        pytest.param(oldest(REQUIREMENTS), id="oldest"),
    ],
)
def test_the_supported_versions_work(requirements, tmp_path):
    scripts = install(tmp_path, *requirements, "anyio", "fastapi", "greenlet", "psycopg-pool", "pytest")
    subprocess.run([scripts / "pytest", "-q"], cwd=ROOT, check=True)


def test_the_wheel_has_its_data_files():
    names = {Path(name).name for name in zipfile.ZipFile(WHEEL).namelist()}
    assert names >= {"py.typed", "outbox.sql", "inbox.sql", "table_states.sql", "LICENSE-MIT", "LICENSE-APACHE"}


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_applies_its_message(name, tmp_path):
    folder = shutil.copytree(ROOT / f"example-{name}", tmp_path / name)
    scripts = install(tmp_path, "-r", folder / "requirements.txt")
    assert_books_a_payment(EXAMPLES[name], folder, scripts)

"""Installs the built wheel into each example, outside the checkout, and runs it with `outbox dev`.

It also runs the tests against the wheel, with the oldest and the newest supported libraries.
"""

import http.client
import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
import time
import tomllib
import zipfile
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import psycopg
import pytest
from support import new_database

[WHEEL] = Path(os.environ["OUTBOX_DIST"]).glob("*.whl")

ROOT = Path(__file__).parents[1]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = [requirement for extra in PROJECT["optional-dependencies"].values() for requirement in extra]

EXAMPLES = {
    "django": {
        "schema": "public",
        "prepare": "python manage.py migrate && python manage.py test",
        "serve": "python manage.py runserver --noreload 127.0.0.1:{port}",
    },
    "fastapi": {
        "schema": "messages",
        "prepare": "alembic upgrade head && pytest -q",
        "serve": "uvicorn shop:app --host 127.0.0.1 --port {port}",
    },
}


def eventually(probe):
    deadline = time.monotonic() + 60
    while not (result := probe()):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    return result


def pay(port):
    with suppress(ConnectionRefusedError), closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as client:
        client.request("POST", "/orders/42/pay")
        return client.getresponse().status


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def install(folder, *requirements):
    """Makes a virtual environment with the wheel, and returns the folder of its programs."""
    subprocess.run([sys.executable, "-m", "venv", folder / "venv"], check=True)
    subprocess.run([folder / "venv/bin/pip", "install", "-q", "--no-compile", WHEEL, *requirements], check=True)
    return folder / "venv/bin"


def oldest(requirements):
    return [requirement.replace(">=", "==") for requirement in requirements]


@pytest.mark.parametrize(
    ("requirements", "selection"),
    [
        pytest.param(EXTRAS, [], id="newest"),
        pytest.param(oldest(EXTRAS), [], id="oldest"),
        # Dataclasses work with an older Pydantic than models need.
        pytest.param(
            [*oldest(PROJECT["dependencies"]), "asyncpg", "sqlalchemy"],
            ["tests/test_payloads.py", "tests/test_inbox.py", "-k", "not model_of"],
            id="oldest-dependencies",
        ),
    ],
)
def test_the_supported_versions_work(requirements, selection, tmp_path):
    scripts = install(tmp_path, *requirements, "anyio", "greenlet", "psycopg[binary,pool]", "pytest")
    subprocess.run([scripts / "pytest", "-q", *selection], cwd=ROOT, check=True)


def test_the_wheel_has_its_data_files():
    names = {Path(name).name for name in zipfile.ZipFile(WHEEL).namelist()}
    assert names >= {"py.typed", "outbox.sql", "inbox.sql", "table_states.sql", "LICENSE-MIT", "LICENSE-APACHE"}


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_applies_its_message(name, tmp_path):
    example, port = EXAMPLES[name], free_port()
    folder = shutil.copytree(ROOT / f"example-{name}", tmp_path / name)
    scripts = install(tmp_path, "-r", folder / "requirements.txt")

    with ExitStack() as cleanup:
        url = cleanup.enter_context(new_database())
        env = {**os.environ, "DATABASE_URL": url, "PATH": f"{scripts}:{os.environ['PATH']}"}

        def start(script, **options):
            process = cleanup.enter_context(subprocess.Popen(["bash", "-ec", script], cwd=folder, env=env, **options))
            cleanup.callback(process.terminate)
            return process

        # Before the program, which would otherwise install the schemas itself.
        assert start(f"export WEBHOOK_SECRET=whsec_dGVzdA==; {example['prepare']}").wait(120) == 0
        options = f"--json --schema {example['schema']} --webhook http://127.0.0.1:{port}/events"
        program = start(f"exec {shlex.quote(os.environ['OUTBOX_PROGRAM'])} dev {options}", stdout=subprocess.PIPE)
        assert json.loads(program.stdout.readline())
        start(f". .outbox/env; exec {example['serve'].format(port=port)}")

        assert eventually(lambda: pay(port)) == 204
        database = cleanup.enter_context(psycopg.connect(url, autocommit=True))
        eventually(lambda: database.execute("SELECT 1 FROM inbox.outbox WHERE status = 'done'").fetchone())
        assert database.execute('SELECT "order", cents FROM shop_booking').fetchall() == [("order-42", 1999)]

"""A folder, ports, databases, topics and processes that belong to one test."""

import base64
import os
import signal
import socket
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import urlsplit

import psycopg

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples/shop"
SERVICES = ("orders", "billing", "shipping")
TIMEOUT = 60


def until(what: str, condition: Callable[[], object], timeout: float = TIMEOUT) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.2)


def is_listening(port: str) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", int(port))) == 0


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return str(server.getsockname()[1])


def stop(process: subprocess.Popen[bytes]) -> None:
    """Also ends the background jobs of a shell."""
    with suppress(ProcessLookupError, subprocess.TimeoutExpired):
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(10)
    process.kill()
    process.wait()


class Shop:
    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self.cleanup = folder, cleanup
        self.prefix = f"shop{uuid.uuid4().hex[:8]}"
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.commands: dict[str, tuple[str | Path, ...]] = {}
        self.connections: dict[str, psycopg.Connection] = {}
        with ExitStack() as sockets:
            self.ports = {
                str(port): str(sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1])
                for port in (8001, 8002, 8003, 9464, 9465, 9466)
            }
        (folder / "bin").mkdir()
        (folder / "bin/outbox").symlink_to(os.environ["OUTBOX_PROGRAM"])
        self.env = {
            "PATH": f"{folder}/bin:{os.environ['PATH']}",
            "HOME": str(folder),
            "PROVIDER_SECRET": "example",
            "ORDERS_PORT": self.ports["8001"],
            "BILLING_PORT": self.ports["8002"],
            "SHIPPING_PORT": self.ports["8003"],
        }
        # Other tests use the broker's topics `orders` and `payments`.
        config = self.with_own_ports((EXAMPLE / "outbox.toml").read_text())
        for topic in ("orders", "payments"):
            config = config.replace(f'{topic}"', f'{self.prefix}-{topic}"')
        (folder / "outbox.toml").write_text(config)

    def with_own_ports(self, text: str) -> str:
        for usual, own in self.ports.items():
            text = text.replace(f"127.0.0.1:{usual}", f"127.0.0.1:{own}")
        return text

    def administer(self, statement: str) -> None:
        with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as admin:
            admin.execute(statement)

    def create_database(self, service: str) -> str:
        name = f"{self.prefix}_{service}"
        self.administer(f"CREATE DATABASE {name}")
        self.cleanup.callback(self.administer, f"DROP DATABASE {name} WITH (FORCE)")
        return urlsplit(os.environ["DATABASE_URL"])._replace(path=name).geturl()

    def create_secret(self) -> None:
        secret = f"whsec_{base64.b64encode(os.urandom(32)).decode()}"
        (self.folder / "secret").touch(0o600)
        (self.folder / "secret").write_text(secret)
        self.env["WEBHOOK_SECRET"] = secret

    def create_topics(self) -> None:
        tool = [str(ROOT / "localstack/kafka"), "topics", "--bootstrap-server", os.environ["KAFKA_BROKERS"]]
        self.cleanup.callback(subprocess.call, [*tool, "--delete", "--topic", f"{self.prefix}-.*"])
        for topic in ("orders", "payments"):
            subprocess.check_call([*tool, "--create", "--topic", f"{self.prefix}-{topic}", "--partitions", "3"])

    def start(self, name: str, *command: str | Path, env: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
        env = self.env | (env or {})
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen(
                command, cwd=self.folder, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log, process_group=0
            )
        self.cleanup.callback(stop, process)
        self.processes[name], self.commands[name] = process, command
        return process

    def start_services(self) -> None:
        for service in SERVICES:
            self.start(service, EXAMPLE / "start", service)
        until("the services listen", lambda: all(is_listening(self.port(service)) for service in SERVICES))

    def port(self, service: str) -> str:
        return self.env[f"{service.upper()}_PORT"]

    def kill_and_restart(self, name: str) -> None:
        self.processes[name].kill()
        assert self.processes[name].wait() == -signal.SIGKILL, f"{name} had already ended"
        self.start(name, *self.commands[name])

    def output(self, name: str) -> str:
        assert self.processes[name].poll() is None, f"{name} has ended"
        return (self.folder / f"{name}.log").read_text()

    def print_logs(self) -> None:
        for log in sorted(self.folder.glob("*.log")):
            print(f"--- the end of {log.name}\n{log.read_text()[-8000:]}")

    def run_outbox(self, *arguments: str, timeout: float = TIMEOUT) -> subprocess.CompletedProcess[str]:
        result = subprocess.run(
            ["outbox", *arguments], cwd=self.folder, env=self.env, capture_output=True, text=True, timeout=timeout
        )
        print("$ outbox", *arguments, f"\n{result.stdout}{result.stderr}")
        return result

    def outbox(self, *arguments: str) -> str:
        result = self.run_outbox(*arguments)
        assert result.returncode == 0
        return result.stdout

    def query(self, service: str, statement: str) -> list[tuple[str, ...]]:
        if service not in self.connections or self.connections[service].closed:
            self.connections[service] = psycopg.connect(self.env[f"{service.upper()}_DATABASE_URL"], autocommit=True)
            self.cleanup.callback(self.connections[service].close)
        return self.connections[service].execute(statement).fetchall()


@contextmanager
def temporary_shop() -> Iterator[Shop]:
    with TemporaryDirectory(prefix="shop-", ignore_cleanup_errors=True) as name, ExitStack() as cleanup:
        folder = Path(name)
        # Under root, `outbox dev` runs PostgreSQL as nobody.
        folder.chmod(0o755)
        shop = Shop(folder, cleanup)
        try:
            yield shop
        except Exception:
            shop.print_logs()
            raise

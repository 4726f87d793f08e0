"""Loopback servers for the tests of main.py, and an environment that can reach nothing else."""

import http.client
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import boto3

from account import is_loopback

REGION = "us-east-1"
ISOLATED = {
    "AWS_ACCESS_KEY_ID": "test",
    "AWS_SECRET_ACCESS_KEY": "test",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}
MOTO = """
import sys
from moto.server import ThreadedMotoServer
server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
server.start()
print(server.get_host_and_port()[1], flush=True)
sys.stdin.read()
"""


@dataclass
class Emulator:
    endpoint: str
    account: str

    def __post_init__(self) -> None:
        if not is_loopback(self.endpoint):
            raise ValueError("AWS_ENDPOINT_URL is not on loopback; run localstack/up && . localstack/env")

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [sys.executable, "-B", str(Path(__file__).with_name("main.py")), *arguments],
            env=ISOLATED | {"AWS_ENDPOINT_URL": self.endpoint},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def names(self, prefix: str) -> list[str]:
        """The queues, topics and subscriptions that exist."""
        session = boto3.Session("test", "test", region_name=REGION)
        sqs, sns = (session.client(service, endpoint_url=self.endpoint) for service in ("sqs", "sns"))
        names = sqs.list_queues(QueueNamePrefix=prefix).get("QueueUrls", [])
        for operation, key in [("list_topics", "Topics"), ("list_subscriptions", "Subscriptions")]:
            names += sns.get_paginator(operation).paginate().search(f"{key}[].TopicArn")
        return [name for name in names if name and prefix in name]


@contextmanager
def moto() -> Iterator[Emulator]:
    """The server ends when its input is closed."""
    with subprocess.Popen(
        [sys.executable, "-c", MOTO],
        env=ISOLATED,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as server:
        assert server.stdout
        yield Emulator(f"http://127.0.0.1:{int(server.stdout.readline())}", "123456789012")


@contextmanager
def denying(emulator: Emulator, action: str, after_effect: bool = False) -> Iterator[Emulator]:
    """A proxy that responds to one action with AccessDenied, optionally after forwarding it."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            target = self.headers.get("X-Amz-Target", "").rpartition(".")[2]
            is_denied = action == (target or parse_qs(body.decode())["Action"][0])
            if not is_denied or after_effect:
                upstream = http.client.HTTPConnection(urlsplit(emulator.endpoint).netloc)
                upstream.request("POST", self.path, body, dict(self.headers))
                response = upstream.getresponse()
                status, content = response.status, response.read()
                upstream.close()
            if is_denied:
                xml = b"<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
                status, content = 403, b'{"__type": "AccessDenied"}' if target else xml
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield replace(emulator, endpoint=f"http://127.0.0.1:{proxy.server_port}")
        finally:
            proxy.shutdown()

"""Everything that deploy/helm/examples/shards.yaml expects to exist, and its Helm release."""

import pathlib
from typing import Any

import control_plane
import ledger
from control_plane import items, put_secret
from harness import HERE, require, say
from kubelet import Kubelet
from network import GATEWAY_NAME
from release import CHART, helm
from services import handler
from services.postgres import Server
from services.producer import ENTRIES, Producer

INBOX = "billing"
ROLES = ["producer", "dispatcher", "operator", "reader", "housekeeper"]


class Installation:
    def __init__(self, program: pathlib.Path, queue_url: str, *further_values: pathlib.Path) -> None:
        self.values = [CHART / "examples/shards.yaml", HERE / "values/local.yaml", *further_values]
        self.queue_url = queue_url
        self.producers: list[Producer] = []
        control_plane.start()
        self.kubelet = Kubelet(program)
        self.shards = [Server(f"shard-{number}", 5432 + number) for number in range(1, 5)]
        self.consumer = Server(INBOX, 5432)
        self.servers = [*self.shards, self.consumer]
        for shard in self.shards:
            _create_roles(shard, "outbox", ROLES)
            shard.add_login("dispatcher", "outbox_dispatcher")
            shard.add_login("producer", "outbox_producer")
            shard.query(ENTRIES)
        _create_roles(self.consumer, INBOX, [*ROLES, "receiver", "handler"])
        self.consumer.add_login("dispatcher", f"{INBOX}_receiver", f"{INBOX}_dispatcher")
        self.consumer.add_login("receiver", f"{INBOX}_receiver")
        self.consumer.add_login("handler", f"{INBOX}_handler")
        handler.start(self.consumer, INBOX)
        put_secret("billing-webhook", {"secret": handler.SECRET})
        say("started the control plane and 5 PostgreSQL servers")

    def logins(self, server: Server) -> list[str]:
        """Those that the Deployments use."""
        return ["dispatcher", "reader", "operator", *(["receiver"] if server is self.consumer else [])]

    def publish_urls(self, parameters: str = "") -> None:
        for server in self.servers:
            roles = ["owner", *self.logins(server)]
            put_secret(f"{server.name}-database", {it: server.url(it, GATEWAY_NAME) + parameters for it in roles})

    def produce(self, rate: float) -> None:
        """Starts a producer on each shard, with `rate` messages per second."""
        self.producers = [Producer(shard, [f"{shard.name}-{n}" for n in range(10)], rate) for shard in self.shards]

    def await_delivery(self) -> None:
        ledger.await_delivery(self.producers, self.consumer)

    def verify(self) -> None:
        for producer in self.producers:
            producer.stop()
        ledger.verify(self.shards, self.consumer)

    def deploy(self, command: str, *settings: str, sends_to_queue: bool = True, reads_queue: bool = True) -> None:
        """`install` or `upgrade`. Without the queue, the shards deliver straight into the inbox."""
        settings += (
            f"defaults.queueUrl={self.queue_url if sends_to_queue else f'inbox:{INBOX}'}",
            f"inboxes.{INBOX}.queueUrl={self.queue_url if reads_queue else 'none'}",
        )
        if reads_queue:
            # LocalStack can break a group's order when a visibility timeout expires.
            settings += (f"inboxes.{INBOX}.visibilityTimeout=60s",)
        helm(command, CHART, *[f"--values={it}" for it in self.values], *[f"--set={it}" for it in settings])


def pods(component: str = "", outbox: str = "") -> list[Any]:
    """The running pods of a component, and of an outbox or inbox."""
    wanted = {"app.kubernetes.io/component": component, "ordered-outbox/outbox": outbox}
    found = [
        pod
        for pod in items("pods")
        if pod["status"]["phase"] == "Running"
        and all(pod["metadata"]["labels"].get(label) == value for label, value in wanted.items() if value)
    ]
    require(found, f"no running pod matches {wanted}")
    return found


def is_ready(pod: Any) -> bool:
    return all(it["ready"] for it in pod["status"]["containerStatuses"])


def _create_roles(server: Server, prefix: str, roles: list[str]) -> None:
    """An administrator creates them before the first install, and the hook grants their privileges."""
    for role in roles:
        server.query(f"CREATE ROLE {prefix}_{role}")
    server.add_login("reader", f"{prefix}_reader")
    server.add_login("operator", f"{prefix}_operator")

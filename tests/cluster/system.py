"""Two services of one outbox.toml, as in deploy/helm/examples/system.yaml, through two broken upgrades."""

from typing import Any

import ledger
from control_plane import CORE, api, items, put_secret
from harness import HERE, LOGS, WORK, Failure, require, say, wait
from installation import is_ready
from kubelet import Kubelet
from network import GATEWAY_NAME
from release import CHART, helm
from services import handler
from services.postgres import Server
from services.producer import ENTRIES, Producer

FILE = (HERE / "values/outbox.toml").read_text()
# `migrate` rejects this file.
MISSPELLED = FILE.replace("webhook-secret-file", "webhook-secret-fiel")
# `migrate` accepts this file, but billing cannot run with it.
BROKEN = FILE.replace('"secret"', '"not-mounted"')
HANDLER_PORT = 8001
# Messages per second.
RATE = 5


class System:
    def __init__(self, kubelet: Kubelet) -> None:
        self.kubelet = kubelet
        self.orders = Server("system-orders", 5441)
        self.billing = Server("system-billing", 5442)
        for server in [self.orders, self.billing]:
            server.query("ALTER ROLE owner CREATEROLE")
            server.add_login("orders")
        self.billing.add_login("billing")
        # The applications have only what the migration grants to their service's login.
        self.orders.add_login("producer", "orders")
        self.billing.add_login("handler", "billing")
        self.orders.query(ENTRIES)
        handler.start(self.billing, "inbox", HANDLER_PORT)
        put_secret("billing-webhook", {"secret": handler.SECRET})
        orders_urls = {
            "owner": self.orders.url("owner"),
            "dispatcher": self.orders.url("orders"),
            "dispatcher.billing": self.billing.url("orders"),
        }
        put_secret("orders-database", orders_urls)
        put_secret("billing-database", {"owner": self.billing.url("owner"), "dispatcher": self.billing.url("billing")})

    def require_file(self, pod: Any, expected: str) -> None:
        """Reads the file where the container sees it."""
        [container] = self.kubelet.pods[pod["metadata"]["uid"]].containers
        found = (container.root / "run/secrets/outbox/outbox.toml").read_text()
        require(found == expected, f"{pod['metadata']['name']} has the outbox.toml of another revision:\n{found}")


def check(kubelet: Kubelet) -> None:
    it = System(kubelet)
    deploy("install", FILE)
    producer = Producer(it.orders, [f"orders-{number}" for number in range(10)], RATE)

    def delivers(step: str) -> None:
        ledger.await_delivery([producer], it.billing)
        say(f"outbox.toml: new messages reach the handler after {step}")

    delivers("the install")
    survives_misspelled_file()
    [old] = pods("billing")
    break_rollout(it, old)
    restart(it, old)
    delivers("an old pod has restarted with its own file")
    reschedule(it, old)
    delivers("an old pod was rescheduled with its own file")
    rollback(it)
    delivers("the rollback")
    producer.stop()
    ledger.verify([it.orders], it.billing)


def deploy(command: str, file: str, *settings: str, awaits_pods: bool = True) -> None:
    (WORK / "outbox.toml").write_text(file)
    settings += (
        f"system.services.billing.variables.BILLING_WEBHOOK=http://{GATEWAY_NAME}:{HANDLER_PORT}/events",
        # A second replica would deliver in place of the pod under test.
        "defaults.replicas=1",
    )
    values = [f"--values={CHART}/examples/system.yaml", f"--set-file=system.file={WORK}/outbox.toml"]
    helm(command, CHART, *values, *[f"--set={it}" for it in settings], awaits_pods=awaits_pods)


def pods(*services: str) -> list[Any]:
    """The running pods of these services' Deployments."""
    prefixes = tuple(f"outbox-service-{name}-" for name in services)
    running = [pod for pod in items("pods") if pod["status"]["phase"] == "Running"]
    return [pod for pod in running if pod["metadata"]["name"].startswith(prefixes)]


def replica_set(pod: Any) -> str:
    """For a hook's pod, this is its Job."""
    return str(pod["metadata"]["ownerReferences"][0]["name"])


def container_status(pod: Any) -> Any:
    return api("GET", f"{CORE}/pods/{pod['metadata']['name']}")["status"]["containerStatuses"][0]


def survives_misspelled_file() -> None:
    def names() -> set[str]:
        return {pod["metadata"]["name"] for pod in pods("orders", "billing")}

    before = names()
    try:
        deploy("upgrade", MISSPELLED, "defaults.migration.timeoutSeconds=5")
    except Failure as failure:
        require("pre-upgrade hooks failed" in str(failure), str(failure))
    else:
        require(False, "the upgrade accepted a misspelled key")
    logs = "".join(log.read_text() for log in LOGS.glob("outbox-migration-*.log"))
    require("webhook-secret-fiel" in logs, "no migration named the misspelled key")
    require(names() == before, "an upgrade replaced pods although its migration failed")
    say("outbox.toml: a misspelled key fails the migration, and replaces no pod")


def break_rollout(it: System, old: Any) -> None:
    def is_new(pod: Any) -> bool:
        return replica_set(pod).startswith("outbox-service-billing-") and replica_set(pod) != replica_set(old)

    it.kubelet.may_crash = is_new
    deploy("upgrade", BROKEN, awaits_pods=False)
    [new] = wait("billing has a new pod", lambda: list(filter(is_new, pods("billing"))))
    wait("billing's new pod exits", lambda: "terminated" in container_status(new)["state"])
    it.require_file(new, BROKEN)
    say("outbox.toml: after an upgrade with a broken file, billing's new pod crashes")


def restart(it: System, old: Any) -> None:
    it.kubelet.pods[old["metadata"]["uid"]].restart_requested.set()
    wait("the old pod restarts", lambda: container_status(old)["restartCount"] == 1)
    it.require_file(old, FILE)
    wait("the old pod is ready again", lambda: container_status(old)["ready"])


def reschedule(it: System, old: Any) -> None:
    def successor() -> Any:
        """Only once it is alone, so that nothing else can deliver."""
        siblings = [pod for pod in pods("billing") if replica_set(pod) == replica_set(old)]
        is_alone = len(siblings) == 1 and siblings[0]["metadata"]["uid"] != old["metadata"]["uid"]
        return siblings[0] if is_alone else None

    api("DELETE", f"{CORE}/pods/{old['metadata']['name']}")
    replacement = wait("the old ReplicaSet replaces its pod", successor)
    it.require_file(replacement, FILE)
    wait("the replacement is ready", lambda: container_status(replacement)["ready"])


def rollback(it: System) -> None:
    helm("rollback", 1)
    remaining = pods("orders", "billing")
    require(len(remaining) == 2 and all(map(is_ready, remaining)), "the rollback did not leave one ready pod each")
    for pod in remaining:
        it.require_file(pod, FILE)

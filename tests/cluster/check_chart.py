"""Installs, upgrades and rolls back the chart's examples while producers write."""

import pathlib
from typing import Any

import console
import harness
import monitoring
import network
import system
from control_plane import CORE, api, items
from harness import HERE, Failure, require, say, wait
from installation import INBOX, Installation, pods
from release import CHART, helm
from services import sqs

VERIFIED = "?sslmode=verify-full&sslrootcert=/etc/outbox/ca/ca.pem"
# Messages per second and shard.
RATE = 2


def check(program: pathlib.Path) -> None:
    network.start()
    with sqs.queue() as queue_url:
        it = Installation(program, queue_url, CHART / "examples/production.yaml", HERE / "values/console.yaml")
        install(it)
        it.produce(RATE)
        delivers(it, "install without a queue")
        monitoring.check_no_receiver_paused()
        rotate_passwords(it)
        move_to_queue(it)
        restricts_pods()
        spreads_over_zones(it)
        monitoring.check_rules()
        monitoring.check_targets()
        console.check_access()
        console.check_action(it, "after-install")
        limits_disruption()
        survives_failed_hook(it)
        upgrade(it)
        rollback(it)
        rotate_passwords(it)
        console.check_action(it, "after-rotation")
        it.verify()
        monitoring.check_reconciliation(it)
        helm("uninstall")
        wait("no pod runs", lambda: "Running" not in [pod["status"]["phase"] for pod in items("pods")])
        say(f"helm uninstall: all {len(it.kubelet.pods)} pods of the run have stopped, and none was restarted")
    system.check(it.kubelet)


def delivers(it: Installation, step: str) -> None:
    it.await_delivery()
    say(f"after the {step}, new messages of every shard reach the handler")


def running() -> set[str]:
    return {pod["metadata"]["name"] for pod in pods()}


def tags() -> set[str]:
    return {pod["spec"]["containers"][0]["image"].rpartition(":")[2] for pod in pods()}


def install(it: Installation) -> None:
    bundle = "".join(server.certificate.read_text() for server in it.servers)
    api("POST", f"{CORE}/configmaps", {"metadata": {"name": "rds-ca"}, "data": {"ca.pem": bundle}})
    it.publish_urls(VERIFIED)
    console.prepare()
    monitoring.define_resources()
    it.deploy("install", "image.tag=first", sends_to_queue=False, reads_queue=False)
    for server in it.servers:
        owners = server.query("SELECT DISTINCT tableowner FROM pg_tables WHERE tablename LIKE 'outbox%'")
        require(owners == [("owner",)], f"the tables of {server.name} belong to {owners}")
    say(f"helm install: hooks migrated {len(it.servers)} databases as their owner, and {len(pods())} pods are ready")


def move_to_queue(it: Installation) -> None:
    it.deploy("upgrade", "image.tag=first", sends_to_queue=False)
    it.deploy("upgrade", "image.tag=first")
    delivers(it, "move to a queue")


def restricts_pods() -> None:
    """Without this, the admission of the chart's pods would prove nothing."""
    pod = {"metadata": {"name": "plain"}, "spec": {"containers": [{"name": "outbox", "image": "ordered-outbox"}]}}
    response = api("POST", f"{CORE}/pods?dryRun=All", pod, tolerate=(403,))
    require('violates PodSecurity "restricted' in response.get("message", ""), "the namespace admits any pod")
    say("the namespace rejects a pod that is not restricted")


def spreads_over_zones(it: Installation) -> None:
    zones = {
        node["metadata"]["name"]: node["metadata"]["labels"]["topology.kubernetes.io/zone"]
        for node in api("GET", "/api/v1/nodes")["items"]
    }
    for replicas in [pods("receiver"), *(pods("dispatcher", shard.name) for shard in it.shards)]:
        placed = {pod["metadata"]["name"]: zones[pod["spec"]["nodeName"]] for pod in replicas}
        require(len(set(placed.values())) == 2, f"not in two zones: {placed}")
    say("the replicas of each outbox and inbox are in different zones")


def limits_disruption() -> None:
    def allow_one() -> bool:
        return {it["status"]["disruptionsAllowed"] for it in items("poddisruptionbudgets", "policy/v1")} == {1}

    def evict(pod: Any) -> int:
        name = pod["metadata"]["name"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return int(api("POST", f"{CORE}/pods/{name}/eviction", eviction, tolerate=(429,))["code"])

    wait("every budget allows one eviction", allow_one)
    first, second = pods("dispatcher", "shard-1")
    codes = [evict(first), evict(second)]
    require(codes == [201, 429], f"evicting both replicas gave {codes}")
    wait("the evicted pod is replaced", lambda: first["metadata"]["name"] not in running() and allow_one())
    say("the disruption budget admits the eviction of one replica, and refuses that of the other")


def survives_failed_hook(it: Installation) -> None:
    before = running()
    it.consumer.change_password("owner")
    try:
        it.deploy("upgrade", "image.tag=second", f"inboxes.{INBOX}.migration.timeoutSeconds=5")
    except Failure as failure:
        require("pre-upgrade hooks failed" in str(failure), str(failure))
    else:
        require(False, "the upgrade ignored a failed migration")
    require(running() == before, "an upgrade replaced pods although its migration failed")
    it.publish_urls(VERIFIED)
    say("helm upgrade with a failing migration fails, and replaces no pod")


def upgrade(it: Installation) -> None:
    # As if the new version needed another privilege.
    for shard in it.shards:
        shard.query("REVOKE ALL ON outbox_audit FROM outbox_reader")
    it.deploy("upgrade", "image.tag=second", "defaults.settings.batchSize=200")
    require(tags() == {"second"}, f"after the upgrade, pods run {tags()}")
    for shard in it.shards:
        [(is_granted,)] = shard.query("SELECT has_any_column_privilege('reader', 'outbox_audit', 'SELECT')")
        require(is_granted, f"the hook did not refresh the privileges of {shard.name}")
    say("helm upgrade: the hooks refreshed the privileges, and every pod was replaced")
    delivers(it, "upgrade")


def rollback(it: Installation) -> None:
    # The first revision in which the shards send to the queue.
    helm("rollback", 3)
    require(tags() == {"first"}, f"after the rollback, pods run {tags()}")
    say("helm rollback: every pod was replaced")
    delivers(it, "rollback")


def rotate_passwords(it: Installation) -> None:
    before = running()
    for server in it.servers:
        roles = it.logins(server)
        for role in roles:
            server.change_password(role)
        server.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = ANY(%s)", roles)
    it.publish_urls(VERIFIED)
    delivers(it, "rotation of passwords")
    require(running() == before, "the rotation replaced pods")


if __name__ == "__main__":
    harness.main(check)

"""Helm, for the one release of a check."""

import itertools
import os

from control_plane import KUBECONFIG, items
from harness import LOGS, ROOT, TIMEOUT, WORK, require, spawn, wait

CHART = ROOT / "deploy/helm"

_calls = itertools.count(1)


def helm(command: str, *arguments: object, awaits_pods: bool = True) -> None:
    """Returns once the pods of the previous revision are gone, or without `awaits_pods`, once the hooks have run."""
    env = {"PATH": os.environ["PATH"], "HOME": str(WORK), "KUBECONFIG": str(KUBECONFIG)}
    log = f"helm-{next(_calls)}-{command}"
    options = [f"--timeout={TIMEOUT}s", *(["--wait"] if awaits_pods else [])]
    process = spawn(log, "helm", command, "outbox", *arguments, *options, env=env)
    try:
        wait(f"helm {command} exits", lambda: process.poll() is not None, 3 * TIMEOUT)
    finally:
        # A pod that the API server rejects has no log, only an event.
        events = [f"{it['type']} {it['involvedObject']['name']}: {it['message']}\n" for it in items("events")]
        (LOGS / "events.log").write_text("".join(events))
    require(process.returncode == 0, f"helm {command} failed:\n{(LOGS / f'{log}.log').read_text()}")
    if awaits_pods:
        wait("the old pods stop", lambda: not any("deletionTimestamp" in it["metadata"] for it in items("pods")))

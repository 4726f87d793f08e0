"""One pod, from its scheduling to its deletion."""

import threading
import time
from typing import Any

import network
from control_plane import CORE, api
from harness import WORK, require

from kubelet.container import Container
from kubelet.volumes import Volume

# A real kubelet takes up to about a minute to update a mounted Secret.
REFRESH_SECONDS = 10
# A real kubelet starts with this delay, and doubles it.
CRASH_BACKOFF_SECONDS = 10


class Pod:
    def __init__(self, manifest: Any, may_crash: bool) -> None:
        self.manifest, self.spec = manifest, manifest["spec"]
        self.name: str = manifest["metadata"]["name"]
        self.may_crash = may_crash
        self.deleted = threading.Event()
        # Set it to stop the containers and start them again, as after a failed liveness probe.
        self.restart_requested = threading.Event()
        self.volumes: dict[str, Volume] = {}
        self.containers: list[Container] = []
        self.reported: object = None

    def run(self) -> None:
        self.namespace, address = network.add_host()
        self.manifest["status"]["podIP"] = address
        directory = WORK / "pods" / self.manifest["metadata"]["uid"] / "volumes"
        self.volumes = {it["name"]: Volume(it, self.manifest, directory) for it in self.spec.get("volumes", [])}
        for spec in self.spec.get("initContainers", []):
            require(self._start(spec).process.wait() == 0, f"the init container {spec['name']} of {self.name} failed")
        self.containers = [self._start(spec) for spec in self.spec["containers"]]
        self._supervise()
        self._stop()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.manifest["metadata"]["uid"]}}
        api("DELETE", f"{CORE}/pods/{self.name}", options, tolerate=(404, 409))

    def _start(self, spec: Any, restarts: int = 0) -> Container:
        return Container(spec, self.manifest, self.volumes, self.namespace, restarts)

    def _restart_exited(self) -> None:
        # A real kubelet also updates the volumes before it starts a container.
        self._refresh_volumes()
        self.containers = [
            it if it.process.returncode is None else self._start(it.spec, it.restarts + 1) for it in self.containers
        ]

    def _refresh_volumes(self) -> None:
        for volume in self.volumes.values():
            volume.refresh()

    def _supervise(self) -> None:
        refreshed = time.monotonic()
        while not self.deleted.wait(0.5):
            if self.restart_requested.is_set():
                self.restart_requested.clear()
                self._stop()
                self._restart_exited()
            for container in self.containers:
                code = container.process.poll()
                if code is None:
                    container.probe()
                elif not self.may_crash:
                    is_final = self.spec["restartPolicy"] in (["Never", "OnFailure"] if code == 0 else ["Never"])
                    require(is_final, f"{container.name} exited with {code}, and would be restarted")
            self._report()
            if self._is_restarting() and not self.deleted.wait(CRASH_BACKOFF_SECONDS):
                self._restart_exited()
            if time.monotonic() > refreshed + REFRESH_SECONDS:
                refreshed = time.monotonic()
                self._refresh_volumes()

    def _is_restarting(self) -> bool:
        has_exited = any(it.process.returncode is not None for it in self.containers)
        return has_exited and self.spec["restartPolicy"] == "Always" and not self.deleted.is_set()

    def _stop(self) -> None:
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
        running = [it for it in self.containers if it.process.poll() is None]
        for container in running:
            container.terminate()
        for container in running:
            container.await_exit(deadline)
            code = container.process.returncode
            # A Job's program may just end. A server must shut down gracefully.
            is_job = self.spec["restartPolicy"] != "Always"
            require(is_job or self.may_crash or code == 0, f"{container.name} exited with {code} after SIGTERM")
        self._report()

    def _report(self) -> None:
        statuses = [it.status() for it in self.containers]
        codes = {it.process.returncode for it in self.containers}
        is_running = None in codes or self._is_restarting()
        if (statuses, is_running) == self.reported:
            return
        self.reported = statuses, is_running
        ready = {
            "type": "Ready",
            "status": str(all(it["ready"] for it in statuses)),
            "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        }
        status = {
            "phase": "Running" if is_running else "Succeeded" if codes == {0} else "Failed",
            "podIP": self.manifest["status"]["podIP"],
            "conditions": [ready],
            "containerStatuses": statuses,
        }
        api("PATCH", f"{CORE}/pods/{self.name}/status", {"status": status}, tolerate=(404,))

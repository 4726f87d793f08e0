"""One container: its root, mounts and user, its process as PID 1, and its probes."""

import contextlib
import http.client
import os
import pathlib
import shutil
import signal
import subprocess
import time
from typing import Any

import network
from harness import WORK, require, run, spawn

from kubelet import environment, images
from kubelet.volumes import Volume

IMPLEMENTED = {"name", "image", "command", "args", "env", "ports", "volumeMounts", "securityContext"}
PROBES = {"startupProbe", "readinessProbe", "livenessProbe"}
IGNORED = {"imagePullPolicy", "resources", "terminationMessagePath", "terminationMessagePolicy"}


def port_number(container: Any, port: int | str) -> int:
    return port if isinstance(port, int) else {it["name"]: it["containerPort"] for it in container["ports"]}[port]


class Container:
    def __init__(self, spec: Any, pod: Any, volumes: dict[str, Volume], namespace: str, restarts: int) -> None:
        unknown = spec.keys() - IMPLEMENTED - PROBES - IGNORED
        require(not unknown, f"not implemented for containers: {unknown}")
        self.spec, self.address = spec, pod["status"]["podIP"]
        self.restarts = restarts
        self.name = f"{pod['metadata']['name']}.{spec['name']}"
        self.is_started, self.is_ready = "startupProbe" not in spec, "readinessProbe" not in spec
        self.due = {kind: time.monotonic() + spec[kind].get("initialDelaySeconds", 0) for kind in PROBES & spec.keys()}
        self.failures = dict.fromkeys(PROBES, 0)

        image = images.find(spec["image"])
        security = pod["spec"].get("securityContext", {}) | spec.get("securityContext", {})
        user, group = image.user.split(":")
        group = security.get("runAsGroup", group)
        self.root = WORK / "pods" / pod["metadata"]["uid"] / "roots" / f"{spec['name']}.{restarts}"
        self._mount(self.root, image, volumes, security.get("readOnlyRootFilesystem", False))
        env = environment.variables(spec, pod)
        # The restricted standard forbids privilege escalation. The change of user drops all capabilities.
        self.process = spawn(
            self.name,
            *[shutil.which("nsenter"), f"--net={namespace}", shutil.which("setpriv"), "--no-new-privs"],
            *[shutil.which("unshare"), "--pid", "--fork", f"--mount-proc={self.root}/proc", shutil.which("chroot")],
            f"--userspec=+{security.get('runAsUser', user)}:+{group}",
            f"--groups=+{security.get('fsGroup', group)}",
            self.root,
            *environment.command(spec, image.entrypoint, env),
            env=env,
            process_group=0,
        )

    def probe(self) -> None:
        """Runs the probes that are due."""
        for kind, due in self.due.items():
            if time.monotonic() < due or self.is_started == (kind == "startupProbe"):
                continue
            probe = self.spec[kind]
            has_passed = self._passes(probe)
            self.failures[kind] = 0 if has_passed else self.failures[kind] + 1
            has_failed = self.failures[kind] >= probe["failureThreshold"]
            self.due[kind] = time.monotonic() + probe["periodSeconds"]
            if kind == "readinessProbe":
                self.is_ready = has_passed or (self.is_ready and not has_failed)
            else:
                require(not has_failed, f"{self.name} failed its {kind}, and would be restarted")
                self.is_started |= has_passed

    def terminate(self) -> None:
        # unshare, the other member of the group, ignores the signal and passes on the exit code.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGTERM)

    def await_exit(self, deadline: float) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(deadline - time.monotonic())
        require(self.process.returncode is not None, f"{self.name} outlasted its grace period")

    def status(self) -> dict[str, object]:
        code = self.process.returncode
        return {
            "name": self.spec["name"],
            "image": self.spec["image"],
            "restartCount": self.restarts,
            "ready": code is None and self.is_started and self.is_ready,
            "state": {"running": {}} if code is None else {"terminated": {"exitCode": code}},
        }

    def _passes(self, probe: Any) -> bool:
        require("httpGet" in probe, f"only httpGet is implemented for probes: {probe}")
        get = probe["httpGet"]
        url = f"http://{self.address}:{port_number(self.spec, get['port'])}{get['path']}"
        headers = {it["name"]: it["value"] for it in get.get("httpHeaders", [])}
        try:
            return network.request("GET", url, headers, timeout=probe["timeoutSeconds"]).status < 400
        except (OSError, http.client.HTTPException):
            return False

    def _mount(self, root: pathlib.Path, image: images.Image, volumes: dict[str, Volume], is_read_only: bool) -> None:
        shutil.copytree(image.root, root, copy_function=os.link)
        run("mount", "--bind", root, root)
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{network.GATEWAY} {network.GATEWAY_NAME}\n")
        (root / "proc").mkdir()
        (root / "dev").mkdir()
        for device in ["dev/null", "dev/urandom"]:
            (root / device).touch()
            run("mount", "--bind", f"/{device}", root / device)
        for mount in self.spec.get("volumeMounts", []):
            require(mount.keys() <= {"name", "mountPath", "readOnly"}, f"not implemented for mounts: {mount}")
            volume, target = volumes[mount["name"]], root / mount["mountPath"].lstrip("/")
            target.mkdir(parents=True, exist_ok=True)
            is_writable = volume.kind == "emptyDir" and not mount.get("readOnly")
            run("mount", "--bind", "--options", "rw" if is_writable else "ro", volume.path, target)
        if is_read_only:
            run("mount", "--options", "remount,bind,ro", root)

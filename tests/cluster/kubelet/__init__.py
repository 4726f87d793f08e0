"""A stand-in for the kubelet and the container runtime of every node.

It runs pods as the API server holds them, and fails on a field that it does not implement. It is
stricter than Kubernetes: a container that would be restarted fails the check, unless the check asked
for that. Resource limits and seccomp profiles are not applied.
"""

import pathlib
from collections.abc import Callable
from typing import Any

from control_plane import CORE, watch
from harness import background, require

from kubelet import images
from kubelet.pod import Pod


class Kubelet:
    def __init__(self, program: pathlib.Path) -> None:
        # Every pod that was scheduled, by uid.
        self.pods: dict[str, Pod] = {}
        # Decides by its manifest whether a new pod's containers are restarted when they exit.
        self.may_crash: Callable[[Any], bool] = lambda _: False
        images.build(program)
        background(self._follow)

    def _follow(self) -> None:
        for manifest in watch(f"{CORE}/pods"):
            uid = manifest["metadata"]["uid"]
            if "nodeName" not in manifest["spec"]:
                continue
            if uid not in self.pods:
                self.pods[uid] = Pod(manifest, self.may_crash(manifest))
                background(self.pods[uid].run)
            self.pods[uid].manifest["metadata"] = manifest["metadata"]
            if "deletionTimestamp" in manifest["metadata"]:
                self.pods[uid].deleted.set()
        require(False, "the API server ended the watch of pods")

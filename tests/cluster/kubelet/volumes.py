"""A pod's volumes. Those from Secrets, ConfigMaps and its metadata follow their source, by a swap of symlinks."""

import base64
import os
import pathlib
import re
import shutil
import tempfile
from typing import Any

from control_plane import CORE, api
from harness import require

PROJECTIONS = ["secret", "configMap", "downwardAPI"]


def read(kind: str, name: str) -> dict[str, bytes]:
    """The data of a `secret` or `configMap`."""
    data = api("GET", f"{CORE}/{kind.lower()}s/{name}").get("data", {})
    return {key: base64.b64decode(text) if kind == "secret" else text.encode() for key, text in data.items()}


def _read_field(item: Any, metadata: Any) -> bytes:
    """One label or annotation is written as it is, without quotes or a newline. A missing one is empty."""
    path = item.get("fieldRef", {}).get("fieldPath", "")
    if entry := re.fullmatch(r"metadata\.(annotations|labels)\['(.+)'\]", path):
        return str(metadata.get(entry[1], {}).get(entry[2], "")).encode()
    require(path in ["metadata.name", "metadata.namespace", "metadata.uid"], f"not implemented for downwardAPI: {item}")
    return str(metadata[path.removeprefix("metadata.")]).encode()


class Volume:
    def __init__(self, spec: Any, pod: Any, directory: pathlib.Path) -> None:
        [self.kind] = spec.keys() - {"name"}
        require(self.kind in ["emptyDir", "projected", *PROJECTIONS], f"{self.kind} is not implemented")
        self.source = spec[self.kind]
        self.path = directory / spec["name"]
        self.pod = pod
        self.fs_group: int | None = pod["spec"].get("securityContext", {}).get("fsGroup")
        self.files: dict[str, tuple[bytes, int]] = {}
        self.path.mkdir(parents=True)
        self.path.chmod(0o777)
        self.refresh()

    def refresh(self) -> None:
        if self.kind == "emptyDir" or (files := self._fetch()) == self.files:
            return
        version = pathlib.Path(tempfile.mkdtemp(prefix="..", dir=self.path))
        version.chmod(0o755)
        for name, (content, mode) in files.items():
            file = version / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            file.chmod(mode if self.fs_group is None else mode | 0o440)
            os.chown(file, 0, self.fs_group or 0)
        previous = (self.path / "..data").resolve()
        (self.path / "..next").symlink_to(version.name)
        (self.path / "..next").replace(self.path / "..data")
        for entry in version.iterdir():
            if not (self.path / entry.name).is_symlink():
                (self.path / entry.name).symlink_to(f"..data/{entry.name}")
        if self.files:
            shutil.rmtree(previous)
        self.files = files

    def _fetch(self) -> dict[str, tuple[bytes, int]]:
        files = {}
        for projection in self.source.get("sources", [{self.kind: self.source}]):
            [(kind, source)] = projection.items()
            for item, content in self._project(kind, source):
                files[item["path"]] = content, item.get("mode", self.source["defaultMode"])
        return files

    def _project(self, kind: str, source: Any) -> list[tuple[Any, bytes]]:
        """Each item of a source, with its content."""
        require(kind in PROJECTIONS, f"a projection of {kind} is not implemented")
        if kind == "downwardAPI":
            return [(item, _read_field(item, self.pod["metadata"])) for item in source["items"]]
        name = source.get("secretName") or source["name"]
        data = read(kind, name)
        items = source.get("items", [{"key": key, "path": key} for key in data])
        for item in items:
            require(item["key"] in data, f"the {kind} {name} has no key {item['key']}")
        return [(item, data[item["key"]]) for item in items]

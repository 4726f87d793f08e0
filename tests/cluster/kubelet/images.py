"""Root file systems in place of images: a program, its libraries and the CA certificates."""

import json
import pathlib
import re
import shutil
import subprocess
from dataclasses import dataclass

from harness import ROOT, WORK, require


@dataclass
class Image:
    root: pathlib.Path
    entrypoint: list[str]
    user: str


_images: dict[str, Image] = {}


def build(program: pathlib.Path) -> None:
    dockerfile = dict(re.findall(r"^(ENTRYPOINT|USER) (.*)", (ROOT / "Dockerfile").read_text(), re.MULTILINE))
    _add("ordered-outbox", str(program), json.loads(dockerfile["ENTRYPOINT"]), dockerfile["USER"])
    _add("oauth2-proxy", str(shutil.which("oauth2-proxy")), ["/bin/oauth2-proxy"], "65532:65532")


def find(reference: str) -> Image:
    """Ignores the registry and the tag."""
    name = re.split("[:@]", reference.rpartition("/")[2])[0]
    require(name in _images, f"no stand-in for the image {reference}; add one in kubelet/images.py")
    return _images[name]


def _add(name: str, program: str, entrypoint: list[str], user: str) -> None:
    root = WORK / "images" / name
    # ldd fails for a static program, and omits the loader of one that needs no library.
    linked = subprocess.run(["ldd", program, "/bin/true"], capture_output=True, text=True).stdout
    libraries = re.findall(r"(/\S+) \(0x", linked)
    # The loader needs its cache for a library outside the usual folders.
    files = {path: path for path in [*libraries, "/etc/ld.so.cache", "/etc/ssl/certs/ca-certificates.crt"]}
    for path, source in {**files, entrypoint[0]: program}.items():
        target = root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)
    _images[name] = Image(root, entrypoint, user)

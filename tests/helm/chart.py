"""Renders the chart with Helm, and finds things in the result."""

import functools
import json
import subprocess
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm"
MINIMAL = (CHART / "examples/minimal.yaml",)
SHARDS = (CHART / "examples/shards.yaml",)
MONOLITH = (CHART / "examples/monolith.yaml",)
TWO_SERVICES = (CHART / "examples/two-services.yaml",)
KAFKA = (CHART / "examples/kafka.yaml",)
SYSTEM = (CHART / "examples/system.yaml",)
PRODUCTION = (*SHARDS, CHART / "examples/production.yaml")
EVERYTHING = (*PRODUCTION, Path(__file__).with_name("everything.yaml"))
QUEUE = "https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo"

type Object = dict[str, Any]


class Rejected(Exception):
    """Helm failed. The argument is its output."""


class Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
    """Rejects a repeated key, as the API server does."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> Object:
        mapping = super().construct_mapping(node, deep)
        assert len(mapping) == len(node.value), f"repeated key {node.start_mark}"
        return mapping


@functools.cache
def helm(*arguments: str | Path, stdin: str = "") -> str:
    result = subprocess.run(["helm", *arguments], input=stdin, capture_output=True, text=True, timeout=120)
    if result.returncode:
        raise Rejected(result.stdout + result.stderr)
    return result.stdout


def options(files: tuple[Path, ...]) -> list[str]:
    return ["--kube-version=1.34.0", "--namespace=shop", *(f"--values={file}" for file in files)]


def render(
    files: tuple[Path, ...], values: Object | None = None, release: str = "outbox", chart: Path = CHART
) -> Object:
    """The objects by `Kind/name`. `values` apply on top of `files`."""
    text = helm("template", release, chart, *options(files), "--values=-", stdin=json.dumps(values or {}))
    documents = [document for document in yaml.load_all(text, Loader) if document]
    objects = {f"{document['kind']}/{document['metadata']['name']}": document for document in documents}
    assert len(objects) == len(documents), "two objects have one name"
    return objects


def of_kind(objects: Object, *kinds: str) -> Object:
    return {name: found for name, found in objects.items() if found["kind"] in kinds}


def workloads(objects: Object) -> Object:
    return of_kind(objects, "Deployment", "Job")


def pod(workload: Object) -> Object:
    return workload["spec"]["template"]["spec"]


def pod_labels(workload: Object) -> Object:
    return workload["spec"]["template"]["metadata"]["labels"]


def program(workload: Object) -> Object:
    return pod(workload)["containers"][0]


def env(workload: Object) -> Object:
    variables = program(workload)["env"]
    by_name = {variable["name"]: variable.get("value", variable.get("valueFrom")) for variable in variables}
    assert len(by_name) == len(variables), "a variable is set twice"
    return by_name


def secrets(workload: Object) -> dict[str, str]:
    """`SECRET/KEY` by the path at which the program sees it."""
    volumes = {volume["name"]: volume for volume in pod(workload)["volumes"]}
    return {
        f"{mount['mountPath']}/{item['path']}": f"{source['secret']['name']}/{item['key']}"
        for mount in program(workload)["volumeMounts"]
        for source in volumes[mount["name"]].get("projected", {}).get("sources", [])
        if "secret" in source
        for item in source["secret"]["items"]
    }


def selects(selector: Object, labels: Object) -> bool:
    return selector["matchLabels"].items() <= labels.items() and all(
        labels.get(term["key"]) in term["values"] for term in selector.get("matchExpressions", [])
    )

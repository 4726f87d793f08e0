"""Types the shell blocks of docs/tutorial.md into one shell, with the test's ports, databases and queues.

A `text` block is the output of the query before it, where `...` stands for any text. Like a reader, the
test repeats the query until it prints that. `make check-tutorial` has built the programs and started the
servers, so `cargo` and `make` do nothing here.
"""

import os
import re
import shutil
import subprocess
from itertools import pairwise, takewhile
from pathlib import Path

from harness import ROOT, Shop, free_port, until
from terminal import blocks, enter, output_of


def with_own_names(shop: Shop, text: str) -> str:
    return re.sub(r"checkout(?=[-_])", shop.prefix, shop.with_own_ports(text))


def create_clone(shop: Shop) -> None:
    """Fills the test's folder with the files that the tutorial uses."""
    for folder in ("examples/checkout", "localstack", "target/debug"):
        (shop.folder / folder).mkdir(parents=True)
    for name in ("local.env", "outbox.toml", "prometheus.yaml", "expected.yaml"):
        path = Path("examples/checkout", name)
        (shop.folder / path).write_text(with_own_names(shop, (ROOT / path).read_text()))
    for name in ("orders", "payments", "fake-provider"):
        (shop.folder / "target/debug" / name).symlink_to(Path(os.environ["CHECKOUT_PROGRAMS"], name))
    (shop.folder / "dashboards").symlink_to(ROOT / "dashboards")
    servers = {name: os.environ[name] for name in ("DATABASE_URL", "AWS_ENDPOINT_URL", "AWS_REGION")}
    servers |= {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
    (shop.folder / "localstack/env").write_text("".join(f"export {name}='{it}'\n" for name, it in servers.items()))


def delete_database_and_queue(shop: Shop, service: str) -> None:
    shop.administer(f"DROP DATABASE IF EXISTS {shop.prefix}_{service} WITH (FORCE)")
    endpoint = os.environ["AWS_ENDPOINT_URL"]
    form = f"Action=DeleteQueue&Version=2012-11-05&QueueUrl={endpoint}/000000000000/{shop.prefix}-{service}.fifo"
    subprocess.call(["curl", "--silent", "--output", os.devnull, endpoint, "--data", form], env=shop.env)


def delete_roles(shop: Shop) -> None:
    for login in ("operator", "orders", "payments"):
        shop.administer(f"DROP ROLE IF EXISTS {shop.prefix}_{login}")


def warnings_of_start(shop: Shop, service: str) -> list[str]:
    """The lines above the level INFO that precede the first failure, which the tutorial causes."""
    log = (shop.folder / f"examples/checkout/{service}.log").read_text()
    assert "INFO" in log
    start = takewhile(lambda line: "event.type" not in line, log.splitlines())
    return [line for line in start if "INFO" not in line]


def expect(shop: Shop, query: str, output: str) -> None:
    pattern = re.compile(".*".join(map(re.escape, output.strip().split("..."))), re.DOTALL)
    until(f"{query} prints {output}", lambda: pattern.fullmatch(output_of(shop, query).strip()), timeout=120)


def test_the_tutorial_works_as_written(shop: Shop) -> None:
    assert shutil.which("prometheus"), "prometheus is not installed; run `make tools`"
    shop.ports |= {port: free_port() for port in ("8080", "8081", "8082", "9090")}
    shop.env["TMPDIR"] = str(shop.folder)
    create_clone(shop)
    shop.cleanup.callback(delete_roles, shop)
    for service in ("orders", "payments"):
        shop.cleanup.callback(delete_database_and_queue, shop, service)
    shop.start("shell", "bash", "-euo", "pipefail")
    enter(shop, "cargo() { :; }; make() { :; }")

    page = with_own_names(shop, (ROOT / "docs/tutorial.md").read_text())
    for (language, block), (next_language, next_block) in pairwise([*blocks(page), ("end", "")]):
        if language == "bash" and next_language == "text":
            expect(shop, block, next_block)
        elif language == "bash":
            enter(shop, block)

    assert warnings_of_start(shop, "orders") + warnings_of_start(shop, "payments") == []

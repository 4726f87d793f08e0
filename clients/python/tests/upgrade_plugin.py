"""Adds `--exclude` to an earlier release's tests. Unlike `--deselect`, it fails if it matches no test."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--exclude", action="append", default=[], help="a test's id, with or without its parameters")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for test in config.getoption("exclude"):
        matches = [item for item in items if test in (item.nodeid, item.nodeid.partition("[")[0])]
        if not matches:
            raise pytest.UsageError(f"{test} matches no test: correct or remove its line in upgrade-exclusions.txt")
        config.hook.pytest_deselected(items=matches)
        items[:] = [item for item in items if item not in matches]

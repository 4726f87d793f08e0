"""Copies the generated migration SQL into the package."""

import shutil
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class CopySql(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        is_source_distribution = (root / "PKG-INFO").exists()
        if not is_source_distribution:
            shutil.copytree(root / "../go/sql", root / "src/ordered_outbox/sql", dirs_exist_ok=True)

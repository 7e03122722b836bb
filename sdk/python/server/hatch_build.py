"""Puts the binary into the wheel as the command `fastpaca`, and tags the wheel for its platform."""

import os
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# Node and LevelDB's addon need glibc 2.28.
PLATFORMS = {"x64": "manylinux_2_28_x86_64", "arm64": "manylinux_2_28_aarch64"}


class BinaryHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        arch = os.environ.get("WHEEL_ARCH")
        if arch not in PLATFORMS:
            raise RuntimeError("Build this wheel with `npm run build:wheel`")
        binary = Path(self.root).parents[2] / "build" / f"fastpaca-linux-{arch}"
        build_data["shared_scripts"] = {str(binary): "fastpaca"}
        build_data["tag"] = f"py3-none-{PLATFORMS[arch]}"
        build_data["pure_python"] = False

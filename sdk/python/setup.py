"""Puts the README and the pages of frameworks into the package as llms.txt, for coding agents."""

import re
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py


class BuildWithReadme(build_py):
    def run(self) -> None:
        super().run()
        if not self.editable_mode:
            pages = [path.read_text("utf-8") for path in sorted(Path("../../docs/frameworks").glob("*.md"))]
            text = "\n".join([Path("README.md").read_text("utf-8"), *(page for page in pages if "python" in page)])
            # The package does not have the pages that links lead to.
            text = re.sub(r"\[([^]]+)\]\([^)]+\)", r"\1", text)
            Path(self.build_lib, "fastpaca", "llms.txt").write_text(text, "utf-8")


setup(cmdclass={"build_py": BuildWithReadme})

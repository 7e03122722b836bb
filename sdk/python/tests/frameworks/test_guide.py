"""Runs the programs of docs/frameworks as they are printed, and checks their types."""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from .model import Model

PACKAGE = Path(__file__).parents[2]
PROGRAM = re.compile(r"[Ss]ave this as `([\w.]+)`:\n\n```python\n(.*?)```\n\n```sh\n(.*?)```", re.DOTALL)
PAGES = ("pydantic-ai.md", "claude-agent-sdk.md", "google-adk.md")
PROGRAMS = PROGRAM.findall("".join((PACKAGE / "../../docs/frameworks" / page).read_text() for page in PAGES))


class GuideTest(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.assertEqual(len(PROGRAMS), 3)
        for name, code, _ in PROGRAMS:
            (self.directory / name).write_text(code)

    def test_the_programs_and_adapters_are_well_typed(self) -> None:
        mypy = [sys.executable, "-m", "mypy", *self.directory.glob("*.py")]
        result = subprocess.run(mypy, cwd=PACKAGE, capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_the_programs_print_what_the_page_says(self) -> None:
        url = Model(self).url
        env = {name: os.environ[name] for name in ("PATH", "FASTPACA_URL", "FASTPACA_API_KEY")} | {
            "PYTHONPATH": str(PACKAGE / "src"),
            "ANTHROPIC_API_KEY": "none",
            "ANTHROPIC_BASE_URL": url,
            "GOOGLE_API_KEY": "none",
            "GOOGLE_GEMINI_BASE_URL": url,
            "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
            "PYDANTIC_AI_NO_VERSION_CHECK": "1",
            # Any call for another host ends at the local model, which refuses it.
            "HTTP_PROXY": url,
            "HTTPS_PROXY": url,
            "NO_PROXY": "127.0.0.1",
        }
        commands = "".join(commands for _, _, commands in PROGRAMS)
        for arguments, output in re.findall(r"^python (.*?) +# (.*)$", commands, re.MULTILINE):
            # A new home each time, so that only the store can remember.
            with self.subTest(arguments), tempfile.TemporaryDirectory() as home:
                result = subprocess.run(
                    [sys.executable, *shlex.split(arguments)],
                    cwd=self.directory,
                    env=env | {"HOME": home, "TMPDIR": home},
                    capture_output=True,
                    text=True,
                    timeout=300,
                )
                self.assertEqual((result.returncode, result.stdout), (0, output + "\n"), result.stderr)

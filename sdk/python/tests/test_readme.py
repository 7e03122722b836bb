"""Runs the code of the README, and of the pages of two frameworks, as it is printed."""

import ast
import asyncio
import inspect
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

import run

README_FILE = Path(__file__).parents[1] / "README.md"
README = README_FILE.read_text()
PAGES = run.ROOT / "docs/frameworks"
FRAMEWORKS = "".join((PAGES / name).read_text() for name in ("openai-agents.md", "langgraph.md"))
#: Programs to save as files, each with the commands that run it.
PROGRAM = re.compile(r"Save this as `([\w.]+)`:\n\n```python\n(.*?)```\n\n```sh\n(.*?)```", re.DOTALL)


class ReadmeTest(unittest.TestCase):
    def test_the_code_runs(self) -> None:
        # What applications have already.
        names = {"answer": lambda messages: ["Tomor", "row."], "summarise": lambda messages: "A trip."}

        async def play() -> None:
            for code in re.findall(r"```python\n(.*?)```", README, re.DOTALL):
                compiled = compile(
                    code.replace("http://localhost:4000", run.server.url),
                    "README.md",
                    "exec",
                    ast.PyCF_ALLOW_TOP_LEVEL_AWAIT,
                )
                result = eval(compiled, names)
                if inspect.isawaitable(result):
                    await result

        asyncio.run(play())
        self.assertEqual(names["messages"], [{"role": "user", "content": "Where is my order?"}])
        self.assertEqual(names["texts"], ["Where is my order?", "It left our workshop."])

    def test_the_programs_print_what_the_page_says(self) -> None:
        programs = PROGRAM.findall(FRAMEWORKS)
        self.assertEqual([name for name, _, _ in programs], ["agent.py", "graph.py"])
        env = os.environ | {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "OPENAI_API_KEY": "none",
            "OPENAI_BASE_URL": self.start_model(),
            "OPENAI_AGENTS_DISABLE_TRACING": "1",
        }
        with tempfile.TemporaryDirectory() as directory:
            for name, code, commands in programs:
                Path(directory, name).write_text(code)
                for command, output in re.findall(r"^(python .*?) +# (.*)$", commands, re.MULTILINE):
                    result = subprocess.run(command, shell=True, cwd=directory, env=env, capture_output=True, text=True)
                    self.assertEqual(result.stdout, output + "\n", result.stderr)

    def start_model(self) -> str:
        """Base URL of a model that remembers names."""
        command = ["node", run.ROOT / "test/sdk/model.ts"]
        model = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.addCleanup(model.communicate)
        self.addCleanup(model.kill)
        assert model.stdout is not None
        return model.stdout.readline().strip()

    def test_the_wheel_has_it_for_coding_agents(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            # pip builds in the folder of the source.
            source = Path(directory, "sdk/python")
            shutil.copytree(PAGES, Path(directory, "docs/frameworks"))
            shutil.copytree(README_FILE.parent, source, ignore=shutil.ignore_patterns(".*", "build", "*.egg-info"))
            pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", directory, source]
            subprocess.run(pip, check=True)
            [wheel] = Path(directory).glob("fastpaca-*.whl")
            with zipfile.ZipFile(wheel) as files:
                text = files.read("fastpaca/llms.txt").decode()
        for page in [README_FILE, *PAGES.glob("*.md")]:
            for code in re.findall(r"```python\n.*?```", page.read_text(), re.DOTALL):
                self.assertIn(code, text)
        self.assertNotRegex(text, r"\]\(")

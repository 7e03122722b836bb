"""``find`` and its tool, with both kinds of client."""

import asyncio
import json
import unittest

from fastpaca import Client
from fastpaca.tools import FindTool


class FindTest(unittest.TestCase):
    def setUp(self) -> None:
        self.chat = self.enterContext(Client()).context(self.id())

    def test_it_follows_the_pages(self) -> None:
        self.chat.append([{"role": "user", "content": "Größe & C++"}] * 120)
        found = self.chat.find("GRÖSSE & c++", limit=110)
        self.assertEqual([message["seq"] for message in found], list(range(120, 10, -1)))

    def test_the_tool_answers_and_explains_mistakes(self) -> None:
        tool = FindTool(self.chat, limit=1)
        self.assertEqual(json.loads(tool.run({"q": "東京"})), {"messages": []})
        self.chat.append([{"role": "user", "content": f"東京 {n}"} for n in (1, 2)])
        self.assertIn("東京 2", tool.run('{"q": "東京", "to_seq": null}'))
        self.assertIn("東京 1", asyncio.run(tool.arun({"q": "東京", "to_seq": 1})))
        for wrong in ("{", None, {"q": 1}, {"q": ""}, {"q": "a", "to_seq": -1}):
            self.assertIn("error", json.loads(tool.run(wrong)))

    def test_the_tool_has_the_definition_of_each_provider(self) -> None:
        tool = FindTool(self.chat, name="look")
        self.assertEqual(tool.openai_responses, {"type": "function", **tool.openai["function"]})
        self.assertEqual((tool.anthropic["name"], tool.anthropic["input_schema"]["type"]), ("look", "object"))

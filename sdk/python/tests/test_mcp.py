"""The official MCP client calls both tools of /mcp."""

import json
import unittest

import httpx2
import mcp
from mcp.client.streamable_http import streamable_http_client

import run
from fastpaca import Client


class McpTest(unittest.IsolatedAsyncioTestCase):
    async def connect(self, key: str, mode: str) -> mcp.Client:
        http = await self.enterAsyncContext(httpx2.AsyncClient(headers={"authorization": f"Bearer {key}"}))
        return mcp.Client(streamable_http_client(f"{run.server.url}/mcp?prefix=mcp/", http_client=http), mode=mode)

    async def test_both_tools_answer_in_old_and_new_versions(self) -> None:
        said = "My flight to Lisbon leaves on Friday."
        self.enterContext(Client()).context("mcp/trip").append({"role": "user", "content": said})
        for mode, version in (("legacy", "2025-11-25"), ("auto", "2026-07-28")):
            async with await self.connect(run.KEY, mode) as client:
                self.assertEqual(client.protocol_version, version)
                self.assertEqual([tool.name for tool in (await client.list_tools()).tools], ["recall", "read"])
                for name, arguments in (("recall", {"q": "flights"}), ("read", {"context": "mcp/trip", "from_seq": 1})):
                    result = await client.call_tool(name, arguments)
                    self.assertEqual(json.loads(result.content[0].text)["passages"][0]["messages"][0]["text"], said)

    async def test_a_refusal_shows_its_message(self) -> None:
        with self.assertRaises(Exception) as caught:
            async with await self.connect("a-wrong-key", "auto"):
                pass
        self.assertIn("Bearer", repr(caught.exception))

"""The session store: the SDK's conformance suite, and exchange with the JavaScript client. Real
runs are in test_guide.py."""

import asyncio
import json
import random
import subprocess
import unittest
import uuid
from typing import Any
from unittest.mock import patch

from claude_agent_sdk import list_sessions_from_store, project_key_for_directory
from claude_agent_sdk.testing import run_session_store_conformance

from fastpaca import AsyncClient, AsyncContext, Client
from fastpaca.claude_agent_sdk import FastpacaSessionStore
from oracle import Call, assert_billed
from run import ROOT, until

KEY = {"project_key": "p", "session_id": "s"}
#: Copies the sessions of a project from one prefix to another.
COPY = """
import { FastpacaSessionStore } from './sdk/src/claude-agent-sdk.ts';
const [projectKey, ...prefixes] = process.argv.slice(1);
const [from, to] = prefixes.map((prefix) => new FastpacaSessionStore({ prefix }));
for (const { sessionId } of await from.listSessions(projectKey)) {
  const main = { projectKey, sessionId };
  const subs = (await from.listSubkeys(main)).map((subpath) => ({ ...main, subpath }));
  for (const key of [main, ...subs]) await to.append(key, await from.load(key));
}
"""


def said(name: str, content: Any, role: str = "user") -> dict[str, Any]:
    return {"type": role, "uuid": name, "message": {"role": role, "content": content}}


LONG = random.Random(1).randbytes(800_000).hex(" ")
ENTRIES = [
    said("..", "Grüße 🚲 \ud83d"),
    said("a/b", [{"type": "tool_use", "id": "c", "name": "read", "input": {}}], "assistant"),
    said("long", [{"type": "tool_result", "tool_use_id": "c", "content": LONG}]),
    said("empty", []),
    said("odd", [1]),
    {"type": "deep", "uuid": "deep", "value": json.loads("[" * 100 + "]" * 100)},
    {"type": "tag", "tag": None},
]


class SessionStoreTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(AsyncClient())
        self.prefix = f"{uuid.uuid4()}:"
        self.store = FastpacaSessionStore(self.client, prefix=self.prefix)
        self.context = self.client.context(f"{self.prefix}p:main:s")

    async def test_it_passes_the_conformance_suite(self) -> None:
        await run_session_store_conformance(lambda: FastpacaSessionStore(self.client, prefix=f"{uuid.uuid4()}:"))

    async def test_a_call_is_unmeasured_until_an_entry_has_its_reason_to_stop(self) -> None:
        for reason, output, unmeasured in (None, 1, 1), ("end_turn", 9, 0):
            entry = said(f"entry-{output}", "Hello", "assistant")
            usage = {"input_tokens": 9, "output_tokens": output}
            entry["message"] |= {"id": "a", "model": "claude-sonnet-4-6", "stop_reason": reason, "usage": usage}
            await self.store.append(KEY, [entry])
            total = (await self.client.costs(prefix=self.prefix))["total"]
            self.assertEqual((total["calls"], total["input_tokens"], total["unmeasured_calls"]), (1, 9, unmeasured))

    async def test_sessions_have_their_context_and_are_listed_with_their_first_question(self) -> None:
        await FastpacaSessionStore(self.client).append(KEY, [said("a", "x " * 2**18), said("b", "x " * 2**17)])
        stored = await self.client.context("claude:p:main:s").get_tail()
        self.assertEqual(["gzip" in str(message["metadata"]) for message in stored], [True, False])
        key = {"project_key": project_key_for_directory("."), "session_id": str(uuid.uuid4())}
        await self.store.append(key, [said("a", "Hi")])
        self.assertEqual([info.summary for info in await list_sessions_from_store(self.store, ".")], ["Hi"])

    async def test_entries_return_unchanged_and_are_readable_as_a_window(self) -> None:
        await self.context.update(budget=100_000)
        await self.store.append(KEY, ENTRIES)
        self.assertTrue(await self.store.load(KEY) == ENTRIES)
        window = (await self.context.window(for_="anthropic"))["messages"]
        kinds = [block["type"] for message in window for block in message["content"]]
        self.assertEqual(kinds, ["text", "tool_use", "tool_result"])
        self.assertIn(LONG[:100], str(window))

    async def test_both_clients_read_each_other(self) -> None:
        main = {"project_key": "ü/" * 200, "session_id": "a:b"}
        keys = [main, {**main, "subpath": "subagents/a"}]
        for key in keys:
            await self.store.append(key, ENTRIES)
        node = ["node", "--input-type=module", "--eval", COPY]
        subprocess.run([*node, main["project_key"], self.prefix, "copy:"], cwd=ROOT, check=True)
        copy = FastpacaSessionStore(self.client, prefix="copy:")
        self.assertEqual((await copy.list_sessions(main["project_key"]))[0]["session_id"], "a:b")
        self.assertEqual(await copy.list_subkeys(main), ["subagents/a"])
        for key in keys:
            self.assertTrue(await copy.load(key) == ENTRIES)
            await copy.append(key, ENTRIES[:-1])
            self.assertTrue(await copy.load(key) == ENTRIES)

    async def test_a_call_is_billed_at_its_own_time_unless_reports_are_off(self) -> None:
        time = "2026-01-05T09:30:00.000Z"
        entry = {"type": "assistant", "timestamp": time, "message": {"content": [], "usage": {"input_tokens": 5}}}
        for reports in (False, True):
            await FastpacaSessionStore(self.client, prefix=self.prefix, report_usage=reports).append(KEY, [entry])
            self.assertEqual([call["at"] for call in (await self.context.costs())["calls"]], [time] * reports)

    async def test_calls_are_billed_once_if_their_append_was_applied_but_failed(self) -> None:
        append = AsyncContext.append

        async def lose_answer(*arguments: Any, **options: Any) -> None:
            await append(*arguments, **options)
            raise TimeoutError

        message = {"content": [], "usage": {"input_tokens": 5}}
        entries = [{"type": "assistant", "uuid": name, "message": message} for name in "abcd"]
        await self.store.append(KEY, entries[:1])
        for _ in range(2):
            with patch.object(AsyncContext, "append", lose_answer), self.assertRaises(TimeoutError):
                await self.store.append(KEY, entries[:3])
        for _ in range(2):
            await self.store.append(KEY, entries)
            await assert_billed(0, [Call(None, 5, 0)] * 4, self.client, self.context.id)

    async def test_a_call_has_its_providers_price_and_is_not_billed_again_after_an_earlier_client(self) -> None:
        message = {"model": "claude-haiku-4-5-20251001", "usage": {"input_tokens": 100_000}}
        names = ["msg_old", "msg_bdrk_1", "msg_vrtx_1"]
        entries = [{"type": "assistant", "uuid": name, "message": {**message, "id": name}} for name in names]
        await FastpacaSessionStore(self.client, prefix=self.prefix, report_usage=False).append(KEY, entries[:1])
        await self.context.usage(version=0, model="claude-haiku-4-5", input_tokens=100_000)
        await self.store.append(KEY, entries)
        total = (await self.client.costs(prefix=self.prefix))["total"]
        # Bedrock charges a tenth more.
        self.assertEqual((total["calls"], round(total["usd"], 3)), (3, 0.31))

    async def test_a_long_batch_can_be_repeated(self) -> None:
        entries = [said(str(number), "Hi") for number in range(1100)]
        await self.store.append(KEY, [entries[0], *entries])
        await self.store.append(KEY, entries)
        self.assertTrue(await self.store.load(KEY) == entries)

    async def test_concurrent_writers_lose_nothing_and_keep_their_order(self) -> None:
        stores = [self.store, FastpacaSessionStore(self.client, prefix=self.prefix)]
        entries = [{"type": "x", "n": n} for n in range(1240)]
        calls = [entries[:1200:2], entries[1:1200:2], *([entry] for entry in entries[1200:])]
        await asyncio.gather(*(stores[n % 2].append(KEY, call) for n, call in enumerate(calls)))
        loaded = await self.store.load(KEY)
        for writer in (0, 1):
            self.assertTrue([entry for entry in loaded if entry["n"] % 2 == writer] == entries[writer::2])

    async def test_delete_erases_and_leaves_the_key_to_another_owner(self) -> None:
        owners = iter(["ada", "bo"])
        store = FastpacaSessionStore(
            self.client, prefix=self.prefix, settings=lambda key: {"metadata": {"user_id": next(owners)}}
        )
        await store.append(KEY, [said("a", "secret")])
        await store.delete(KEY)
        self.assertNotIn("user_id", (await self.context.info())["metadata"])
        await store.append(KEY, [said("a", "Hi")])
        self.assertEqual(await store.load(KEY), [said("a", "Hi")])
        self.assertEqual((await self.context.info())["metadata"]["user_id"], "bo")
        log = self.enterContext(Client()).context(self.context.id)
        until("the erasure", lambda: "secret" not in str(list(log.messages(include="all"))))

    async def test_bad_input_is_refused_before_anything_is_saved(self) -> None:
        with self.assertRaisesRegex(ValueError, "subpath"):
            await self.store.append({**KEY, "subpath": ""}, [said("a", "Hi")])
        with self.assertRaises(ValueError):
            await self.store.append(KEY, [{"type": "x"}] * 600 + [{"type": "x", "n": float("nan")}])
        self.assertIsNone(await self.store.load(KEY))

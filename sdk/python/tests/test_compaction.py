"""``compact_with``, and sessions with settings and concurrent writers."""

import base64
import unittest

import httpx
from agents.memory import OpenAIResponsesCompactionSession
from openai import AsyncOpenAI

from fastpaca import AsyncClient, Client, FastpacaError
from fastpaca.openai_agents import FastpacaSession
from proxy import Proxy
from test_client import new_id, text

MARK = "Summary of the conversation so far: (background, not a request)\n"
TURNS = [{"role": role, "content": f"{i} " + "word " * 500} for i in range(10) for role in ("user", "assistant")]
LATE = {"role": "user", "content": "late"}


class CompactWithTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.chat = Client().context(new_id(), budget=4000, policy={"strategy": "manual"})
        self.chat.append([{"role": "system", "content": "Help."}, *TURNS])

    async def test_it_keeps_the_system_prompt_the_last_turn_and_late_messages(self) -> None:
        async def summarise(messages):
            self.assertFalse(self.chat.compact_with(self.fail))
            self.chat.append(LATE)
            return str(len(messages))

        self.assertTrue(await AsyncClient().context(self.chat.id).compact_with(summarise, piece_tokens=20_000))
        expected = ["Help.", f"{MARK}18", *[TURNS[-1]["content"]] * 2, "late"]
        self.assertEqual([text(m) for m in self.chat.window()["messages"]], expected)
        self.assertFalse(self.chat.compact_with(self.fail))

    def test_it_takes_no_tool_result_in_a_user_message_for_the_question(self) -> None:
        self.chat.append(LATE)
        for name in ("t1", "t2", "t3"):
            call = {"type": "tool_use", "id": name, "name": "find", "input": {}}
            result = {"type": "tool_result", "tool_use_id": name, "content": "word " * 500}
            self.chat.append([{"role": "assistant", "parts": [call]}, {"role": "user", "parts": [result]}])
        self.assertTrue(self.chat.compact_with(lambda messages: str(len(messages)), piece_tokens=20_000))
        kept = self.chat.window(full=True)["messages"]
        self.assertEqual([text(m) for m in kept[:3]], ["Help.", f"{MARK}20", "late"])

    def test_a_failed_or_outdated_summary_changes_nothing(self) -> None:
        with self.assertRaisesRegex(ValueError, "returned None"):
            self.chat.compact_with(lambda _: None)
        self.assertFalse(self.chat.compact_with(lambda _: str(self.chat.remove(2))))
        self.assertEqual(self.chat.info()["message_count"], 20)
        self.assertTrue(self.chat.compact_with(lambda _: "short"))

    def test_it_passes_notes_or_files_as_asked_and_warns_if_nobody_chose_the_files(self) -> None:
        def parts(large, small, url):
            return [
                {"type": "text", "text": "ACGT" * 300},
                {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": large}},
                {"type": "binary", "data": small},
                {"type": "image_url", "image_url": {"url": url}},
            ]

        def summarised(**options):
            chat = Client().context(new_id(), budget=4000, policy={"strategy": "manual"})
            chat.append([{"role": "user", "parts": files}, *TURNS])
            seen = []
            chat.compact_with(lambda messages: seen.extend(messages) or "short", **options)
            return [part for message in seen if message.get("seq") == 1 for part in message["parts"]]

        large = base64.b64encode(bytes(range(256)) * 1000).decode()
        small = base64.urlsafe_b64encode(bytes(range(256)) * 80).decode()
        files = parts(large, small, f"data:image/png;base64,{large}")
        with self.assertNoLogs("fastpaca"):
            self.assertEqual(summarised(shorten=True), parts(*["[file not shown]"] * 3))
            self.assertEqual(summarised(shorten=False), files)
            self.assertTrue(self.chat.compact_with(lambda _: "short"))
        with self.assertLogs("fastpaca", "WARNING"):
            self.assertEqual(summarised(), files)

    def test_each_message_reaches_the_function_once_in_pieces_that_fit_the_budget(self) -> None:
        pieces = []
        self.assertTrue(self.chat.compact_with(lambda messages: pieces.append(messages) or "short"))
        self.assertEqual([m["seq"] for piece in pieces for m in piece if "seq" in m], list(range(2, 20)))
        self.assertLessEqual(max(sum(m["token_count"] for m in piece) for piece in pieces), 4000)

    def test_only_parameters_without_a_default_get_the_settings(self) -> None:
        self.chat.update(policy={"strategy": "summary", "config": {"instructions": "Brief.", "summary_tokens": 50}})
        for summarise, expected in (
            (lambda _, instructions, *, summary_tokens: f"{instructions} {summary_tokens}", "Brief. 50"),
            (lambda _, prompt: str("</new_messages>" in prompt), "True"),
            (lambda _, instructions="Mine.", **others: f"{instructions} {others}", "Mine. {}"),
        ):
            self.chat.append(TURNS)
            self.assertTrue(self.chat.compact_with(summarise))
            self.assertEqual(text(self.chat.window()["messages"][1]), f"{MARK}{expected}")

    def test_a_client_warns_once_under_a_policy_that_takes_no_summary(self) -> None:
        self.chat.update(policy={"strategy": "last_n"})
        client = Client()
        with self.assertLogs("fastpaca", "WARNING") as logs:
            self.assertEqual([client.context(self.chat.id).compact_with(self.fail) for _ in range(2)], [False] * 2)
        self.assertEqual(["policy last_n" in line for line in logs.output], [True])

    def test_it_reports_a_compaction_whose_answer_was_lost(self) -> None:
        proxy = Proxy(is_lossy=True)
        self.addCleanup(proxy.close)
        self.assertTrue(Client(proxy.url).context(self.chat.id).compact_with(lambda _: "short"))


class SessionSettingsTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.client = Client()
        self.chat = self.client.context(new_id())
        self.session = FastpacaSession(self.chat.id, self.client)
        await self.session.add_items(TURNS)

    async def test_budget_and_metadata_apply(self) -> None:
        settings = {"budget": 2000, "metadata": {"user": new_id()}}
        for session in (
            FastpacaSession(context=self.client.context(new_id(), **settings)),
            FastpacaSession(new_id(), settings=settings),
        ):
            await session.add_items(TURNS)
            self.assertEqual(len(await session.get_items()), 2)
            self.assertEqual(len(await FastpacaSession(session.session_id).get_items()), 2)
            self.assertEqual(await FastpacaSession(session.session_id, history="all").get_items(), TURNS)
        self.assertEqual(len(list(self.client.contexts(metadata=settings["metadata"]))), 2)

    async def test_without_a_chosen_budget_it_returns_everything_until_a_compaction(self) -> None:
        await self.session.pop_item()
        self.assertEqual(await self.session.get_items(), TURNS[:-1])
        self.chat.compact([LATE])
        self.assertEqual(len(await self.session.get_items()), 1)

    async def test_a_chosen_budget_that_equals_the_default_applies(self) -> None:
        self.chat.update(budget=8000)
        await self.session.add_items([LATE])
        self.assertLess(len(await self.session.get_items()), len(TURNS))

    async def test_it_returns_the_summary_of_the_policy_summary(self) -> None:
        self.chat.update(budget=4000, policy={"strategy": "summary"})
        self.assertTrue(self.chat.compact_with(lambda _: "They counted."))
        await self.session.add_items([LATE])
        items = await self.session.get_items()
        self.assertRegex(str(items), "They counted.*late")
        self.assertEqual(await FastpacaSession(self.chat.id, history="all").get_items(), [*TURNS, LATE])

    async def test_session_settings_may_be_a_dictionary(self) -> None:
        self.assertEqual(await FastpacaSession(self.chat.id, None, {"limit": 3}).get_items(), TURNS[-3:])
        with self.assertRaisesRegex(TypeError, "limt"):
            FastpacaSession(self.chat.id, None, {"limt": 3})

    async def compact(self, meanwhile):
        async def answer(_):
            await meanwhile
            return httpx.Response(200, json={"output": [{"type": "compaction", "encrypted_content": "short"}]})

        openai = AsyncOpenAI(api_key="k", http_client=httpx.AsyncClient(transport=httpx.MockTransport(answer)))
        wrapper = OpenAIResponsesCompactionSession("c", self.session, client=openai, compaction_mode="input")
        await wrapper.run_compaction({"force": True})

    async def test_a_compaction_by_openai_keeps_what_another_writer_appended(self) -> None:
        await self.compact(FastpacaSession(self.chat.id).add_items([LATE]))
        self.assertEqual((await self.session.get_items())[1:], [LATE])

    async def test_a_compaction_by_openai_does_not_restore_a_cleared_session(self) -> None:
        with self.assertRaisesRegex(FastpacaError, "changed during"):
            await self.compact(FastpacaSession(self.chat.id).clear_session())
        self.assertEqual(await self.session.get_items(), [])

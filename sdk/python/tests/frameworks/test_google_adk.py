"""The session service: compared with ADK's own, and in runs against the local model."""

import asyncio
import datetime
import os
import random
import unittest
import uuid
from typing import Any
from unittest.mock import patch

from google.adk import Agent, Runner
from google.adk.agents.context_cache_config import ContextCacheConfig
from google.adk.apps import App
from google.adk.errors import StaleSessionError
from google.adk.errors.already_exists_error import AlreadyExistsError
from google.adk.errors.session_not_found_error import SessionNotFoundError
from google.adk.events import Event, EventActions
from google.adk.models import Gemini
from google.adk.models.anthropic_llm import AnthropicLlm
from google.adk.sessions import BaseSessionService, Session
from google.adk.sessions.base_session_service import GetSessionConfig
from google.adk.sessions.sqlite_session_service import SqliteSessionService
from google.adk.tools import AgentTool, FunctionTool, LongRunningFunctionTool, ToolContext
from google.genai.types import Content, FunctionResponse, FunctionResponsePart, Part

from fastpaca import AsyncClient, AsyncContext, Client
from fastpaca.google_adk import FastpacaSessionService, FastpacaUsage
from oracle import Call, assert_billed
from run import until

from .model import Model

USER = {"app_name": "shop", "user_id": "ada"}
KEY = {**USER, "session_id": "s"}
PARTS = [
    Part(),
    Part(text=""),
    Part(text="Hm", thought=True, thought_signature=b"\xfb\xff"),
    Part.from_bytes(data=b"\xfb\xff\xfe", mime_type="image/png"),
    Part.from_uri(file_uri="gs://files/a.pdf", mime_type="application/pdf"),
    Part.from_function_call(name="f", args={"snake_case": None}),
    Part.from_function_response(name="f", response={"n": 2**60 + 1}),
    Part.from_executable_code(code="1", language="PYTHON"),
]
VALUES = [None, 1.5, 2**60 + 1, "ü", {"a": None}, {"b": [1]}, datetime.date(2026, 1, 5)]


def change(delta: dict[str, Any], **fields: Any) -> Event:
    return Event(author="user", actions=EventActions(state_delta=delta), **fields)


def weather(tool_context: ToolContext) -> str:
    """Tells the weather."""
    tool_context.state["calls"] = tool_context.state.get("calls", 0) + 1
    return "rain"


async def random_call(service: BaseSessionService, seed: int) -> object:
    dice = random.Random(seed)
    user = {"app_name": dice.choice(["a", "a/b"]), "user_id": dice.choice(["b", "", "ü" * 300])}
    key = {**user, "session_id": dice.choice(["b/..", " s ", "s"])}
    delta = {dice.choice(["", "app:", "user:", "temp:"]) + name: dice.choice(VALUES) for name in "xy"}
    match dice.choice(["create", "create", "delete", "list", "user", *["get", "append"] * 4]):
        case "create":
            try:
                return (await service.create_session(**key, state=delta)).state
            except AlreadyExistsError:
                return "exists"
        case "delete":
            return await service.delete_session(**key)
        case "list":
            found = await service.list_sessions(**dice.choice([user, {"app_name": "a"}]))
            return [(session.user_id, session.id, session.state) for session in found.sessions]
        case "user":
            return await service.get_user_state(**user)
        case "get":
            count, after = dice.choice([None, 0, 2]), dice.choice([None, 4e9 + seed - 50])
            config = dice.choice([None, GetSessionConfig(num_recent_events=count, after_timestamp=after)])
            session = await service.get_session(**key, config=config)
        case _:
            content = dice.choice([None, *[Content(role="user", parts=dice.sample(PARTS, n)) for n in (0, 2, 3)]])
            event = change(delta, id=str(seed), timestamp=4e9 + seed, content=content, partial=seed % 9 == 0)
            if session := await service.get_session(**key):
                await service.append_event(session, event)
    return session and session.model_dump(exclude={"last_update_time"})


class SessionServiceTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.enterContext(patch.dict(os.environ, GOOGLE_API_KEY="none"))
        self.model = Model(self)
        self.client = await self.enterAsyncContext(AsyncClient())
        self.prefix = f"{uuid.uuid4()}/"
        self.context = self.client.context(f"{self.prefix}shop/ada/s")
        self.use()

    def use(self, **options: Any) -> None:
        self.service = FastpacaSessionService(self.client, prefix=self.prefix, **options)
        model = Gemini(model="gemini-flash-latest", base_url=self.model.url)
        agent = Agent(name="clerk", model=model, tools=[weather])
        self.runner = Runner(app_name="shop", agent=agent, session_service=self.service, auto_create_session=True)

    async def ask(self, text: str) -> Event:
        question = Content(role="user", parts=[Part(text=text)])
        events = self.runner.run_async(user_id="ada", session_id="s", new_message=question)
        return [event async for event in events][-1]

    async def test_random_calls_give_the_results_of_the_sqlite_service(self) -> None:
        self.use(settings={"budget": 1_000_000})
        reference = SqliteSessionService(":memory:")
        self.addAsyncCleanup(reference.close)
        for seed in range(300):
            self.assertEqual(await random_call(self.service, seed), await random_call(reference, seed), seed)

    async def test_a_run_is_remembered_and_readable_as_a_window(self) -> None:
        for text in ("My name is Ada", "Weather?", "What is my name?"):
            self.use()
            answer = await self.ask(text)
        self.assertEqual(answer.content.parts[0].text, "Your name is Ada.")
        self.assertIn("thoughtSignature", self.model.last)
        window = (await self.context.window(for_="openai"))["messages"]
        self.assertEqual(window[0], {"role": "user", "content": "My name is Ada"})
        self.assertEqual(window[3]["tool_calls"][0]["function"]["name"], "weather")
        self.assertEqual(window[4]["content"], '{"result":"rain"}')

    async def test_the_model_gets_the_window_while_state_and_rewinds_cover_the_log(self) -> None:
        self.use(settings=lambda key: {"budget": 200, "metadata": {"owner": key.user_id}})
        await self.ask("My name is Ada. Weather?")
        for number in range(8):
            await self.ask("word " * (20 + number))
        last = await self.ask("Weather?")
        self.assertNotIn("My name is Ada", self.model.last)
        self.assertEqual((await self.service.get_session(**KEY)).state, {"calls": 2})
        await self.runner.rewind_async(user_id="ada", session_id="s", rewind_before_invocation_id=last.invocation_id)
        self.assertEqual((await self.service.get_session(**KEY)).state, {"calls": 1})
        self.assertEqual((await self.context.info())["metadata"], {**KEY, "owner": "ada"})
        self.assertIn("My name is Ada", str(await self.service.get_session(**KEY, config=GetSessionConfig())))
        self.use(history="all")
        await self.ask("Hi")
        self.assertIn("My name is Ada", self.model.last)

    async def test_a_tool_loop_stays_within_the_budget(self) -> None:
        def answer(_request: Any) -> Any:
            step = len(self.model.requests)
            call = {"functionCall": {"name": "weather", "args": {"note": f"step {step} " + "word " * 50}}}
            parts = [call if step <= 20 else {"text": "Done."}]
            return {"candidates": [{"content": {"role": "model", "parts": parts}, "finishReason": "STOP"}]}

        self.use(settings={"budget": 500})
        self.model.answer = answer
        self.assertEqual((await self.ask("Watch the weather.")).content.parts[0].text, "Done.")
        for step, request in enumerate(self.model.requests[1:], 1):
            contents = str(request["contents"])
            self.assertLess(contents.count("word"), 500, step)
            self.assertIn("Watch the weather.", contents)
            self.assertIn(f"step {step} ", contents)
            self.assertEqual(contents.count("functionCall"), contents.count("functionResponse"))
        self.assertEqual((await self.service.get_session(**KEY)).state, {"calls": 20})

    async def send(self, part: Part) -> list[Event]:
        message = Content(role="user", parts=[part])
        return [event async for event in self.runner.run_async(user_id="ada", session_id="s", new_message=message)]

    async def test_a_pending_call_stays_and_takes_its_late_answer(self) -> None:
        self.use(settings={"budget": 1000})
        confirmed = FunctionTool(weather, require_confirmation=True)
        # The long questions exceed the quarter of the budget that pending invocations may add.
        for tool in (confirmed, LongRunningFunctionTool(weather)):
            for question in ("My name is Ada. Weather?", "My name is Ada. Weather?" + " word" * 300):
                with self.subTest(type(tool).__name__, chars=len(question)):
                    await self.service.delete_session(**KEY)
                    self.runner.agent.tools = [tool]
                    call = [
                        call for event in await self.send(Part(text=question)) for call in event.get_function_calls()
                    ][-1]
                    for text in ("forgotten " * 400, "other " * 400, "other " * 400):
                        await self.ask(text)
                    self.assertNotIn("forgotten", self.model.last)
                    self.assertEqual("My name is Ada" in self.model.last, len(question) < 100)
                    response = {"confirmed": True} if tool is confirmed else {"result": "hail"}
                    await self.send(
                        Part(function_response=FunctionResponse(id=call.id, name=call.name, response=response))
                    )
                    self.assertRegex(self.model.last, "My name is Ada.*" + ("rain" if tool is confirmed else "hail"))
                    self.assertEqual((await self.service.get_session(**KEY)).state, {"calls": 1})

    async def test_copied_events_are_no_model_calls(self) -> None:
        session = await self.service.create_session(**KEY)
        for tokens, fields in ((5, {"timestamp": 1e9}), (7, {})):
            await self.service.append_event(
                session, change({}, usage_metadata={"prompt_token_count": tokens}, **fields)
            )
        await assert_billed(0, [Call(None, 7, 0)], self.client, self.context.id)

    async def test_reports_can_be_turned_off(self) -> None:
        model = Gemini(model="gemini-flash-latest", base_url=self.model.url)
        answer = self.model.answer
        self.model.answer = lambda request: answer(request) | {"usageMetadata": {"promptTokenCount": 5}}
        expert = Agent(name="expert", model=model)

        async def weather(tool_context: ToolContext) -> str:
            return await AgentTool(expert).run_async(args={"request": "Hi"}, tool_context=tool_context)

        app = App(name="shop", root_agent=Agent(name="clerk", model=model, tools=[weather]), plugins=[FastpacaUsage()])
        for reports in (False, True):
            service = FastpacaSessionService(self.client, prefix=self.prefix, report_usage=reports)
            self.runner = Runner(app=app, session_service=service, auto_create_session=True)
            await self.ask("Weather?")
            await assert_billed(0, [Call(model.model, 5, 0)] * 3 * reports, self.client, self.context.id)

    def use_claude(self, own: ContextCacheConfig | None = None, **options: Any) -> None:
        self.enterContext(patch.dict(os.environ, ANTHROPIC_API_KEY="none", ANTHROPIC_BASE_URL=self.model.url))
        agent = Agent(name="clerk", model=AnthropicLlm(model="claude-sonnet-4-6"), tools=[weather])
        app = App(name="shop", root_agent=agent, plugins=[FastpacaUsage()], context_cache_config=own)
        self.service = FastpacaSessionService(self.client, prefix=self.prefix, **options)
        self.runner = Runner(app=app, session_service=self.service, auto_create_session=True)

    def end_marks(self) -> list[Any]:
        return [request["messages"][-1]["content"][-1].get("cache_control") for request in self.model.requests]

    async def test_claude_gets_a_cache_mark_at_the_end_once_calls_follow_closely(self) -> None:
        self.use_claude()
        for text in ("Hi", "Weather?"):
            await self.ask(text)
        self.assertEqual(self.end_marks(), [None, {"type": "ephemeral"}, {"type": "ephemeral"}])
        self.assertNotIn("cache_control", str([message async for message in self.context.messages()]))

    async def test_no_cache_mark_after_a_pause_with_none_without_history_or_beside_the_apps_own(self) -> None:
        self.use_claude()
        await self.ask("Hi")
        await self.context.append({"role": "assistant", "content": "Hi", "inserted_at": "2026-01-01T00:00:00Z"})
        await self.ask("After a pause")
        self.runner.agent.include_contents = "none"
        await self.ask("Without history")
        self.use_claude(cache="none")
        await self.ask("Turned off")
        self.use_claude(ContextCacheConfig(ttl_seconds=3600))
        await self.ask("With a setting")
        self.assertEqual(self.end_marks(), [None] * 4 + [{"type": "ephemeral", "ttl": "1h"}])

    async def test_recalled_passages_get_a_cache_mark_only_in_a_tool_loop(self) -> None:
        self.use_claude(settings={"budget": 400, "policy": {"strategy": "last_n", "config": {"recall_tokens": 100}}})
        for text in ("My bicycle is green", "word " * 400, "Next", "Weather? Which bicycle?"):
            await self.ask(text)
        self.assertIn("green", self.model.last)
        self.assertEqual(self.end_marks()[-2:], [None, {"type": "ephemeral"}])

    async def test_another_model_costs_no_read_for_a_cache_mark(self) -> None:
        self.use_claude(history="all")
        self.runner.agent.model = Gemini(model="gemini-flash-latest", base_url=self.model.url)
        with patch.object(AsyncContext, "window", side_effect=AssertionError("a window was read")):
            for text in ("Hi", "Hi"):
                await self.ask(text)
        self.assertEqual(len(self.model.requests), 2)

    async def test_only_the_model_gets_shrunk_results(self) -> None:
        def weather() -> str:
            return "rain " * 900

        policy = {"strategy": "skip_parts", "config": {"mask": True, "max_result_tokens": 200}}
        self.use(settings={"budget": 1500, "policy": policy})
        self.runner.agent.tools = [weather]
        for text in ["Weather?"] * 6 + ["Hi"]:
            await self.ask(text)
        self.assertRegex(self.model.last, "no longer shown.*characters not shown")
        events = (await self.service.get_session(**KEY, config=GetSessionConfig())).events
        results = [result.response for event in events for result in event.get_function_responses()]
        self.assertEqual(results, [{"result": weather()}] * 6)

    async def test_a_summary_reaches_the_model_and_makes_no_session_stale(self) -> None:
        await self.ask("My name is Ada")
        session = await self.service.get_session(**KEY)
        await self.context.compact([{"role": "user", "content": "My name is Bo"}])
        await self.service.append_event(session, change({"a": 1}))
        self.assertEqual((await self.ask("What is my name?")).content.parts[0].text, "Your name is Bo.")

    async def test_a_late_summary_of_the_policy_reaches_the_model_and_not_the_log(self) -> None:
        await self.ask("word " * 300)
        await self.context.update(budget=300, policy={"strategy": "summary"})
        await self.ask("Hi")
        session = await self.service.get_session(**KEY)
        self.assertTrue(await self.context.compact_with(lambda _: "My name is Bo"))
        await self.service.append_event(session, change({"a": 1}))
        self.assertEqual((await self.ask("What is my name?")).content.parts[0].text, "Your name is Bo.")
        self.assertNotIn("Summary of", str(await self.service.get_session(**KEY, config=GetSessionConfig())))

    async def test_one_of_concurrent_creators_succeeds(self) -> None:
        calls = (self.service.create_session(**KEY, state={f"user:{n}": n}) for n in range(8))
        results = await asyncio.gather(*calls, return_exceptions=True)
        self.assertCountEqual(map(type, results), [Session] + [AlreadyExistsError] * 7)
        self.assertEqual(len(await self.service.get_user_state(**USER)), 1)

    async def test_concurrent_writers_of_a_session_lose_no_update(self) -> None:
        async def count() -> None:
            session = await self.service.get_session(**KEY)
            try:
                await self.service.append_event(session, change({"n": session.state["n"] + 1}))
            except StaleSessionError:
                await count()

        first = await self.service.create_session(**KEY, state={"n": 0})
        await asyncio.gather(*(count() for _ in range(8)))
        with self.assertRaises(StaleSessionError):
            await self.service.append_event(Session(**first.model_dump()), change({"user:n": 0}))
        session = await self.service.get_session(**KEY)
        await asyncio.gather(*(self.service.append_event(session, change({name: 1})) for name in "ab"))
        self.assertEqual((await self.service.get_session(**KEY)).state, {"n": 8, "a": 1, "b": 1})

    async def test_concurrent_sessions_keep_each_others_shared_keys(self) -> None:
        states = [{f"user:{n}": n, f"app:{n}": n} for n in range(10)]
        await asyncio.gather(*(self.service.create_session(**USER, state=state) for state in states))
        self.assertEqual(len((await self.service.create_session(**KEY)).state), 20)

    async def test_delete_erases_and_leaves_the_id_usable(self) -> None:
        await FastpacaSessionService(self.client).create_session(**KEY, state={"user:a": 1, "app:a": 1})
        owned = [info["id"] async for info in self.client.contexts(prefix="adk/shop", metadata={"user_id": "ada"})]
        self.assertEqual(owned, ["adk/shop/ada", "adk/shop/ada/s"])
        old = await self.service.create_session(**KEY, state={"a": "secret"})
        await self.service.delete_session(**KEY)
        with self.assertRaises(SessionNotFoundError):
            await self.service.append_event(old, change({}))
        self.assertEqual((await self.service.create_session(**KEY)).state, {})
        with self.assertRaises(StaleSessionError):
            await self.service.append_event(old, change({}))
        log = self.enterContext(Client()).context(self.context.id)
        until("the erasure", lambda: "secret" not in str(list(log.messages(include="all"))))

    async def test_a_session_can_be_read_wherever_a_value_was_too_large(self) -> None:
        data, text = bytes(49 * 2**20), "word    " * 2**23
        file = FunctionResponsePart.from_bytes(data=data, mime_type="application/pdf")
        parts = [
            Part.from_bytes(data=data, mime_type="image/png"),
            Part.from_function_call(name="f", args={"text": text}),
            Part(function_response=FunctionResponse(name="f", response={"ok": True}, parts=[file])),
        ]
        events = [Event(author="shop", content=Content(role="user", parts=[part])) for part in parts]
        session = await self.service.create_session(**KEY)
        with self.assertLogs("fastpaca", "ERROR"):
            for event in [*events, change({"user:report": text})]:
                await self.service.append_event(session, event)
        saved = await self.service.get_session(**KEY, config=GetSessionConfig())
        assert saved is not None
        self.assertEqual(["[Not saved: " in str(event.model_dump()) for event in saved.events], [True] * 4)
        self.assertIn("[Not saved: ", saved.state["user:report"])

    async def test_a_plain_note_in_place_of_a_file_can_be_read(self) -> None:
        await self.service.create_session(**KEY)
        result = {"name": "f", "parts": [{"inlineData": {"mimeType": "image/png", "data": "[Not saved]"}}]}
        metadata = {"fastpaca": {"google-adk": {"author": "shop", "timestamp": 1}}}
        await self.context.append({"role": "tool", "parts": [{"functionResponse": result}], "metadata": metadata})
        saved = await self.service.get_session(**KEY, config=GetSessionConfig())
        assert saved is not None
        self.assertIn("b'[Not saved]'", str(saved.events[0].model_dump()))

    async def test_a_large_file_and_large_state_are_stored(self) -> None:
        session = await self.service.create_session(**KEY)
        state = {"user:a": 1, "b": "b " * 600_000}
        await self.service.append_event(session, change(state))
        photo = Part.from_bytes(data=random.Random(1).randbytes(2_000_000), mime_type="image/png")
        await self.service.append_event(session, change({}, content=Content(role="user", parts=[photo])))
        stored = await self.service.get_session(**KEY)
        self.assertTrue(stored.state == session.state == state)
        self.assertTrue(stored.events[1].content.parts == [photo])
        window = await self.context.window(for_="anthropic")
        self.assertEqual(window["messages"][0]["content"][0]["type"], "image")

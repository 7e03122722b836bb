"""Runs of Pydantic AI with its Anthropic client against the local model."""

import asyncio
import copy
import json
import os
import random
import threading
import unittest
from typing import Any
from unittest.mock import patch

from pydantic_ai import Agent, BinaryContent, DeferredToolRequests, ModelHTTPError, RunContext, Tool, UserError
from pydantic_ai.capabilities import Hooks, ProcessHistory
from pydantic_ai.exceptions import FallbackExceptionGroup, ModelRetry, RetryModelRequest, SkipModelRequest
from pydantic_ai.messages import (
    CachePoint,
    FilePart,
    InstructionPart,
    ModelRequest,
    ModelResponse,
    SpeechPart,
    TextPart,
    ThinkingPart,
    ToolCallPart,
    ToolReturnPart,
    UserPromptPart,
)
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.ui.vercel_ai import VercelAIAdapter

from fastpaca import AsyncClient, AsyncContext, Client
from fastpaca.pydantic_ai import FastpacaHistory, FastpacaUsage
from oracle import Call, assert_billed
from run import until

from .model import Model

TURN = ["user-prompt", "thinking", "text"]
TOOL_TURN = ["user-prompt", "thinking", "tool-call", "tool-return", "thinking", "text"]


async def rain() -> str:
    return "rain"


class HistoryTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.enterContext(patch.dict(os.environ, PYDANTIC_AI_NO_VERSION_CHECK="1"))
        self.model = Model(self, thinks=True)
        self.client = await self.enterAsyncContext(AsyncClient())
        self.context = self.client.context(self.id())
        self.history = FastpacaHistory(self.context)

    def agent(self, tool: Any = rain, *, approval: bool = False, **options: Any) -> Agent[None, Any]:
        provider = AnthropicProvider(base_url=self.model.url, api_key="none")
        return Agent(
            AnthropicModel("claude-sonnet-4-6", provider=provider),
            tools=[Tool(tool, name="weather", requires_approval=approval)],
            output_type=[str, DeferredToolRequests],
            **options,
        )

    async def ask(self, agent: Agent[None, Any], question: Any, **options: Any) -> Any:
        return await agent.run(question, capabilities=[self.history], **options)

    async def test_a_large_result_is_saved_and_one_beyond_the_limit_becomes_a_note(self) -> None:
        results = ["word    " * 131_072 * mebibytes for mebibytes in (2, 33)]
        saved = []
        with self.assertLogs("fastpaca", "ERROR") as logs:
            for result in results:
                call = ToolCallPart("weather", {}, "c")
                returned = ModelRequest([ToolReturnPart("weather", result, "c")])
                await self.history.add_messages([ModelResponse([call]), returned, ModelResponse([TextPart("Rain.")])])
                saved += [message.parts[0].content for message in (await self.history.messages())[-2:]]
        self.assertTrue(saved[0] == results[0])
        self.assertRegex(" ".join(saved[1:]), r"^Rain\. \[Not saved: .*\] Rain\.$")
        self.assertEqual(len(logs.output), 1)

    async def test_the_history_can_be_read_wherever_a_file_was_too_large(self) -> None:
        file = BinaryContent(bytes(49 * 2**20), media_type="audio/wav")
        messages: list[Any] = [
            ModelRequest([UserPromptPart(["Listen.", file])]),
            ModelResponse([FilePart(file), SpeechPart(speaker="assistant", audio=file), ToolCallPart("f", {}, "c")]),
            ModelRequest([ToolReturnPart("f", file, "c")]),
        ]
        with self.assertLogs("fastpaca", "ERROR"):
            await self.history.add_messages(messages)
        parts = [part for message in await self.history.messages() for part in message.parts]
        self.assertEqual(["[Not saved: " in repr(part) for part in parts], [True, True, True, False, True])

    async def kinds(self) -> list[str]:
        return [part["part_kind"] async for message in self.context.messages() for part in message["parts"]]

    async def test_it_stores_the_messages_of_each_run_once(self) -> None:
        agent = self.agent(system_prompt="Be brief.", instructions="Be kind.")
        results = [await self.ask(agent, text) for text in ("My name is Ada", "Weather?", "What is my name?")]
        self.assertEqual(results[-1].output, "Your name is Ada.")
        self.assertEqual(await self.kinds(), ["system-prompt", *TURN, *TOOL_TURN, *TURN])
        self.assertEqual(await self.history.messages(), [m for result in results for m in result.new_messages()])
        self.assertEqual(self.model.last.count("signature"), 3)
        window = (await self.context.window(for_="openai"))["messages"]
        self.assertEqual(window[0], {"role": "system", "content": "Be brief."})
        self.assertEqual([message["content"] for message in window if message["role"] == "tool"], ["rain"])

    async def test_only_the_model_gets_shrunk_results(self) -> None:
        config = {"mask": True, "max_result_tokens": 200}
        await self.context.update(budget=1500, policy={"strategy": "skip_parts", "config": config})
        whole = {"days": ["rain"] * 900}
        for _ in range(6):
            await self.ask(self.agent(lambda: whole), "Weather?")
        self.assertRegex(self.model.last, "no longer shown.*characters not shown")
        parts = [part for message in await self.history.messages() for part in message.parts]
        self.assertEqual([part.content for part in parts if isinstance(part, ToolReturnPart)], [whole] * 6)

    async def test_results_of_typed_tools_stay_whole(self) -> None:
        await self.context.update(policy={"strategy": "last_n", "config": {"max_result_tokens": 200}})
        await self.ask(self.agent(), "Hi")
        link = {"tool_name": "load_capability", "tool_call_id": "c", "tool_kind": "capability-load"}
        call = ToolCallPart(args={"id": "shop"}, **link)
        result = ToolReturnPart(content={"message": "word " * 900}, **link)
        await self.history.add_messages([ModelResponse([call]), ModelRequest([result])])
        await self.ask(self.agent(), "Hi")
        self.assertIn("word " * 900, self.model.last)

    async def test_every_way_to_run_saves_and_is_billed(self) -> None:
        agent = self.agent(capabilities=[self.history])
        async with agent.run_stream("Weather?") as stream:
            await stream.get_output()
        async with agent.iter("Weather?") as run:
            _ = [node async for node in run]
        async with agent.run_stream_events("Weather?") as events:
            _ = [event async for event in events]
        blocking = FastpacaHistory(Client().context(self.id()))
        await asyncio.to_thread(self.agent().run_sync, "Weather?", capabilities=[blocking])
        self.assertEqual(await self.kinds(), TOOL_TURN * 4)
        self.assertEqual(Client().context(self.id()).costs()["total"]["calls"], 8)

    async def test_the_question_is_durable_before_the_model_is_called(self) -> None:
        seen = []

        def refuse() -> None:
            seen.extend(Client().context(self.id()).get_tail())
            raise AssertionError("refused")

        self.model.on_request = refuse
        with self.assertRaises(ModelHTTPError):
            await self.ask(self.agent(), "My name is Ada")
        self.assertEqual([message["parts"][0]["content"] for message in seen], ["My name is Ada"])
        self.model.on_request = lambda: None
        self.assertEqual((await self.ask(self.agent(), None)).output, "Hello Ada!")
        self.assertEqual(await self.kinds(), TURN)

    async def test_cuts_keep_the_system_prompt_and_only_valid_thinking(self) -> None:
        agent = self.agent(system_prompt="Be brief.")
        for strategy in ("last_n", "skip_parts", "manual"):
            with self.subTest(strategy):
                settings = {"budget": 400, "policy": {"strategy": strategy}}
                self.history = FastpacaHistory(self.id() + strategy, self.client, settings=settings)
                self.model.requests.clear()
                dice = random.Random(1)
                await self.ask(agent, "My name is Ada")
                for _ in range(20):
                    await self.ask(agent, dice.choice(["Weather?", "Hi"]) + " word" * dice.randrange(50))
                    self.assertIn("Be brief.", self.model.last)
                    self.assertLess(self.model.last.count(" word"), 400)
                    self.assertEqual(self.model.requests[-1]["messages"][0]["role"], "user")
                self.assertNotIn("My name is Ada", self.model.last)
                # Over its budget, a manual window changes its beginning with each message.
                if strategy != "manual":
                    self.assertIn("signature", json.dumps(self.model.requests[-15:]))

    async def test_thinking_behind_a_stripped_part_is_left_out(self) -> None:
        await self.context.update(budget=400, policy={"strategy": "skip_parts", "config": {"skip_kinds": ["tool"]}})
        thinking = ThinkingPart("Hm.", signature="old", provider_name="anthropic")
        answer = ModelResponse([ToolCallPart("weather", {}, "c"), thinking, TextPart("My name is Bo")])
        result = ModelRequest([ToolReturnPart("weather", "rain " * 200, "c")])
        await self.history.add_messages([ModelRequest.user_text_prompt("Hi"), answer, result])
        self.assertEqual((await self.ask(self.agent(), "word " * 100)).output, "Hello Bo!")
        self.assertNotIn("rain", self.model.last)

    async def test_a_resumed_run_has_no_thinking_that_a_lower_budget_outdated(self) -> None:
        agent = self.agent()
        for text in ("word " * 300, "My name is Ada"):
            await self.ask(agent, text)
        await self.history.add_messages([ModelRequest.user_text_prompt("What is my name?")])
        await self.context.update(budget=200)
        self.assertEqual((await self.ask(agent, None)).output, "Your name is Ada.", self.model.last)
        self.assertNotIn("signature", self.model.last)

    def marks(self) -> list[list[str]]:
        """For each request, the texts or types of its marked blocks."""
        contents = [[message["content"] for message in request["messages"]] for request in self.model.requests]
        return [
            [block.get("text", block["type"]) for blocks in each for block in blocks if "cache_control" in block]
            for each in contents
        ]

    async def test_claude_gets_one_cache_mark_at_the_end_once_calls_follow_closely(self) -> None:
        for history in ("window", "all"):
            self.history = FastpacaHistory(self.client.context(self.id() + history), history=history)
            self.model.requests.clear()
            for question in ("Hi", "Weather?"):
                await self.ask(self.agent(), question)
            self.assertEqual(self.marks(), [[], ["Weather?"], ["tool_result"]])
            self.assertEqual(self.model.last.count("cache_control"), 1)

    async def test_no_cache_mark_after_a_pause_beside_the_programs_own_or_with_none(self) -> None:
        old = {"inserted_at": "2026-01-01T00:00:00Z"}
        await self.context.append([{"role": role, "content": "Hi", **old} for role in ("user", "assistant")])
        await self.ask(self.agent(), "After a pause")
        await self.ask(self.agent(model_settings={"anthropic_cache": True}), "With a setting")
        await self.ask(self.agent(model_settings={"cache": False}), "Turned off")
        await self.agent().run("None", capabilities=[FastpacaHistory(self.context, cache="none")])
        await self.ask(self.agent(), ["Own", CachePoint(), "mark"])
        self.assertEqual(self.marks(), [[], [], [], [], ["Own"]])

    async def test_history_all_reads_no_window_unless_the_request_can_take_a_mark(self) -> None:
        self.history = FastpacaHistory(self.context, history="all")
        with patch.object(AsyncContext, "window", side_effect=AssertionError("a window was read")):
            await self.ask(Agent("test"), "Hi")
            await self.ask(self.agent(model_settings={"anthropic_cache": True}), "Hi")
        self.assertEqual(len(await self.history.messages()), 4)

    async def test_the_cache_mark_stands_before_recalled_passages(self) -> None:
        await self.context.update(budget=400, policy={"strategy": "last_n", "config": {"recall_tokens": 100}})
        for question in ("My bicycle is green", "word " * 400, "Next", "Which bicycle?"):
            await self.ask(self.agent(), question)
        self.assertIn("green", self.model.last)
        self.assertEqual(self.marks()[-1], ["Next"])

    async def test_history_all_ignores_the_budget(self) -> None:
        self.history = FastpacaHistory(self.client.context(self.id(), budget=5), history="all")
        await self.ask(self.agent(), "My name is Ada")
        self.assertEqual((await self.ask(self.agent(), "What is my name?")).output, "Your name is Ada.")
        self.assertEqual(await self.kinds(), TURN * 2)

    async def test_a_summary_written_during_the_model_call_outdates_its_thinking(self) -> None:
        await self.ask(self.agent(), "Hi")
        summary = [{"role": "user", "content": "My name is Bo"}, *await self.context.get_tail(limit=1)]
        self.model.on_request = lambda: Client().context(self.id()).compact(summary, keep_from_seq=3)
        await self.ask(self.agent(), "Hi")
        self.model.on_request = lambda: None
        self.assertEqual((await self.ask(self.agent(), "What is my name?")).output, "Your name is Bo.", self.model.last)

    async def test_compact_with_keeps_the_system_prompt(self) -> None:
        await self.context.update(budget=100, policy={"strategy": "manual"})
        agent = self.agent(system_prompt="Be brief.")
        for text in ("word " * 80, "Weather?"):
            await self.ask(agent, text)
        self.assertTrue(Client().context(self.id()).compact_with(lambda messages: "My name is Bo"))
        self.assertEqual((await self.ask(agent, "What is my name?")).output, "Your name is Bo.")
        self.assertIn("Be brief.", str(self.model.requests[-1]["system"]))

    async def test_a_late_summary_during_a_run_reaches_the_model_and_not_the_log(self) -> None:
        await self.context.update(budget=300, policy={"strategy": "summary"})
        agent = self.agent(system_prompt="Be brief.")
        await self.ask(agent, "word " * 250)
        self.model.on_request = lambda: Client().context(self.id()).compact_with(lambda _: "My name is Bo")
        await self.ask(agent, "Weather?")
        self.model.on_request = lambda: None
        self.assertEqual((await self.ask(agent, "What is my name?")).output, "Your name is Bo.", self.model.last)
        self.assertIn("Be brief.", str(self.model.requests[-1]["system"]))
        self.assertEqual(await self.kinds(), ["system-prompt", *TURN, *TOOL_TURN, *TURN])

    async def test_concurrent_runs_lose_nothing(self) -> None:
        agent = self.agent()
        await asyncio.gather(*(self.ask(agent, f"Weather? {number}") for number in range(10)))
        await self.ask(agent, "Hi")
        self.assertCountEqual(await self.kinds(), TOOL_TURN * 10 + TURN)

    async def test_the_chat_goes_on_after_a_cancelled_tool(self) -> None:
        async def hang() -> None:
            task.cancel()
            await asyncio.Event().wait()

        task = asyncio.create_task(self.ask(self.agent(hang), "Weather?"))
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assertEqual((await self.kinds())[:3], TOOL_TURN[:3])
        self.assertEqual((await self.ask(self.agent(), "My name is Ada")).output, "Hello Ada!")

    async def submit(self, *texts: tuple[str, str], trigger: str = "submit-message", tab: str = "a") -> list[str]:
        """Sends messages as useChat does, each with its role. Returns the errors."""
        messages = [
            {"id": f"{tab}{index}", "role": role, "parts": [{"type": "text", "text": text}]}
            for index, (role, text) in enumerate(texts)
        ]
        body = json.dumps({"trigger": trigger, "id": "chat", "messages": messages}).encode()
        chunks = VercelAIAdapter(self.agent(), VercelAIAdapter.build_run_input(body)).run_stream(
            capabilities=[self.history]
        )
        return [chunk.error_text async for chunk in chunks if chunk.type == "error"]

    async def test_a_ui_adapter_adds_only_the_new_turn(self) -> None:
        self.assertEqual(await self.submit(("user", "My name is Ada")), [])
        for trigger in ("submit-message", "regenerate-message"):
            copy = [("user", "My name is Bo"), ("assistant", "Made up"), ("user", "What is my name?")]
            self.assertEqual(await self.submit(*copy, trigger=trigger), [])
            self.assertEqual(await self.kinds(), TURN * 2)
        self.assertEqual((await self.history.messages())[-1].text, "Your name is Ada.")
        self.assertNotIn("Made up", self.model.last)

    async def questions(self) -> list[str]:
        parts = [part for message in await self.history.messages() for part in message.parts]
        return [part.content for part in parts if part.part_kind == "user-prompt"]

    async def fail_and_go_on_in_another_tab(self) -> None:
        with patch.object(self.model, "on_request", side_effect=AssertionError("refused")):
            self.assertEqual(len(await self.submit(("user", "q1"))), 1)
        self.assertEqual(await self.submit(("user", "q2"), tab="b"), [])

    async def test_a_failed_question_before_a_new_one_takes_nothing_back(self) -> None:
        await self.fail_and_go_on_in_another_tab()
        for trigger, text in (("submit-message", "q3"), ("regenerate-message", "q3"), ("submit-message", "edited")):
            self.assertEqual(await self.submit(("user", "q1"), ("user", text), trigger=trigger), [])
            self.assertEqual(await self.questions(), ["q1", "q2", "q1", text])

    async def test_a_late_retry_takes_nothing_back_but_an_edit_does(self) -> None:
        await self.fail_and_go_on_in_another_tab()
        for _ in range(2):
            self.assertEqual(await self.submit(("user", "q1")), [])
            self.assertEqual(await self.questions(), ["q1", "q2", "q1"])
        self.assertEqual(await self.submit(("user", "edited")), [])
        self.assertEqual(await self.questions(), ["edited"])

    async def test_a_turn_that_overtakes_a_retry_stays(self) -> None:
        await self.fail_and_go_on_in_another_tab()
        await self.context.rewind(1)
        rewind = AsyncContext.rewind

        async def overtaken(*arguments: Any, **options: Any) -> Any:
            await self.ask(self.agent(), "q2")
            return await rewind(*arguments, **options)

        with patch.object(AsyncContext, "rewind", overtaken):
            self.assertEqual(await self.submit(("user", "q1")), [])
        self.assertEqual(await self.questions(), ["q1", "q2", "q1"])

    async def test_reports_can_be_turned_off(self) -> None:
        async def expert() -> str:
            return (await self.agent(capabilities=[FastpacaUsage()]).run("Hi")).output

        self.history = FastpacaHistory(self.context, report_usage=False)
        await self.ask(self.agent(expert), "Weather?")
        self.assertEqual(len(self.model.requests), 3)
        await assert_billed(0, [], self.client, self.context.id)

    async def test_a_response_that_a_hook_refuses_is_billed(self) -> None:
        def refuse(ctx: RunContext[None], **_: Any) -> ModelResponse:
            raise PermissionError

        with self.assertRaises(PermissionError):
            await self.ask(self.agent(capabilities=[Hooks(after_model_request=refuse)]), "Hi")
        await assert_billed(0, [Call("claude-sonnet-4-6", 1, 1)], self.client, self.context.id)

    async def test_a_response_that_a_hook_replaces_or_retries_is_billed(self) -> None:
        verdicts = iter([ModelRetry("Again."), RetryModelRequest(), None])

        def judge(ctx: RunContext[None], **_: Any) -> ModelResponse:
            if error := next(verdicts):
                raise error
            return ModelResponse([TextPart("Withheld")])

        await self.ask(self.agent(capabilities=[Hooks(after_model_request=judge)]), "Hi")
        calls = [Call("claude-sonnet-4-6", 1, 1), Call("claude-sonnet-4-6", 2, 2)]
        await assert_billed(0, calls, self.client, self.context.id)

    async def test_a_cached_response_is_not_billed(self) -> None:
        def cached(*_: Any) -> Any:
            raise SkipModelRequest(ModelResponse([TextPart("rain")], model_name="claude-sonnet-4-6"))

        async def expert() -> str:
            inner = self.agent(capabilities=[FastpacaUsage(), Hooks(before_model_request=cached)])
            return (await inner.run("Hi")).output

        await self.ask(self.agent(expert), "Weather?")
        await assert_billed(0, [Call("claude-sonnet-4-6", 1, 1)] * 2, self.client, self.context.id)

    async def test_a_shared_usage_is_not_billed_twice(self) -> None:
        is_asked, is_answered = asyncio.Event(), asyncio.Event()

        async def withhold(ctx: RunContext[None], **_: Any) -> ModelResponse:
            is_asked.set()
            await is_answered.wait()
            return ModelResponse([TextPart("Withheld")])

        async def experts(ctx: RunContext[None]) -> str:
            guarded = self.agent(capabilities=[FastpacaUsage(), Hooks(after_model_request=withhold)])
            first = asyncio.create_task(guarded.run("Hi", usage=ctx.usage))
            await is_asked.wait()
            await self.agent(capabilities=[FastpacaUsage()]).run("Hi", usage=ctx.usage)
            is_answered.set()
            return (await first).output

        await self.ask(self.agent(experts), "Weather?")
        calls = [Call("claude-sonnet-4-6", 1, 1)] * 3 + [Call("claude-sonnet-4-6", 0, 0)]
        await assert_billed(0, calls, self.client, self.context.id)

    async def test_responses_that_all_fallbacks_reject_are_billed(self) -> None:
        def rejects(response: ModelResponse) -> bool:
            return True

        agent = self.agent()
        with self.assertRaises(FallbackExceptionGroup):
            await self.ask(agent, "Hi", model=FallbackModel(agent.model, agent.model, fallback_on=rejects))
        await assert_billed(0, [Call("claude-sonnet-4-6", 1, 1)] * 2, self.client, self.context.id)

    async def test_a_stream_that_is_stopped_before_its_first_event_is_unmeasured(self) -> None:
        is_asked, is_stopped = threading.Event(), threading.Event()
        self.addCleanup(is_stopped.set)
        self.model.on_request = lambda: (is_asked.set(), is_stopped.wait())
        async with self.agent().run_stream_events("Hi", capabilities=[self.history]) as events:
            reading = asyncio.ensure_future(anext(events))
            await asyncio.to_thread(is_asked.wait, 60)
            reading.cancel()
            await asyncio.wait([reading])
        await assert_billed(0, [Call("claude-sonnet-4-6", 0, 0)], self.client, self.context.id)

    async def test_a_rejected_response_is_billed(self) -> None:
        verdicts = iter([True, False])

        def rejects(response: ModelResponse) -> bool:
            return next(verdicts)

        agent = self.agent()
        await self.ask(agent, "Hi", model=FallbackModel(agent.model, agent.model, fallback_on=rejects))
        await assert_billed(0, [Call("claude-sonnet-4-6", 1, 1)] * 2, self.client, self.context.id)

    async def test_only_an_unchanged_window_calibrates(self) -> None:
        answer = self.model.answer
        self.model.answer = lambda request: answer(request) | {"usage": {"input_tokens": 500, "output_tokens": 1}}
        await self.ask(self.agent(capabilities=[ProcessHistory(lambda messages: copy.deepcopy(messages))]), "Hi")
        self.assertLess((await self.context.window())["used_tokens"], 400)
        await self.ask(self.agent(), "Hi")
        self.assertGreater((await self.context.window())["used_tokens"], 400)

    async def test_a_question_may_overtake_an_approved_tool(self) -> None:
        async def slow() -> str:
            await self.ask(agent, "Hi")
            return "hail"

        agent = self.agent(slow, approval=True)
        requests = (await self.ask(agent, "Weather?")).output
        await self.ask(agent, None, deferred_tool_results=requests.build_results(approve_all=True))
        await self.ask(agent, "Hi")
        self.assertIn("hail", self.model.last)

    async def test_history_processors_change_the_request_but_not_the_log(self) -> None:
        def redact(messages: list[Any]) -> list[Any]:
            messages = copy.deepcopy(messages)
            messages[0].parts[0].content = "Weather?"
            return messages

        await self.ask(self.agent(capabilities=[ProcessHistory(redact)]), "secret")
        self.assertNotIn("secret", json.dumps(self.model.requests))
        self.assertEqual(await self.kinds(), TOOL_TURN)

    async def test_it_saves_what_the_framework_adds_to_a_request(self) -> None:
        async def enqueue(ctx: RunContext[None]) -> str:
            ctx.enqueue("My name is Bo")
            return "rain"

        agent = self.agent(enqueue, instructions=InstructionPart("Be kind.", name="tone", on_change="append"))
        result = await self.ask(agent, "Weather?")
        self.assertEqual(result.output, "Hello Bo!")
        self.assertCountEqual(await self.kinds(), [*TOOL_TURN, "user-prompt", "instruction-baseline"])
        self.assertIn("signature", self.model.last)

    async def test_dynamic_system_prompts_are_current(self) -> None:
        agent, days = self.agent(), iter(["Monday", "Tuesday"])
        agent.system_prompt(dynamic=True)(lambda: next(days))
        await self.ask(agent, "Hi")
        await self.ask(agent, "Weather?")
        self.assertIn("Tuesday", self.model.last)

    async def test_an_approval_resumes_with_the_dynamic_prompts_of_its_pause(self) -> None:
        agent, days = self.agent(approval=True), iter(["Monday", "Tuesday"])
        agent.system_prompt(dynamic=True)(lambda: next(days))
        await self.ask(agent, "Hi")
        requests = (await self.ask(agent, "Weather?")).output
        await self.ask(agent, None, deferred_tool_results=requests.build_results(approve_all=True))
        self.assertIn("Tuesday", self.model.last)

    async def test_a_file_may_be_larger_than_a_message(self) -> None:
        data = random.Random(1).randbytes(2_000_000)
        await self.ask(self.agent(), ["Look", BinaryContent(data, media_type="image/png")])
        self.assertTrue((await self.history.messages())[0].parts[0].content[1].data == data)

    async def test_clear_erases_and_leaves_the_id_usable(self) -> None:
        await self.history.clear()
        await self.history.add_messages((await self.agent().run("My name is Ada")).all_messages())
        self.assertEqual((await self.ask(self.agent(), "What is my name?")).output, "Your name is Ada.")
        await self.history.clear()
        self.assertEqual((await self.ask(self.agent(), "What is my name?")).output, "Your name is unknown.")
        log = self.enterContext(Client()).context(self.context.id)
        until("the erasure", lambda: "Ada" not in str(list(log.messages(include="all"))))

    async def test_bad_input_is_refused_before_anything_is_saved(self) -> None:
        with self.assertRaisesRegex(ValueError, "'window' or 'all'"):
            FastpacaHistory(self.context, history="some")
        earlier = (await self.agent().run("Hi")).all_messages()
        with self.assertRaisesRegex(UserError, "add_messages"):
            await self.ask(self.agent(), "Hi", message_history=earlier)
        await self.context.append({"role": "user", "parts": [{"type": "poll"}]})
        with self.assertRaisesRegex(ValueError, "'poll'"):
            await self.ask(self.agent(), "Hi")
        self.assertEqual((await self.context.info())["message_count"], 1)

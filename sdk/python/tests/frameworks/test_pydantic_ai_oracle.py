"""Random conversations with Pydantic AI's own ``message_history`` and with ours: the provider gets the same requests."""

import asyncio
import datetime
import json
import os
import random
import unittest
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest.mock import patch

from pydantic import BaseModel
from pydantic_ai import (
    Agent,
    BinaryContent,
    CallDeferred,
    DeferredToolRequests,
    ModelRetry,
    RunContext,
    Tool,
    ToolDenied,
    ToolReturn,
    WebSearchTool,
    capture_run_messages,
)
from pydantic_ai.capabilities import NativeTool
from pydantic_ai.messages import ModelMessagesTypeAdapter, repair_messages
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.google import GoogleModel
from pydantic_ai.models.openai import OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.google import GoogleProvider
from pydantic_ai.providers.openai import OpenAIProvider
from pydantic_ai.ui.vercel_ai import VercelAIAdapter

from fastpaca import AsyncClient
from fastpaca.pydantic_ai import FastpacaHistory, FastpacaUsage
from oracle import assert_billed, assert_same, assert_same_requests, seeds

from .model import Json, Model
from .script import PNG, Script, words

IMAGE = BinaryContent(PNG, media_type="image/png")


class Order(BaseModel):
    day: datetime.date = datetime.date(2026, 1, 5)
    note: str | None = None


async def look(note: str) -> Any:
    return {"z": None, "big": 2**60 + 1, "float": 1.0, "2": (note, {}), "1": ""} if note == "x" else Order()


async def photo(note: str) -> Any:
    return ToolReturn("Here.", content=["A photo", IMAGE], metadata={"secret": 1}) if note == "x" else IMAGE


async def refund(ctx: RunContext[Any], note: str) -> str:
    ctx.deps.outcomes.append("refunded")
    return note


async def job() -> None:
    raise CallDeferred


async def picky() -> None:
    raise ModelRetry("Ask again.")


async def crash() -> None:
    raise ConnectionError


async def expert(ctx: RunContext[Any], note: str) -> str:
    return (await Agent(ctx.deps.model, capabilities=[FastpacaUsage()]).run(note, usage=ctx.usage)).output


TOOLS = [*map(Tool, (look, photo, job, picky, crash, expert)), Tool(refund, requires_approval=True)]


class Conversation:
    """One play. Each turn has a new agent and, from ``history``, a new capability; without one, JSON is kept."""

    def __init__(self, seed: int, models: list[Any], history: Callable[[], FastpacaHistory] | None) -> None:
        self.dice, self.models, self.history = random.Random(seed), models, history
        self.script = Script(seed, ("crash", "expert"))
        self.model = self.dice.choice(models)
        self.prompt = self.dice.choice(["instructions", "system", "dynamic", "none"])
        self.json = b"[]"
        self.outcomes: list[Any] = []

    def agent(self, turn: int) -> Agent[Any, Any]:
        agent = Agent(
            self.model,
            name="clerk",
            instructions=f"It is day {turn // 2}." if self.prompt == "instructions" else None,
            system_prompt=["Be brief."] * (self.prompt in ("system", "dynamic")),
            tools=TOOLS,
            retries=5,
            output_type=[str, DeferredToolRequests],
            capabilities=[NativeTool(WebSearchTool())] * (self.model.system != "google"),
        )
        if self.prompt == "dynamic":
            agent.system_prompt(dynamic=True)(lambda: f"It is day {turn // 2}.")
        return agent

    async def play(self) -> None:
        output: Any = ""
        for turn in range(self.dice.randrange(3, 6)):
            if self.dice.random() < 0.15:
                self.model = self.dice.choice(self.models)
            question: Any = self.dice.choice([words(self.dice)] * 3 + [["Look", IMAGE]])
            options = {}
            if isinstance(output, DeferredToolRequests) and self.dice.random() < 0.8:
                options["deferred_tool_results"] = output.build_results(
                    approvals={
                        call.tool_call_id: self.dice.choice([True, ToolDenied("No.")]) for call in output.approvals
                    },
                    calls={
                        call.tool_call_id: self.dice.choice(["done", ModelRetry("Failed.")]) for call in output.calls
                    },
                )
                question = self.dice.choice([None, None, question])
            elif output is None and self.dice.random() < 0.6:
                question = None
            output = await self.run(self.agent(turn), question, options)

    async def run(self, agent: Agent[Any, Any], question: Any, options: Json) -> Any:
        """Returns None after a failure."""
        if self.history:
            options["capabilities"] = [self.history()]
        else:
            messages = ModelMessagesTypeAdapter.validate_json(self.json)
            # The intended difference: a question closes the calls that wait.
            options["message_history"] = repair_messages(messages) if question and not options else messages
        if self.dice.random() < 0.4 and self.model.system != "openai":
            options["event_stream_handler"] = drain
        output = None
        with capture_run_messages() as captured:
            try:
                output = (await agent.run(question, deps=self, **options)).output
                self.outcomes.append(type(output).__name__)
            except Exception as error:
                self.outcomes.append(type(error).__name__)
        self.json = ModelMessagesTypeAdapter.dump_json(captured)
        return output


class Chat(Conversation):
    """The same through ``VercelAIAdapter``. Its own route keeps the history on the server, too."""

    async def play(self) -> None:
        self.model = self.dice.choice(self.models[:2])
        shown: list[Json] = []
        sends_all = self.dice.random() < 0.7
        for turn in range(self.dice.randrange(3, 6)):
            questions = [index for index, message in enumerate(shown) if message["role"] == "user"]
            waiting = (
                [part for part in shown[-1]["parts"] if part.get("state") in ("approval-requested", "input-available")]
                if shown
                else []
            )
            question = {"id": f"u{turn}", "role": "user", "parts": [{"type": "text", "text": words(self.dice)}]}
            choice = self.dice.random()
            if waiting and choice < 0.8:
                for part in waiting:
                    self.answer(part)
            elif questions and choice < 0.3:
                index = self.dice.choice(questions)
                # Regenerated or edited.
                again = self.dice.choice([shown[index], question | {"id": shown[index]["id"]}])
                # The intended difference: only an edit of a failed question replaces later ones.
                if index + 1 in questions:
                    again = again | {"parts": [{"type": "text", "text": f"Edit {turn}"}]}
                shown[index:] = [again]
            else:
                shown.append(question)
            await self.submit(self.agent(turn), shown, shown if sends_all else shown[-1:])

    def answer(self, part: Json) -> None:
        if part["state"] == "input-available":
            part |= {"state": "output-available", "output": "done"}
        else:
            part |= {
                "state": "approval-responded",
                "approval": part["approval"] | {"approved": self.dice.random() < 0.7},
            }

    async def submit(self, agent: Agent[Any, Any], shown: list[Json], sent: list[Json]) -> None:
        options: Json = {"capabilities": [self.history()]} if self.history else {}
        if not self.history:
            options["message_history"] = ModelMessagesTypeAdapter.validate_json(self.json)
        body = json.dumps({"trigger": "submit-message", "id": "chat", "messages": sent}).encode()
        mode: Any = "client" if self.history else "server"
        adapter = VercelAIAdapter(
            agent, VercelAIAdapter.build_run_input(body), sdk_version=6, manage_message_history=mode
        )
        with capture_run_messages() as captured:
            chunks = [chunk.model_dump(by_alias=True) async for chunk in adapter.run_stream(deps=self, **options)]
        self.json = ModelMessagesTypeAdapter.dump_json(captured) if captured else self.json
        self.outcomes.append([chunk["type"] for chunk in chunks if chunk["type"] in ("error", "finish", "start-step")])
        show(shown, chunks)


def show(shown: list[Json], chunks: list[Json]) -> None:
    """Keeps texts and tool calls as ``useChat`` does."""
    parts = shown[-1]["parts"] if shown[-1]["role"] == "assistant" else []
    for chunk in chunks:
        call = next((part for part in parts if part.get("toolCallId", "") == chunk.get("toolCallId")), {})
        match chunk["type"]:
            case "start-step":
                parts.append({"type": "step-start"})
            case "text-delta":
                parts.append({"type": "text", "text": chunk["delta"]})
            case "tool-input-available" if not chunk.get("providerExecuted") and not call:
                link = {"type": f"tool-{chunk['toolName']}", "toolCallId": chunk["toolCallId"]}
                parts.append({**link, "state": "input-available", "input": chunk["input"]})
            case "tool-approval-request":
                call |= {"state": "approval-requested", "approval": {"id": chunk["approvalId"]}}
            case "tool-output-available":
                call |= {"state": "output-available", "output": chunk["output"]}
            case "tool-output-error":
                call |= {"state": "output-error", "errorText": chunk["errorText"]}
            case "tool-output-denied":
                call["state"] = "output-denied"
    if parts and shown[-1]["role"] != "assistant":
        shown.append({"id": f"a{len(shown)}", "role": "assistant", "parts": parts})


async def drain(_: Any, events: Any) -> None:
    async for _ in events:
        pass


class OracleTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.enterContext(patch.dict(os.environ, PYDANTIC_AI_NO_VERSION_CHECK="1"))
        self.provider = Model(self)
        self.client = await self.enterAsyncContext(AsyncClient())
        local = {"base_url": self.provider.url, "api_key": "none"}
        self.models = [
            AnthropicModel("claude-sonnet-4-6", provider=AnthropicProvider(**local)),
            GoogleModel("gemini-3-flash-preview", provider=GoogleProvider(**local)),
            OpenAIResponsesModel("gpt-5", provider=OpenAIProvider(**local)),
        ]

    async def play(self, seed: int, budget: int | None) -> Conversation:
        """Without a budget: with the framework's own history."""
        context = self.client.context(uuid.uuid4().hex, budget=budget)
        kind = Chat if seed % 4 == 0 else Conversation
        history = partial(FastpacaHistory, context, cache="none")
        conversation = kind(seed, self.models, history if budget else None)
        self.provider.requests.clear()
        self.provider.answer = conversation.script
        await conversation.play()
        if budget:
            await assert_billed(seed, conversation.script.ledger, self.client, context.id)
        return conversation

    async def compare(self, seed: int) -> None:
        theirs, ours = await self.play(seed, None), await self.play(seed, 1_000_000)
        assert_same_requests(seed, theirs.script.requests, ours.script.requests)
        assert_same(seed, "outcomes", theirs.outcomes, ours.outcomes)
        if seed % 3 == 0:
            small = await self.play(seed, random.Random(seed).choice([60, 300, 1000]))
            assert_same(seed, "outcomes with a small budget", theirs.outcomes, small.outcomes)
            assert_same(
                seed, "faults with a small budget", [], sorted({*small.script.faults} - {*theirs.script.faults})
            )

    async def test_the_provider_gets_the_requests_of_the_own_history(self) -> None:
        # Rare: a result beside a tool's own content, a regenerated question behind results, a prompt after a failure.
        for seed in (108, 340, 457, *seeds(4)):
            with self.subTest(seed):
                await self.compare(seed)

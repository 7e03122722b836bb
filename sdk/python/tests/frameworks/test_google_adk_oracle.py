"""Random conversations with ADK's own session service and with ours: the provider gets the same requests."""

import asyncio
import logging
import random
import unittest
import uuid
from collections.abc import Callable
from typing import Any

from anthropic import AsyncAnthropic
from fastapi.openapi.models import APIKey
from google import genai
from google.adk import Agent, Runner
from google.adk.agents import RunConfig, SequentialAgent
from google.adk.agents.run_config import StreamingMode
from google.adk.apps import App, ResumabilityConfig
from google.adk.apps.app import EventsCompactionConfig
from google.adk.auth import AuthConfig
from google.adk.events import Event
from google.adk.models import BaseLlm, Gemini
from google.adk.models.anthropic_llm import AnthropicLlm
from google.adk.sessions import BaseSessionService, InMemorySessionService
from google.adk.tools import AgentTool, FunctionTool, LongRunningFunctionTool, ToolContext
from google.genai.types import Content, FunctionCall, FunctionResponse, Part

from fastpaca import AsyncClient
from fastpaca.google_adk import FastpacaSessionService, FastpacaUsage
from oracle import assert_billed, assert_same, assert_same_requests, seeds

from .model import Json, Model
from .script import PNG, Script, words

KEY = {"user_id": "ada", "session_id": "s"}
ALONE = ("crash", "expert", "helper", "transfer_to_agent", "finish_task")
AUTH = AuthConfig(auth_scheme=APIKey.model_validate({"in": "header", "name": "key"}), credential_key="mail")
ANSWERS = {
    "adk_request_confirmation": [{"confirmed": True}, {"confirmed": True}, {"confirmed": False}],
    "adk_request_credential": [
        AUTH.model_dump(mode="json", by_alias=True, exclude_none=True)
        | {"exchangedAuthCredential": {"authType": "apiKey", "apiKey": "none"}}
    ],
}


async def count(note: str, tool_context: ToolContext) -> dict[str, Any]:
    state = tool_context.state
    state["count"], state["user:note"], state["temp:note"] = state.get("count", 0) + 1, note, note
    return {"z": None, "big": 2**60 + 1, "float": 1.0, "2": [note, {}], "1": ""}


async def refund(note: str, tool_context: ToolContext) -> str:
    tool_context.state["refunds"] = tool_context.state.get("refunds", 0) + 1
    return note


async def job(note: str) -> dict[str, str] | None:
    return {"status": "pending"} if note == "x" else None


async def mail(tool_context: ToolContext) -> str:
    if tool_context.get_auth_response(AUTH) is None:
        tool_context.request_credential(AUTH)
        return "log in"
    tool_context.state["mails"] = tool_context.state.get("mails", 0) + 1
    return "sent"


async def crash() -> None:
    raise ConnectionError


TOOLS = [
    *map(FunctionTool, (count, mail, crash)),
    FunctionTool(refund, require_confirmation=True),
    LongRunningFunctionTool(job),
]


class Conversation:
    """One play. Each turn has a new runner and, from ``service``, its own service."""

    def __init__(self, seed: int, model: BaseLlm, service: Callable[[], BaseSessionService]) -> None:
        self.dice, self.model, self.service = random.Random(seed), model, service
        self.script = Script(seed, ALONE)
        self.shape = self.dice.choice(["single", "single", "transfer", "sequence", "task"])
        self.is_resumable = self.dice.random() < 0.4
        self.compacts = self.dice.random() < 0.15
        self.outcomes: list[Any] = []
        self.waiting: list[tuple[str, FunctionCall]] = []
        self.invocations: list[str] = []

    def respond(self, request: Json) -> Json:
        answer = self.script(request)
        # ADK does not tell which model wrote a summary.
        if "summarize" in str(request.get("contents") or request["messages"]).lower():
            self.script.ledger[-1] = self.script.ledger[-1]._replace(model=None)
        return answer

    def runner(self) -> Runner:
        def agent(name: str, **options: Any) -> Agent:
            instruction = "Count {count?}, {user:note?}, {turn?}."
            return Agent(
                name=name,
                model=self.model,
                instruction=instruction,
                tools=[*TOOLS, AgentTool(Agent(name="expert", model=self.model))],
                **options,
            )

        root = {
            "single": lambda: agent("clerk"),
            "transfer": lambda: agent("clerk", sub_agents=[agent("billing")]),
            "sequence": lambda: SequentialAgent(
                name="both", sub_agents=[agent("clerk"), Agent(name="editor", model=self.model)]
            ),
            "task": lambda: Agent(name="clerk", model=self.model, sub_agents=[agent("helper", mode="task")]),
        }[self.shape]()
        app = App(
            name="shop",
            root_agent=root,
            plugins=[FastpacaUsage()],
            resumability_config=ResumabilityConfig(is_resumable=self.is_resumable),
            events_compaction_config=EventsCompactionConfig(compaction_interval=2, overlap_size=1)
            if self.compacts
            else None,
        )
        return Runner(app=app, session_service=self.service(), auto_create_session=True)

    async def play(self) -> None:
        for turn in range(self.dice.randrange(3, 7)):
            runner, choice = self.runner(), self.dice.random()
            if self.invocations and choice < 0.08:
                undone = self.invocations.pop()
                self.waiting = [entry for entry in self.waiting if entry[0] != undone]
                await runner.rewind_async(**KEY, rewind_before_invocation_id=undone)
            elif self.waiting and choice < 0.6:
                await self.run(runner, new_message=self.answer())
            elif self.invocations and self.is_resumable and isinstance(self.outcomes[-1], str):
                await self.run(runner, invocation_id=self.invocations[-1])
            else:
                files = [Part.from_bytes(data=PNG, mime_type="image/png")] * (self.dice.random() < 0.2)
                question = Content(role="user", parts=[Part(text=words(self.dice)), *files])
                await self.run(runner, new_message=question, state_delta={"turn": turn})
        session = await self.service().get_session(app_name="shop", **KEY)
        self.outcomes.append(session.state)

    def answer(self) -> Content:
        _, call = self.waiting[0]
        # A job may report again, and a user may click twice.
        if self.dice.random() < 0.8:
            self.waiting.pop(0)
        response = self.dice.choice(ANSWERS.get(call.name, [{"status": "done"}]))
        return Content(
            role="user", parts=[Part(function_response=FunctionResponse(id=call.id, name=call.name, response=response))]
        )

    async def run(self, runner: Runner, **options: Any) -> None:
        config = RunConfig(streaming_mode=self.dice.choice([StreamingMode.NONE, StreamingMode.SSE]))
        events: list[Event] = []
        try:
            async for event in runner.run_async(**KEY, run_config=config, **options):
                events += [event] * (not event.partial)
            self.outcomes.append([event.author for event in events])
        except Exception as error:
            self.outcomes.append(type(error).__name__)
        for event in events:
            if event.invocation_id not in self.invocations:
                self.invocations.append(event.invocation_id)
            calls = event.get_function_calls()
            self.waiting += [
                (event.invocation_id, call) for call in calls if call.id in (event.long_running_tool_ids or ())
            ]


class OracleTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)
        self.provider = Model(self)
        self.client = await self.enterAsyncContext(AsyncClient())
        url = self.provider.url
        self.models = [
            Gemini(
                model="gemini-3-flash-preview",
                client=genai.Client(vertexai=False, api_key="none", http_options={"base_url": url}),
            ),
            AnthropicLlm(model="claude-sonnet-4-6", client=AsyncAnthropic(api_key="none", base_url=url)),
        ]

    async def play(self, seed: int, service: Callable[[], BaseSessionService]) -> Conversation:
        conversation = Conversation(seed, self.models[seed % 2], service)
        self.provider.requests.clear()
        self.provider.answer = conversation.respond
        await conversation.play()
        return conversation

    async def play_ours(self, seed: int, budget: int) -> Conversation:
        prefix = f"{uuid.uuid4()}/"
        ours = await self.play(
            seed, lambda: FastpacaSessionService(self.client, prefix=prefix, settings={"budget": budget}, cache="none")
        )
        await assert_billed(seed, ours.script.ledger, self.client, f"{prefix}shop/ada/s")
        return ours

    async def compare(self, seed: int) -> None:
        memory = InMemorySessionService()
        theirs = await self.play(seed, lambda: memory)
        ours = await self.play_ours(seed, 1_000_000)
        assert_same_requests(seed, theirs.script.requests, ours.script.requests)
        assert_same(seed, "outcomes", theirs.outcomes, ours.outcomes)
        # ADK's compaction is for history="all".
        if seed % 3 == 0 and not theirs.compacts:
            small = await self.play_ours(seed, random.Random(seed).choice([60, 300, 1000]))
            assert_same(seed, "outcomes with a small budget", theirs.outcomes, small.outcomes)
            assert_same(
                seed, "faults with a small budget", [], sorted({*small.script.faults} - {*theirs.script.faults})
            )

    async def test_the_provider_gets_the_requests_of_the_own_service(self) -> None:
        for seed in seeds(6):
            with self.subTest(seed):
                await self.compare(seed)

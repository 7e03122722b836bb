"""With ``recall_tokens``, each adapter gives its model the passages, and none stores or lists them."""

import asyncio
import json
import os
import unittest
from typing import Any
from unittest.mock import patch

import agents
import pydantic_ai
from google import adk
from google.adk.models import Gemini
from google.genai.types import Content, Part
from openai.types.responses import ResponseOutputMessage, ResponseOutputText
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.providers.anthropic import AnthropicProvider

from fastpaca import AsyncClient, AsyncContext
from fastpaca.google_adk import FastpacaSessionService
from fastpaca.openai_agents import FastpacaSession
from fastpaca.pydantic_ai import FastpacaHistory

from .model import Model

SETTINGS = {"policy": {"strategy": "last_n", "config": {"limit": 8, "recall_tokens": 300}}}
EARLIER = ["My locker is B-204.", *(f"Note {i}." for i in range(6))]
QUESTION = "Which locker is mine? Weather?"
OPENING = "<earlier_messages>"
PASSAGES = r"Note 5\..*<earlier_messages>[^<]*B-204[^<]*</earlier_messages>.*Which locker"


def weather() -> str:
    """Tells the weather."""
    return "rain"


class Listener(agents.Model):
    stream_response = None

    def __init__(self) -> None:
        self.last = ""

    async def get_response(self, *, input: Any, **_: Any) -> agents.ModelResponse:
        self.last = json.dumps(input)
        text = ResponseOutputText(type="output_text", text="Noted.", annotations=[])
        end = ResponseOutputMessage(id="m", type="message", role="assistant", status="completed", content=[text])
        return agents.ModelResponse([end], agents.Usage(), None)


class RecalledTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.enterContext(patch.dict(os.environ, GOOGLE_API_KEY="none", PYDANTIC_AI_NO_VERSION_CHECK="1"))
        self.model = Model(self, thinks=True)
        self.client = await self.enterAsyncContext(AsyncClient())
        self.context = self.client.context(self.id(), **SETTINGS)

    def assert_each_step_has_passages(self) -> None:
        for request in map(json.dumps, self.model.requests[-2:]):
            self.assertRegex(request, PASSAGES)
            self.assertEqual(request.count(OPENING), 1)

    async def assert_stored(self, context: AsyncContext, count: int) -> None:
        log = [message async for message in context.messages()]
        self.assertNotIn(OPENING, json.dumps(log))
        self.assertEqual(len(log), count)

    async def test_google_adk(self) -> None:
        service = FastpacaSessionService(self.client, prefix="recalled/", settings=SETTINGS)
        model = Gemini(model="gemini-flash-latest", base_url=self.model.url)
        agent = adk.Agent(name="clerk", model=model, tools=[weather])
        runner = adk.Runner(app_name="shop", agent=agent, session_service=service, auto_create_session=True)
        for text in [*EARLIER, QUESTION]:
            question = Content(role="user", parts=[Part(text=text)])
            events = [event async for event in runner.run_async(user_id="ada", session_id="s", new_message=question)]
        self.assert_each_step_has_passages()
        session = await service.get_session(app_name="shop", user_id="ada", session_id="s")
        self.assertNotIn(OPENING, repr([session, events]))
        await self.assert_stored(self.client.context("recalled/shop/ada/s"), 19)

    async def test_pydantic_ai_with_signed_thinking(self) -> None:
        provider = AnthropicProvider(base_url=self.model.url, api_key="none")
        agent = pydantic_ai.Agent(AnthropicModel("claude-sonnet-4-6", provider=provider), tools=[weather])
        for text in [*EARLIER, QUESTION]:
            result = await agent.run(text, capabilities=[FastpacaHistory(self.context)])
        self.assert_each_step_has_passages()
        self.assertEqual(len(result.new_messages()), 4)
        self.assertNotIn(OPENING, repr(result.all_messages()))
        await agent.run("And my locker again?", capabilities=[FastpacaHistory(self.context)])
        await self.assert_stored(self.context, 20)

    async def agents_run(self, session: FastpacaSession, question: Any, **config: Any) -> str:
        model = Listener()
        run_config = agents.RunConfig(tracing_disabled=True, **config)
        await agents.Runner.run(agents.Agent(name="a", model=model), question, session=session, run_config=run_config)
        return model.last

    async def test_agents_sdk_with_fit_input(self) -> None:
        session = FastpacaSession(context=self.context)
        for text in [*EARLIER, QUESTION]:
            last = await self.agents_run(session, text, call_model_input_filter=session.fit_input)
        self.assertRegex(last, PASSAGES)
        await self.assert_stored(self.context, 16)
        # As an agent that runs as a tool: it has the filter, but not the session.
        other = FastpacaSession(f"{self.id()}-other", self.client)
        self.assertNotIn(OPENING, await self.agents_run(other, "Locker?", call_model_input_filter=session.fit_input))

    async def test_agents_sdk_with_the_question_stored_first(self) -> None:
        session = FastpacaSession(context=self.context)
        for text in [*EARLIER, QUESTION]:
            await session.add_items([{"role": "user", "content": text}])
            last = await self.agents_run(session, [])
        self.assertRegex(last, PASSAGES)
        kept = (await session.get_items())[-3:]
        await session.clear_session()
        await session.add_items(kept)
        await self.assert_stored(self.context, 2)

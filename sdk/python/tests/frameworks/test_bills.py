"""Pydantic AI and Google ADK with the providers' packages: the bill is genai-prices' price of each answer."""

import asyncio
import contextlib
import logging
import os
import subprocess
import unittest
import uuid
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import httpx
import httpx2
from anthropic import AsyncAnthropic
from google import adk, genai
from google.adk.agents.run_config import RunConfig, StreamingMode
from google.adk.apps import App
from google.adk.integrations.openai import OpenAILlm, OpenAIResponsesLlm
from google.adk.models import Gemini
from google.adk.models.anthropic_llm import AnthropicLlm
from google.genai.types import Content, Part
from openai import AsyncOpenAI
from pydantic_ai import Agent, ModelHTTPError
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.google import GoogleModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.models.openrouter import OpenRouterModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.google import GoogleProvider
from pydantic_ai.providers.openai import OpenAIProvider
from pydantic_ai.providers.openrouter import OpenRouterProvider

from fastpaca import AsyncClient
from fastpaca.google_adk import FastpacaSessionService, FastpacaUsage
from fastpaca.pydantic_ai import FastpacaHistory
from run import ROOT, SERVER

CLAUDE, GEMINI, LLAMA = "claude-sonnet-4-6", "gemini-2.5-flash", "meta-llama/llama-3.3-70b-instruct"
OPENROUTER = "https://openrouter.ai/api/v1"


class Redirect(httpx2.AsyncHTTPTransport):
    """Sends every request to the local provider."""

    def __init__(self, base_url: str) -> None:
        super().__init__()
        self.url = httpx2.URL(f"{base_url}/chat/completions")

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        request.url = self.url
        return await super().handle_async_request(request)


async def lookup() -> str:
    """Looks it up."""
    return "Found"


class Bills(unittest.IsolatedAsyncioTestCase):
    @classmethod
    def setUpClass(cls) -> None:
        command = [SERVER[0], ROOT / "test/sdk/adapters/priced-providers.ts"]
        providers = cls.enterClassContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        cls.url = providers.stdout.readline().decode().strip()

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.enterContext(patch.dict(os.environ, PYDANTIC_AI_NO_VERSION_CHECK="1"))
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)
        self.client = await self.enterAsyncContext(AsyncClient())
        self.http = await self.enterAsyncContext(httpx.AsyncClient())

    def account(self, provider: str) -> dict[str, str]:
        """Opens a ledger. The ids of its contexts begin with its name."""
        self.name = uuid.uuid4().hex
        return {"base_url": f"{self.url}/{self.name}/{provider}", "api_key": "none"}

    async def prices(self) -> list[float | None]:
        return (await self.http.get(f"{self.url}/{self.name}")).json()

    async def total(self) -> Any:
        return (await self.client.costs(prefix=self.name))["total"]

    async def assert_exact(self, calls: int) -> None:
        prices, total = await self.prices(), await self.total()
        self.assertEqual((len(prices), total["calls"]), (calls, calls))
        self.assertAlmostEqual(total["usd"], sum(prices), places=6)

    async def assert_stopped(self, calls: int, *, unmeasured: int) -> None:
        total = await self.total()
        self.assertEqual((len(await self.prices()), total["calls"]), (calls, calls))
        self.assertEqual(total["unmeasured_calls"], unmeasured)

    async def cancel_when_asked(self, run: Any) -> None:
        before, task = len(await self.prices()), asyncio.create_task(run)
        while len(await self.prices()) == before and not task.done():
            await asyncio.sleep(0.01)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task

    def pydantic_models(self) -> Iterator[Any]:
        yield OpenAIResponsesModel("gpt-5", provider=OpenAIProvider(**self.account("openai")))
        yield OpenAIChatModel("gpt-5", provider=OpenAIProvider(**self.account("openai")))
        yield AnthropicModel(CLAUDE, provider=AnthropicProvider(**self.account("anthropic")))
        yield GoogleModel(GEMINI, provider=GoogleProvider(**self.account("google")))
        yield OpenRouterModel(LLAMA, provider=OpenRouterProvider(**self.account("openrouter")))

    async def test_pydantic_ai(self) -> None:
        for model in self.pydantic_models():
            with self.subTest(type(model).__name__):
                await self.play_pydantic_ai(model)

    async def play_pydantic_ai(self, model: Any) -> None:
        agent = Agent(model, tools=[lookup])
        first, second, fork = (FastpacaHistory(f"{self.name}/{index}", self.client) for index in range(3))
        await agent.run("When?", capabilities=[first])
        async with Agent(model).run_stream("When?", capabilities=[first]) as stream:
            await stream.get_output()
        await self.assert_exact(3)
        await fork.add_messages(await first.messages())
        await agent.run("And then?", capabilities=[fork])
        await self.assert_exact(4)
        await agent.run("Flaky", model=FallbackModel(model, model), capabilities=[fork])
        await fork.clear()
        with self.assertRaises(ModelHTTPError):
            await agent.run("Refused", capabilities=[fork])
        with self.assertRaises(ModelHTTPError):
            async with agent.run_stream("Refused", capabilities=[fork]) as stream:
                await stream.get_output()
        await self.assert_exact(5)

        await self.cancel_when_asked(agent.run("Endless", capabilities=[second]))
        await self.assert_stopped(6, unmeasured=1)
        async with Agent(model).run_stream("Endless", capabilities=[second]) as stream:
            await stream.cancel()
        await self.assert_stopped(7, unmeasured=2)
        with contextlib.suppress(Exception):
            async with Agent(model).run_stream("Endless", capabilities=[second]) as stream:
                await self.http.delete(f"{self.url}/{self.name}")
                await stream.get_output()
        await self.assert_stopped(8, unmeasured=3)

    def adk_models(self) -> Iterator[Any]:
        options = {"base_url": self.account("google")["base_url"]}
        yield Gemini(model=GEMINI, client=genai.Client(vertexai=False, api_key="none", http_options=options))
        yield AnthropicLlm(model=CLAUDE, client=AsyncAnthropic(**self.account("anthropic")))
        # ADK drops the tier, and this model has one price for all.
        yield OpenAILlm(model="gpt-4.1", **self.account("openai"))
        yield OpenAIResponsesLlm(model="gpt-4.1", **self.account("openai"))
        # ADK knows OpenRouter only by its URL.
        local = httpx2.AsyncClient(transport=Redirect(self.account("openrouter")["base_url"]))
        yield OpenAILlm(model=LLAMA, client=AsyncOpenAI(base_url=OPENROUTER, api_key="none", http_client=local))

    async def test_google_adk(self) -> None:
        for model in self.adk_models():
            with self.subTest(f"{type(model).__name__} {model.model}"):
                await self.play_adk(model)

    async def play_adk(self, model: Any) -> None:
        service = FastpacaSessionService(self.client, prefix=f"{self.name}/")
        # ADK drops the lifetime of cache writes.
        agent = adk.Agent(name="clerk", model=model, tools=[lookup], instruction="Brief")
        app = App(name="shop", root_agent=agent, plugins=[FastpacaUsage()])
        runner = adk.Runner(app=app, session_service=service, auto_create_session=True)

        async def ask(session: str, text: str, mode: StreamingMode = StreamingMode.NONE) -> None:
            message, config = Content(role="user", parts=[Part(text=text)]), RunConfig(streaming_mode=mode)
            events = runner.run_async(user_id="u", session_id=session, new_message=message, run_config=config)
            async with contextlib.aclosing(events):
                async for event in events:
                    if event.partial and text == "Endless":
                        return
                    if event.partial and text == "Endless, until it breaks":
                        await self.http.delete(f"{self.url}/{self.name}")

        await ask("first", "When?")
        await ask("first", "When?", StreamingMode.SSE)
        await self.assert_exact(3)
        fork = await service.create_session(app_name="shop", user_id="u", session_id="fork")
        for event in (await service.get_session(app_name="shop", user_id="u", session_id="first")).events:
            await service.append_event(fork, event)
        await ask("fork", "And then?")
        await self.assert_exact(4)
        with self.assertRaisesRegex(Exception, "Refused"):
            await ask("fork", "Flaky")
        await ask("fork", "Again")
        await self.assert_exact(5)

        await self.cancel_when_asked(ask("second", "Endless"))
        await ask("second", "Endless", StreamingMode.SSE)
        await self.assert_stopped(7, unmeasured=2)
        with contextlib.suppress(Exception):
            await ask("second", "Endless, until it breaks", StreamingMode.SSE)
        await self.assert_stopped(8, unmeasured=3)

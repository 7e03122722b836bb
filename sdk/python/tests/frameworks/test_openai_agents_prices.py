"""A metered model of the Agents SDK, against the OpenAI API of four providers."""

import asyncio
import itertools
import json
import random
import unittest
import uuid
from typing import Any

import agents
import httpx
from genai_prices import Usage, calc_price
from openai import AsyncOpenAI

from fastpaca import AsyncClient
from fastpaca.openai_agents import FastpacaSession
from oracle import Call

from .openai_script import DONE, URL, completion, response

agents.set_tracing_disabled(True)
SERVED = [
    ("openai", "gpt-5", True),
    ("openai", "gpt-5", False),
    ("anthropic", "claude-sonnet-4-5", False),
    ("google", "gemini-2.5-flash", False),
    ("openrouter", "moonshotai/kimi-k2", False),
]


@agents.function_tool
async def look(input: str) -> str:
    return "seen"


class AlwaysCalls(random.Random):
    def random(self) -> float:
        return 0.0


class Prices(unittest.IsolatedAsyncioTestCase):
    async def test_a_tool_loop_a_retry_a_fork_and_a_stop_count_once(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(AsyncClient())
        for served, streams in itertools.product(SERVED, [False, True]):
            with self.subTest(served=served, streams=streams):
                await self.play(*served, streams)

    async def play(self, provider: str, model: str, use_responses: bool, streams: bool) -> None:
        steps, hanging = ["tool", "refuse", "text", "text", "hang"], asyncio.Event()

        async def answer(sent: httpx.Request) -> httpx.Response:
            request, step, name = json.loads(sent.content), steps.pop(0), uuid.uuid4().hex
            if step == "refuse":
                return httpx.Response(500)
            if step == "hang":
                hanging.set()
                await asyncio.Future()
            call = Call(model, 9000, 300, 4000)
            if not use_responses:
                return completion({**request, "tools": request["tools"] * (step == "tool")}, AlwaysCalls(1), name, call)
            text = {"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "Hi"}]}
            use = {"type": "function_call", "call_id": name, "name": "look", "arguments": '{"input": ""}'}
            return response(request, [{"id": name, **DONE, **(use if step == "tool" else text)}], name, call)

        http = httpx.AsyncClient(transport=httpx.MockTransport(answer))
        openai = AsyncOpenAI(api_key="k", base_url=URL, http_client=http, max_retries=0)
        models = agents.OpenAIProvider(openai_client=openai, use_responses=use_responses)
        retry = agents.ModelRetrySettings(max_retries=1, policy=lambda _: agents.RetryDecision(retry=True, delay=0))
        tier = {"service_tier": "flex"} if provider == "openai" else None
        settings = agents.ModelSettings(retry=retry, include_usage=True, extra_args=tier)
        agent = agents.Agent("shop", model=model, model_settings=settings, tools=[look])

        async def ask(name: str, *, stops: bool = False) -> None:
            session = FastpacaSession(name, self.client)
            config = agents.RunConfig(model_provider=session.meter(models, provider=provider))
            start = agents.Runner.run_streamed if streams else agents.Runner.run
            run: Any = start(agent, "Hi", session=session, run_config=config)
            run = run if streams else asyncio.create_task(run)
            if stops:
                await hanging.wait()
                run.cancel()
            if streams:
                async for _ in run.stream_events():
                    pass
            await asyncio.wait([run.run_loop_task if streams else run])

        prefix = uuid.uuid4().hex
        await ask(prefix)
        await self.client.context(prefix).fork(f"{prefix}-fork")
        await ask(f"{prefix}-fork")
        usage = Usage(input_tokens=9000, output_tokens=300, cache_read_tokens=4000)
        usd = float(calc_price(usage, model, provider_id=provider).total_price) * (0.5 if tier else 1)
        self.assertAlmostEqual((await self.client.costs(prefix=prefix))["total"]["usd"], 3 * usd)
        await ask(prefix, stops=True)
        total = (await self.client.costs(prefix=prefix))["total"]
        self.assertEqual((total["calls"], total["unmeasured_calls"], steps), (4, 1, []))

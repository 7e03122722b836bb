"""LangGraph's saver bills what the providers' own packages were answered."""

import asyncio
import contextlib
import copy
import subprocess
import unittest
import uuid
from collections.abc import Callable
from typing import Any

import httpx
from langchain_anthropic import ChatAnthropic
from langchain_core.messages import AIMessage
from langchain_core.tools import tool
from langchain_google_genai import ChatGoogleGenerativeAI
from langchain_openai import ChatOpenAI
from langchain_openrouter import ChatOpenRouter
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.types import RetryPolicy

from fastpaca import Client
from fastpaca.langgraph import FastpacaSaver
from run import ROOT, SERVER, until

COMMON: Any = {"api_key": "none", "max_retries": 0}
MODELS: dict[str, Callable[[str], Any]] = {
    "chat": lambda url: ChatOpenAI(model="gpt-5", base_url=f"{url}/openai", stream_usage=True, **COMMON),
    "responses": lambda url: ChatOpenAI(model="gpt-5", base_url=f"{url}/openai", use_responses_api=True, **COMMON),
    "anthropic": lambda url: ChatAnthropic(model="claude-sonnet-4-6", base_url=f"{url}/anthropic", **COMMON),
    "gemini": lambda url: ChatGoogleGenerativeAI(model="gemini-2.5-flash", base_url=f"{url}/google", **COMMON),
    "openrouter": lambda url: ChatOpenRouter(
        model="meta-llama/llama-3.3-70b-instruct", base_url=f"{url}/openrouter", **COMMON
    ),
}
RETRY = RetryPolicy(initial_interval=0.001, jitter=False, max_attempts=4, retry_on=Exception)


@tool
def lookup() -> str:
    """Finds a parcel."""
    return "Found"


def agent(ask: Callable[[Any], Any], saver: FastpacaSaver) -> Any:
    builder = StateGraph(MessagesState).add_node("model", ask, retry_policy=RETRY).add_node(ToolNode([lookup]))
    builder.add_edge(START, "model").add_conditional_edges("model", tools_condition).add_edge("tools", "model")
    return builder.compile(saver)


class Bills(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        program = [SERVER[0], str(ROOT / "test/sdk/adapters/priced-providers.ts")]
        providers = subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cls.root = cls.enterClassContext(providers).stdout.readline().strip()
        cls.client = cls.enterClassContext(Client())

    def start(self, provider: str) -> Any:
        """A new account at the providers. The ids of its threads begin with ``self.id_``."""
        self.id_ = uuid.uuid4().hex
        self.config: Any = {"configurable": {"thread_id": self.id_}}
        return MODELS[provider](f"{self.root}/{self.id_}")

    def saver(self, **options: Any) -> FastpacaSaver:
        return FastpacaSaver(self.client, prefix="", **options)

    def ledger(self) -> list[float | None]:
        return httpx.get(f"{self.root}/{self.id_}").json()

    def assert_billed(self, calls: int, unmeasured: int = 0) -> None:
        """The providers gave this many answers, and the bill has each at its price."""
        until("the reports", lambda: self.client.costs(prefix=self.id_)["total"]["calls"] >= calls)
        prices, total = self.ledger(), self.client.costs(prefix=self.id_)["total"]
        self.assertEqual([len(prices), total["calls"], total["unmeasured_calls"]], [calls, calls, unmeasured])
        if None not in prices:
            self.assertAlmostEqual(total["usd"], sum(prices), places=6)

    def test_a_tool_loop_a_retry_and_a_fork_are_billed_once(self) -> None:
        for provider in MODELS:
            for mode, has_handler in ("values", False), ("messages", False), ("messages", True):
                with self.subTest(provider=provider, mode=mode, has_handler=has_handler):
                    self.play(provider, mode, has_handler)

    def play(self, provider: str, mode: str, has_handler: bool) -> None:
        model = self.start(provider).bind_tools([lookup])
        # Only the handler sees an answer that its node rejects.
        rejections = [ValueError("rejected")] * has_handler

        def ask(state: Any) -> Any:
            answer = model.invoke(state["messages"])
            if rejections:
                raise rejections.pop()
            return {"messages": [*copy.deepcopy(state["messages"]), answer]}

        # A stream of Anthropic's package drops the lifetime of cache writes.
        question = "Flaky Brief" if (provider, mode) == ("anthropic", "messages") else "Flaky"
        for thread_id, calls in (self.id_, 2), (f"{self.id_}-fork", 3):
            saver, config = self.saver(), {"configurable": {"thread_id": thread_id}}
            if thread_id != self.id_:
                saver.copy_thread(self.id_, thread_id)
            callbacks = [saver.usage_handler(config)] * has_handler
            list(agent(ask, saver).stream({"messages": question}, config | {"callbacks": callbacks}, stream_mode=mode))
            self.assert_billed(calls + has_handler)

    def test_a_stream_of_claude_is_unpriced_in_a_dearer_mode_or_after_a_search(self) -> None:
        def assert_unpriced(ask: Callable[[Any], Any], unpriced: int) -> None:
            model, saver = self.start("anthropic"), self.saver()
            config = self.config | {"callbacks": [saver.usage_handler(self.config)]}
            graph = agent(lambda _: {"messages": ask(model)}, saver)
            list(graph.stream({"messages": "Brief"}, config, stream_mode="messages"))
            until("the report", lambda: self.client.costs(prefix=self.id_)["total"]["calls"])
            self.assertEqual(self.client.costs(prefix=self.id_)["total"]["unpriced_calls"], unpriced)

        def in_region(model: Any, region: str) -> Any:
            return AIMessage(model.model_copy(update={"inference_geo": region}).invoke("Brief").text)

        searched = AIMessage(
            [{"type": "server_tool_use", "id": "s", "name": "web_search", "input": {}}],
            response_metadata={"model_name": "claude-sonnet-4-6", "model_provider": "anthropic"},
            usage_metadata={"input_tokens": 9, "output_tokens": 9, "total_tokens": 18},
        )
        assert_unpriced(lambda model: in_region(model, "global"), 0)
        assert_unpriced(lambda model: in_region(model, "us"), 1)
        assert_unpriced(lambda _: searched, 1)

    def test_a_cancelled_run_is_one_unmeasured_call(self) -> None:
        async def cancel(model: Any) -> None:
            async def ask(state: Any) -> Any:
                return {"messages": await model.ainvoke(state["messages"])}

            saver = self.saver()
            config = self.config | {"callbacks": [saver.usage_handler(self.config)]}
            run = asyncio.create_task(agent(ask, saver).ainvoke({"messages": "Endless"}, config))
            await asyncio.to_thread(until, "the request", self.ledger)
            run.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await run

        for provider in MODELS:
            with self.subTest(provider):
                asyncio.run(cancel(self.start(provider)))
                self.assert_billed(1, unmeasured=1)

    def test_a_closed_stream_is_one_call_also_if_its_beginning_is_stored(self) -> None:
        for provider in MODELS:
            with self.subTest(provider):
                model, handler = self.start(provider), self.saver(settings={"metadata": {"user_id": "ada"}})
                stream = model.stream("Endless", {"callbacks": [handler.usage_handler(self.config)]})
                with contextlib.closing(stream):
                    first = next(stream)
                self.assert_billed(1, unmeasured=1)
                self.assertEqual(self.client.context(self.id_).info()["metadata"], {"user_id": "ada"})
                agent(lambda _, first=first: {"messages": first}, self.saver()).invoke({"messages": "Hi"}, self.config)
                self.assert_billed(1, unmeasured=1)

    def test_an_answer_without_usage_is_unmeasured_and_the_applications_own_is_no_call(self) -> None:
        model = self.start("chat")
        answers = [AIMessage("Welcome", response_metadata={"source": "faq"}), model.invoke("Silent")]
        agent(lambda _: {"messages": answers}, self.saver()).invoke({"messages": "Hi"}, self.config)
        self.assert_billed(1, unmeasured=1)

    def test_an_answer_that_replaces_another_under_its_id_is_a_call_of_its_own(self) -> None:
        for model in self.start("chat"), MODELS["anthropic"](f"{self.root}/{self.id_}"):
            answer = model.invoke("Hi").model_copy(update={"id": self.id_})
            builder = StateGraph(MessagesState).add_node("model", lambda _, answer=answer: {"messages": answer})
            builder.add_edge(START, "model").compile(self.saver()).invoke({"messages": "Hi"}, self.config)
        self.assert_billed(2)

    def test_a_thread_with_the_receipt_and_the_report_of_an_earlier_client_is_not_billed_again(self) -> None:
        model = self.start("chat")

        def ask(state: Any) -> Any:
            return {"messages": [*copy.deepcopy(state["messages"]), model.invoke("Hi")]}

        agent(ask, self.saver(report_usage=False)).invoke({"messages": "Hi"}, self.config)
        context = self.client.context(self.id_)
        version = context.append({"id": "receipt", "role": "call", "parts": [], "token_count": 0})["version"]
        counts = {"input_tokens": 9000, "cached_tokens": 4000, "output_tokens": 700}
        context.usage(version=version, model="gpt-5", service_tier="flex", **counts)
        self.assertEqual(len(agent(ask, self.saver()).invoke({"messages": "Hi"}, self.config)["messages"]), 4)
        self.assert_billed(2)

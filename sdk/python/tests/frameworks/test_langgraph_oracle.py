"""Random conversations of LangGraph, with its InMemorySaver as the oracle."""

import asyncio
import functools
import json
import operator
import random
import unittest
import uuid
from collections.abc import Callable
from typing import Annotated, Any, TypedDict

import httpx
from langchain_core.messages import AIMessage, BaseMessage, RemoveMessage, ToolMessage
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.cache.memory import InMemoryCache
from langgraph.channels.delta import DeltaChannel
from langgraph.channels.transcript import TranscriptChannel
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import END, START, MessagesState, StateGraph, add_messages
from langgraph.prebuilt import ToolNode
from langgraph.types import CachePolicy, Command, Send, interrupt
from openai import BadRequestError

from fastpaca import AsyncClient, Client
from fastpaca.langgraph import FastpacaSaver
from oracle import Call, assert_billed, assert_same, assert_same_requests, seeds, stored_calls

from .openai_script import PDF, URL, OpenAIScript, image, words

IMPORTED = {"input_tokens": 7, "output_tokens": 1, "total_tokens": 8}
"""Usage of an answer that the application brings. It is no call of the thread."""


@tool(response_format="content_and_artifact")
def lookup(input: str) -> tuple[str, Any]:
    """Shows the model only a part."""
    return "word " * 400, {"hidden": b"\x00\xff", "set": {1}}


@tool
def photo(input: str) -> Any:
    """Returns a file."""
    return [{"type": "image_url", "image_url": {"url": image(random.Random(input))}}]


@tool
def pay(input: str) -> str:
    """Waits for a person."""
    return f"paid: {interrupt({'amount': input})}"


@tool
def transfer() -> str:
    """Hands over to billing."""
    return "transferred"


def add_batches(messages: Any, writes: Any) -> Any:
    return functools.reduce(add_messages, writes, messages)


CHANNELS = [add_messages, add_messages, DeltaChannel(add_batches, snapshot_frequency=4), TranscriptChannel]
TOOLS = [lookup, photo, pay, transfer]


def application(seed: int, model: Callable[[str], ChatOpenAI]) -> StateGraph:
    """An agent with tools, a subgraph to which it hands over, and reviewers that run in parallel."""
    dice = random.Random(seed)
    state = TypedDict(  # noqa: UP013
        "State", {"messages": Annotated[list, dice.choice(CHANNELS)], "reviews": Annotated[list, operator.add]}
    )
    hosted = [{"type": "web_search"}, {"type": "image_generation"}] * bool(model("main").use_responses_api)
    reviewers = dice.choice([0, 0, 2])

    def agent(name: str, tools: list[Any], then: Callable[[Any], Any]) -> StateGraph:
        bound = model(name).bind_tools([*tools, *hosted])
        builder = StateGraph(state).add_edge(START, "model").add_node("tools", ToolNode(tools))
        builder.add_node("model", lambda values: {"messages": [bound.invoke(values["messages"])]})
        return builder.add_conditional_edges(
            "model", lambda values: "tools" if values["messages"][-1].tool_calls else then(values)
        )

    billing = agent("large", [lookup, pay], lambda _: END).add_edge("tools", "model")
    builder = agent("main", TOOLS, lambda values: [Send("review", (n, values["messages"])) for n in range(reviewers)])
    builder.add_node("billing", billing.compile(checkpointer=dice.choice([None, None, True])))
    builder.add_node("review", lambda task: {"reviews": [{"by": model(f"judge{task[0]}").invoke(task[1])}]})
    return builder.add_conditional_edges(
        "tools", lambda values: "billing" if values["messages"][-1].name == "transfer" else "model"
    )


def shown(value: Any) -> Any:
    """Without the random ids of messages."""
    if isinstance(value, BaseMessage):
        return shown({**vars(value), "id": None})
    if isinstance(value, dict):
        return {name: shown(member) for name, member in value.items()}
    return [*map(shown, value)] if isinstance(value, list) else value


class Conversation:
    """A user. Each run gets a new saver."""

    def __init__(self, seed: int, open_saver: Callable[[], Any], thread_id: object) -> None:
        self.script = OpenAIScript(seed)
        self._dice, self._open = random.Random(f"user {seed}"), open_saver
        self._config: Any = {"configurable": {"thread_id": thread_id}, "recursion_limit": 100}
        self._durability = self._dice.choice(["sync", "async", "async", "exit"])
        options = {
            "api_key": "k",
            "base_url": URL,
            "http_client": httpx.Client(transport=self.script.transport),
            "http_async_client": httpx.AsyncClient(transport=self.script.transport),
            "use_responses_api": self._dice.random() < 0.6,
        }
        base = ChatOpenAI(model="main", **options)
        self._builder = application(seed, lambda name: base.model_copy(update={"model_name": name}))

    async def turn(self) -> Any:
        """Returns all that the application sees."""
        graph = self._builder.compile(checkpointer=self._open())
        given, config = self._input(graph)
        try:
            if self._dice.random() < 0.5:
                graph.invoke(given, config, durability=self._durability)
            else:
                await graph.ainvoke(given, config, durability=self._durability)
        except BadRequestError:
            pass
        return self._shown(self._builder.compile(checkpointer=self._open()).get_state(self._config, subgraphs=True))

    def history(self) -> Any:
        graph = self._builder.compile(checkpointer=self._open())
        return [self._shown(state) for state in graph.get_state_history(self._config, limit=8)]

    def _shown(self, state: Any) -> Any:
        inner = [self._shown(task.state) for task in state.tasks if hasattr(task.state, "tasks")]
        step = [state.metadata.get(name) for name in ("source", "step")] if state.metadata else None
        return [shown(state.values), list(state.next), [each.value for each in state.interrupts], step, inner]

    def _input(self, graph: Any) -> tuple[Any, Any]:
        dice, state = self._dice, graph.get_state(self._config)
        if state.interrupts:
            return Command(resume={each.id: words(dice) for each in state.interrupts}), self._config
        if state.next:
            return None, self._config
        if state.values and dice.random() < 0.2:
            if earlier := [each for each in graph.get_state_history(self._config, limit=8) if each.next == ("model",)]:
                return None, {**self._config, **dice.choice(earlier).config}
        if state.values and dice.random() < 0.25:
            edits = [RemoveMessage(state.values["messages"][0].id), AIMessage(words(dice), usage_metadata=IMPORTED)]
            graph.update_state(self._config, {"messages": edits}, as_node="billing")
        text = words(dice)
        file = {"type": "file", "file": {"file_data": PDF, "filename": "a.pdf"}}
        picture = {"type": "image_url", "image_url": {"url": image(dice)}}
        messages: list[Any] = [{"role": "user", "content": dice.choice([text, text, [file], [picture]])}]
        # An intended difference: with "exit" the saver cannot tell input from output.
        if self._durability != "exit" and dice.random() < 0.2:
            messages.insert(0, AIMessage(text, usage_metadata=IMPORTED))
        return {"messages": messages}, self._config


class Oracle(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(AsyncClient())

    async def test_the_provider_gets_what_it_gets_with_the_saver_in_memory(self) -> None:
        for seed in seeds(10):
            dice, memory, name = random.Random(f"play {seed}"), InMemorySaver(), uuid.uuid4()
            thread_id = dice.choice([str(name), name, name.int])
            # No budget shortens a thread.
            open_saver = functools.partial(FastpacaSaver, self.client, settings={"budget": dice.choice([60, 10**6])})
            theirs = Conversation(seed, lambda: memory, thread_id)  # noqa: B023
            ours = Conversation(seed, open_saver, thread_id)
            for _ in range(dice.randint(2, 4)):
                states = await theirs.turn(), await ours.turn()
                # Reviewers run in any order.
                requests = (sorted(each.script.requests, key=operator.itemgetter("model")) for each in (theirs, ours))
                assert_same_requests(seed, *requests)
                assert_same(seed, "state", *states)
            assert_same(seed, "history", theirs.history(), ours.history())
            await assert_billed(seed, ours.script.ledger, self.client, f"langgraph:{thread_id}")

    async def test_a_hit_of_the_cache_of_a_node_is_not_billed_in_another_thread(self) -> None:
        answer = AIMessage("", id=uuid.uuid4().hex, usage_metadata=IMPORTED)
        builder = StateGraph(MessagesState).add_edge(START, "model")
        builder.add_node("model", lambda _: {"messages": answer}, cache_policy=CachePolicy(key_func=lambda _: "same"))
        graph = builder.compile(FastpacaSaver(self.client), cache=InMemoryCache())
        billed = []
        for name in uuid.uuid4().hex, uuid.uuid4().hex:
            await graph.ainvoke({"messages": []}, {"configurable": {"thread_id": name}})
            billed.append(len(await stored_calls(self.client, f"langgraph:{name}")))
        self.assertEqual(billed, [1, 0])

    async def test_cache_tokens_of_other_names_count_and_answers_from_a_cache_do_not(self) -> None:
        def answer(details: dict[str, int], **usage: int) -> AIMessage:
            usage_metadata = {**IMPORTED, "input_token_details": details}
            message = AIMessage("", id=json.dumps(details), response_metadata={"model": "m"})
            return message.model_copy(update={"usage_metadata": {**usage_metadata, **usage}})

        claude = answer({"cache_creation": 0, "ephemeral_5m_input_tokens": 2, "ephemeral_1h_input_tokens": 3})
        flex = answer({"flex_cache_read": 4, "flex": 3})
        writes = [("messages", [ToolMessage("", tool_call_id="c", artifact=claude), flex, answer({}, total_cost=0)])]
        config: Any = {"configurable": {"thread_id": uuid.uuid4().hex, "checkpoint_id": "1"}}
        name = f"langgraph:{config['configurable']['thread_id']}"
        FastpacaSaver(report_usage=False).put_writes(config, writes, "off", "~__pregel_pull, node")
        self.assertEqual(await stored_calls(self.client, name), [])
        for task in "first", "again":
            FastpacaSaver(Client()).put_writes(config, writes, task, "~__pregel_pull, node")
        await assert_billed(0, [Call("m", 7, 1, 0, 5), Call("m", 7, 1, 4)], self.client, name)

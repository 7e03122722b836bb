"""The checkpointer: LangGraph's own conformance tests, graphs, and the cost of a step."""

import operator
import unittest
import uuid
from typing import Annotated, TypedDict

from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.graph import END, START, StateGraph
from langgraph.types import Command, Send, interrupt

import run
from fastpaca import AsyncClient, Client
from fastpaca.langgraph import FastpacaSaver
from proxy import Proxy


@checkpointer_test(name="FastpacaSaver")
async def saver():
    async with AsyncClient() as client:
        yield FastpacaSaver(client, prefix=f"{uuid.uuid4()}:")


class ConformanceTest(unittest.IsolatedAsyncioTestCase):
    async def test_conformance(self) -> None:
        report = await validate(saver)
        results = {name: result for name, result in report.results.items() if result.detected}
        self.assertEqual({name: result.failures for name, result in results.items() if result.failures}, {})
        self.assertEqual(set(results), set(report.results))


FILE = bytes(range(256)) * 8000
"""Longer than a message may be."""


class State(TypedDict, total=False):
    items: Annotated[list, operator.add]
    file: bytes
    answer: str


def thread() -> dict:
    return {"configurable": {"thread_id": str(uuid.uuid4())}}


def one_node(node, saver):
    return (
        StateGraph(State)
        .add_node("node", node)
        .add_edge(START, "node")
        .add_edge("node", END)
        .compile(checkpointer=saver)
    )


class GraphTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.new_client()
        self.saver = FastpacaSaver(self.client)

    def new_client(self, url: str | None = None) -> Client:
        client = Client(url)
        self.addCleanup(client.close)
        return client

    def test_a_graph_waits_for_a_person_and_goes_on_in_another_process(self) -> None:
        config = thread()
        ask = lambda state: {"answer": interrupt("Really?")}
        one_node(ask, self.saver).invoke({"items": [1], "file": FILE}, config)
        graph = one_node(ask, FastpacaSaver(self.new_client()))
        self.assertEqual(graph.get_state(config).tasks[0].interrupts[0].value, "Really?")
        state = graph.invoke(Command(resume="yes"), config)
        self.assertEqual(state, {"items": [1], "file": FILE, "answer": "yes"})

    def test_results_of_many_tasks_survive_a_failure_of_one(self) -> None:
        config, runs = thread(), []

        def work(number: int) -> State:
            runs.append(number)
            if number == 149 and runs.count(number) == 1:
                raise ConnectionError
            return {"items": [number]}

        graph = (
            StateGraph(State)
            .add_node("work", work)
            .add_conditional_edges(START, lambda _: [Send("work", i) for i in range(150)])
            .compile(checkpointer=self.saver)
        )
        with self.assertRaises(ConnectionError):
            graph.invoke({"items": []}, config)
        saved = len(self.saver.get_tuple(config).pending_writes)
        self.assertGreater(saved, 100)
        self.assertEqual(graph.invoke(None, config)["items"], list(range(150)))

    def test_branches_keep_their_values(self) -> None:
        config = thread()
        graph = one_node(lambda state: {"items": [len(state["items"])]}, self.saver)
        graph.invoke({"items": ["a"]}, config)
        first = graph.get_state(config).config
        graph.invoke({"items": ["b"]}, config)
        second = graph.get_state(config).config
        graph.invoke({"items": ["c"]}, first)
        self.assertEqual(graph.get_state(second).values["items"], ["a", 1, "b", 3])
        self.assertEqual(graph.get_state(config).values["items"], ["a", 1, "c", 3])
        self.assertEqual(len(list(graph.get_state_history(config))), 9)

    def test_a_subgraph_has_its_own_checkpoints(self) -> None:
        config = thread()
        inner = (
            StateGraph(State).add_node("ask", lambda state: {"answer": interrupt("?")}).add_edge(START, "ask").compile()
        )
        graph = StateGraph(State).add_node("inner", inner).add_edge(START, "inner").compile(checkpointer=self.saver)
        graph.invoke({"items": [1]}, config)
        self.assertEqual(graph.get_state(config, subgraphs=True).tasks[0].state.next, ("ask",))
        self.assertEqual(graph.invoke(Command(resume="yes"), config)["answer"], "yes")

    def test_a_deleted_thread_is_erased_and_can_begin_again(self) -> None:
        config = thread()
        graph = one_node(lambda state: {"answer": "yes"}, self.saver)
        graph.invoke({"items": ["secret"]}, config)
        self.saver.delete_thread(config["configurable"]["thread_id"])
        context = self.client.context(f"langgraph:{config['configurable']['thread_id']}")
        run.until(
            "the messages to be erased",
            lambda: all(message["parts"] == [] for message in context.messages(include="all")),
        )
        self.assertEqual(graph.invoke({"items": ["new"]}, config), {"items": ["new"], "answer": "yes"})

    def test_a_step_costs_the_same_in_a_long_thread(self) -> None:
        proxy = Proxy()
        self.addCleanup(proxy.close)
        config = thread()
        graph = one_node(lambda state: {"answer": "yes" * 1000}, FastpacaSaver(self.new_client(proxy.url)))
        costs = []
        for _ in range(150):
            before = proxy.bytes, proxy.answers
            graph.invoke({"file": b"a" * 1000}, config)
            costs.append((proxy.bytes - before[0], proxy.answers - before[1]))
        early, late = costs[5], costs[-1]
        self.assertLess(late[0], early[0] * 1.1)
        self.assertLess(late[1], early[1] + 3)

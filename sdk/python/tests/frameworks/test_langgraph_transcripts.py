"""The transcripts of LangGraph's threads, by real graphs."""

import asyncio
import contextlib
import itertools
import json
import operator
import os
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated, TypedDict

import httpx
from langchain_core.messages import AIMessage, HumanMessage, RemoveMessage, ToolMessage
from langgraph.channels.delta import DeltaChannel
from langgraph.channels.transcript import TranscriptChannel
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.graph import START, StateGraph, add_messages
from langgraph.pregel._messages import _messages_delta_reducer
from langgraph.types import Command, Overwrite, interrupt

import fastpaca
import run
from fastpaca import Client
from fastpaca.langgraph import FastpacaSaver
from test_client import new_id

RELEASE = json.loads((run.ROOT / "test/support/releases.json").read_text())["11"]
CHANNELS = {
    "list": add_messages,
    "delta": DeltaChannel(_messages_delta_reducer, snapshot_frequency=5),
    "transcript": TranscriptChannel,
    "appended": operator.add,
}
WITH_IDS = ("list", "delta", "transcript")


def builder(kind="list", name="messages"):
    return StateGraph(TypedDict("State", {name: Annotated[list, CHANNELS[kind]]}))  # noqa: UP013


def echo(state):
    return {"messages": [AIMessage(f"re {state['messages'][-1].content}")]}


def chat(saver, kind="list", node=echo, name="messages"):
    return builder(kind, name).add_node("model", node).add_edge(START, "model").compile(checkpointer=saver)


def thread(name, run_id=None):
    return {"configurable": {"thread_id": name}, "metadata": {"run_id": run_id}}


def ask(text, **fields):
    return {"messages": [HumanMessage(text, **fields)]}


def turns(questions):
    return [text for question in questions for text in (question, f"re {question}")]


def play_released(prefix):
    assert RELEASE in fastpaca.__file__
    for kind, text in itertools.product(CHANNELS, "abcd"):
        chat(FastpacaSaver(prefix=prefix), kind).invoke(ask(text), thread(kind))


class TranscriptTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client, self.prefix = Client(), new_id()
        self.saver = self.new_saver()

    def new_saver(self, on_request=None, **options):
        hooks = {"request": [on_request] if on_request else []}
        return FastpacaSaver(Client(http_client=httpx.Client(event_hooks=hooks)), prefix=self.prefix, **options)

    def messages(self, name, **query):
        rows = self.client.context(self.prefix + name).messages(**query)
        return [row for row in rows if row["role"] in ("user", "assistant", "tool")]

    def texts(self, name, **query):
        return [part["text"] for row in self.messages(name, **query) for part in row["parts"]]

    def assert_only(self, name, texts):
        """No removed message or former content has another text."""
        self.assertEqual(self.texts(name), texts)
        context = self.client.context(self.prefix + name)
        run.until("the erasure", lambda: "erasing" not in context.info())
        self.assertEqual(self.texts(name, include="all"), texts)

    def test_each_message_is_sent_once_and_in_order(self) -> None:
        questions = ["a", "yes", "b", "yes", "yes", "c"]
        for kind, durability in itertools.product(CHANNELS, ("sync", "async", "exit")):
            with self.subTest(name := f"{kind} {durability}"):
                bodies = []
                savers = [self.new_saver(bodies.append), self.new_saver(bodies.append)]
                for saver, text in zip(itertools.cycle(savers), questions, strict=False):
                    chat(saver, kind).invoke(ask(text), thread(name), durability=durability)
                self.assertEqual(self.texts(name), turns(questions))
                self.assertEqual(sum(body.content.count(b'"id":"message:') for body in bodies), 12)

    def test_a_thread_of_the_last_release_gets_it_at_its_next_step(self) -> None:
        with tempfile.TemporaryDirectory(suffix=RELEASE) as folder:
            archive = subprocess.check_output(["git", "archive", RELEASE, "sdk/python/src"], cwd=run.ROOT)
            subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
            env = os.environ | {"PYTHONPATH": f"{folder}/sdk/python/src:{Path(run.__file__).parent}"}
            subprocess.run([sys.executable, __file__, self.prefix], env=env, check=True)
        for kind in CHANNELS:
            with self.subTest(kind):
                self.assertEqual(self.texts(kind), [])
                graph = chat(FastpacaSaver(prefix=self.prefix), kind)
                asyncio.run(graph.ainvoke(ask("e"), thread(kind)))
                self.assertEqual(self.texts(kind), turns("abcde"))

    def test_branches_copies_and_two_writers_add_each_message_once(self) -> None:
        for kind in WITH_IDS:
            with self.subTest(kind), ThreadPoolExecutor() as pool:
                graph = chat(self.saver, kind)
                graph.invoke(ask("a"), thread(kind))
                first = graph.get_state(thread(kind)).config
                graph.invoke(ask("b"), thread(kind))
                graph.invoke(ask("c"), first)
                self.saver.copy_thread(kind, f"{kind} copy")
                graph.invoke(ask("z"), thread(f"{kind} copy"))
                self.assertEqual(self.texts(f"{kind} copy"), turns("abcz"))
                list(pool.map(graph.invoke, map(ask, "de"), [thread(kind)] * 2))
                self.assertCountEqual(self.texts(kind), turns("abcde"))

    def test_it_waits_for_an_interrupted_step_and_has_what_a_subgraph_returns(self) -> None:
        def first(_):
            chat(None).invoke(ask("private"))
            return {"messages": [AIMessage("meanwhile")]}

        inner = chat(None, node=lambda _: {"messages": [AIMessage(f"got {interrupt('Sure?')}")]})
        for kind in WITH_IDS:
            with self.subTest(kind):
                graph = builder(kind).add_node("first", first).add_node("second", inner)
                graph.add_edge(START, "first").add_edge(START, "second")
                graph.compile(checkpointer=self.saver).invoke(ask("a"), thread(kind))
                self.assertEqual(self.texts(kind), ["a"])
                graph.compile(checkpointer=self.new_saver()).invoke(Command(resume="yes"), thread(kind))
                self.assertEqual(self.texts(kind), ["a", "meanwhile", "got yes"])

    def test_tools_files_and_other_spellings_become_parts(self) -> None:
        image = {"type": "image", "base64": b"\x89PNG", "mime_type": "image/png"}
        history = [
            HumanMessage(["Look", image], name="ada"),
            AIMessage("", tool_calls=[{"id": "c", "name": "f", "args": {"x": float("nan")}}]),
            ToolMessage("no", tool_call_id="c", status="error"),
            ("ai", "pair"),
            {"role": "user", "content": "plain", "id": "\n" + "é" * 300},
            17,
        ]
        chat(self.saver, "appended", lambda _: {}, "history").invoke({"history": history}, thread("t"))
        text = lambda value: {"type": "text", "text": value}
        self.assertEqual(
            [(row["role"], row["parts"]) for row in self.messages("t")],
            [
                ("user", [text("Look"), {"type": "image", "data": "iVBORw==", "mime_type": "image/png"}]),
                ("assistant", [text(""), {"type": "tool_call", "id": "c", "name": "f", "args": {"x": "NaN"}}]),
                ("tool", [text("no") | {"tool_call_id": "c", "status": "error"}]),
                ("assistant", [text("pair")]),
                ("user", [text("plain")]),
            ],
        )

    def test_no_checkpoint_fails_for_many_or_odd_messages(self) -> None:
        many, deep = [str(number) for number in range(1100)], json.loads('{"a":' * 70 + "1" + "}" * 70)
        odd = AIMessage("", tool_calls=[{"id": "c", "name": "f", "args": deep}])
        chat(self.saver, node=lambda _: {}).invoke({"messages": [*many, odd]}, thread("t"))
        self.assertEqual(self.texts("t"), [*many, "[Not shown: only the checkpoint has this message.]"])

    def test_another_serializer_writes_none(self) -> None:
        chat(self.new_saver(serde=JsonPlusSerializer())).invoke(ask("a"), thread("t"))
        self.assertEqual(self.texts("t"), [])

    def edit(self, graph, name):
        graph.invoke(ask("trimmed", id="1"), thread(name))
        graph.invoke(ask("secret", id="2"), thread(name))
        graph.update_state(thread(name), {"messages": [RemoveMessage(id="1"), HumanMessage("redacted", id="2")]})

    def test_prune_erases_what_was_removed_or_replaced(self) -> None:
        for kind in WITH_IDS:
            with self.subTest(kind):
                graph = chat(self.saver, kind)
                self.edit(graph, kind)
                self.client.context(self.prefix + kind).patch_message_metadata("message:2", {"vote": "up"})
                for text in "ab":
                    graph.invoke(ask(text), thread(kind))
                kept = ["re trimmed", "redacted", "re secret", *turns("ab")]
                self.assertEqual(self.texts(kind), ["trimmed", *kept])
                times = [row["inserted_at"] for row in self.messages(kind)[1:]]
                self.saver.prune([kind])
                self.assert_only(kind, kept)
                self.assertEqual([row["inserted_at"] for row in self.messages(kind)], times)
                self.assertEqual(self.messages(kind)[1]["metadata"], {"vote": "up"})
                graph.update_state(thread(kind), {"messages": Overwrite([HumanMessage("new", id="3")])})
                self.saver.prune([kind])
                self.assert_only(kind, ["new"])

    def test_a_prune_that_is_interrupted_anywhere_is_completed(self) -> None:
        self.edit(chat(self.saver), "t")
        for calls in itertools.count():
            name, writes = str(calls), []

            def crash(request, calls=calls, writes=writes):
                writes += [request] * (request.method != "GET")
                if len(writes) > calls * 3:
                    raise SystemExit

            self.saver.copy_thread("t", name)
            with contextlib.suppress(SystemExit):
                self.new_saver(crash).prune([name])
            self.saver.prune([name])
            self.assertEqual(self.texts(name), ["re trimmed", "redacted", "re secret"])
            if len(writes) <= calls * 3:
                break

    def test_deleting_a_run_erases_its_messages_and_undoes_its_edits(self) -> None:
        for kind in WITH_IDS:
            with self.subTest(kind):
                graph = chat(self.saver, kind)
                for text in "abcd":
                    graph.invoke(ask(text, id=text), thread(kind, text))
                graph.invoke(ask("changed", id="b"), thread(kind, "edit"))
                for text in "uvwxyz":
                    graph.invoke(ask(text), thread(kind, text))
                self.saver.delete_for_runs(["edit", *"uvwxyz"])
                self.assert_only(kind, turns("abcd"))
                graph.invoke(ask("e"), thread(kind))
                self.assertEqual(self.texts(kind), turns("abcde"))


if __name__ == "__main__":
    play_released(sys.argv[1])

"""The checkpointer's settings, and graphs that continue after ``prune`` and ``delete_for_runs``."""

import itertools
import unittest
from typing import Annotated, TypedDict

import httpx
from langgraph.channels.delta import DeltaChannel
from langgraph.graph import START, StateGraph

from fastpaca import Client
from fastpaca.langgraph import FastpacaSaver
from test_client import new_id
from test_langgraph import one_node

THREAD = {"configurable": {"thread_id": "t"}}


def extend(items, writes):
    return [*items, *itertools.chain(*writes)]


class Deltas(TypedDict):
    items: Annotated[list, DeltaChannel(extend, snapshot_frequency=4)]


class PruningTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client, self.prefix = Client(), new_id()
        self.saver = FastpacaSaver(self.client, prefix=self.prefix, settings=lambda name: {"metadata": {"of": name}})
        self.graph = one_node(lambda _: {"answer": "yes"}, self.saver)

    def play(self, *runs):
        return [self.graph.invoke({"items": [n]}, {**THREAD, "metadata": {"run_id": n}}) for n in runs][-1]

    def test_threads_and_copies_are_found_by_their_metadata(self) -> None:
        self.play("a")
        self.saver.copy_thread("t", "copy")
        for name in ("t", "copy"):
            [found] = self.client.contexts(prefix=self.prefix, metadata={"of": name})
            self.assertEqual((found["id"], found["policy"]["strategy"]), (self.prefix + name, "manual"))

    def test_an_interrupted_prune_is_completed_and_keeps_unchanged_values(self) -> None:
        def crash(request):
            if request.method == "DELETE":
                raise SystemExit

        self.graph.invoke({"file": b"old"}, THREAD)
        self.play(*"ab")
        client = Client(http_client=httpx.Client(event_hooks={"request": [crash]}))
        with self.assertRaises(SystemExit):
            FastpacaSaver(client, prefix=self.prefix).prune(["t"])
        self.saver.prune(["t"])
        roles = sorted(m["role"] for m in self.client.context(self.prefix + "t").messages())
        self.assertEqual(roles, ["checkpoint", "latest", "value", "value"])
        self.assertEqual(self.play("c"), {"items": list("abc"), "file": b"old", "answer": "yes"})

    def test_a_thread_continues_before_a_deleted_run(self) -> None:
        self.play(*"ab")
        self.saver.delete_for_runs(["b"])
        self.assertEqual(self.play("c")["items"], list("ac"))
        self.saver.delete_for_runs(["a", "c"])
        self.assertEqual(self.play("d")["items"], ["d"])

    def test_writes_on_both_sides_of_deleted_runs_stay(self) -> None:
        self.play("a")
        config = self.saver.get_tuple(THREAD).config
        self.saver.put_writes(config, [("answer", 1)], "early")
        self.play(*"bbbbbb")
        self.saver.put_writes(config, [("answer", 2)], "late")
        before = self.saver.get_tuple(config).pending_writes
        self.saver.delete_for_runs(["b"])
        self.saver.copy_thread("t", "copy")
        for name in ("t", "copy"):
            self.assertEqual(self.saver.get_tuple({"configurable": {"thread_id": name}}).pending_writes, before)

    def test_delta_channels_keep_their_history(self) -> None:
        builder = StateGraph(Deltas).add_node("node", lambda _: {}).add_edge(START, "node")
        self.graph = builder.compile(checkpointer=self.saver)
        for name in "abcdef":
            self.play(name)
            self.saver.prune(["t"])
        self.assertLess(len(list(self.saver.list(THREAD))), 10)
        with self.assertRaisesRegex(ValueError, "DeltaChannel"):
            self.saver.delete_for_runs(["e"])
        self.assertEqual(self.play("g")["items"], list("abcdefg"))

    def test_wrong_arguments_are_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "strategy"):
            self.saver.prune(["t"], strategy="all")
        with self.assertRaisesRegex(TypeError, "list"):
            self.saver.prune("thread", strategy="delete")

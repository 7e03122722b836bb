"""Routing, retries and the renewal of drafts, by the vectors that the JavaScript client also follows."""

import itertools
import json
import threading
import unittest
from pathlib import Path
from unittest import mock

import httpx

from fastpaca import Client, FastpacaError

VECTORS = json.loads((Path(__file__).parents[3] / "test/sdk/vectors/vectors.json").read_text("utf-8"))
CALLS = {
    "read": lambda client, name: client.context(name).info(),
    "append": lambda client, name: client.context(name).append({"role": "user", "content": "Hi"}),
    "compact": lambda client, name: client.context(name).compact([]),
    "guarded": lambda client, name: client.context(name).compact([], if_version=1),
    "clear": lambda client, name: client.delete_context(name, purge=True, keep_id=True),
    "follow": lambda client, name: list(client.context(name).draft("d").stream()),
}


def answer_of(name):
    if name in ("lost", "refused"):
        raise (httpx.ReadError if name == "lost" else httpx.ConnectError)(name)
    answer = VECTORS["answers"][name]
    return httpx.Response(answer["status"], headers=answer.get("headers"), json=answer["body"])


def scripted(answer, urls, **options):
    return Client(urls, http_client=httpx.Client(transport=httpx.MockTransport(answer)), **options)


class VectorsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.now = 0
        self.enterContext(mock.patch.multiple("time", monotonic=lambda: self.now, sleep=self.sleep))
        self.enterContext(mock.patch.multiple("random", random=lambda: 0, randrange=lambda _: 0))

    def sleep(self, seconds):
        self.now += seconds

    def test_calls(self) -> None:
        for vector in VECTORS["calls"]:
            with self.subTest(vector["name"]):
                self.play_calls(vector)

    def play_calls(self, vector):
        def answer(request):
            asked.append(request.url.path[1])
            return answer_of(answers[min(len(asked), len(answers)) - 1])

        tokens = itertools.count()
        key = (lambda: f"token-{next(tokens)}") if vector.get("has_tokens") else "key"
        client = scripted(answer, [f"http://127.0.0.1/{node}" for node in vector["nodes"]], api_key=key, retries=3)
        for step in vector["steps"]:
            self.sleep(step.get("after", 0))
            answers, asked, started_at, error = step["answers"], [], self.now, None
            try:
                CALLS[step["call"]](client, step.get("context", "c"))
            except FastpacaError as raised:
                error = f"{raised.code} {raised.outcome}"
                self.assertIn(step.get("says", ""), str(raised))
            expected = (step["asked"], step.get("error"), step.get("seconds", 0))
            self.assertEqual(("".join(asked), error, self.now - started_at), expected)

    def test_drafts(self) -> None:
        for vector in VECTORS["drafts"]:
            with self.subTest(vector["name"]):
                self.play_draft(vector)

    def play_draft(self, vector):
        def answer(request):
            methods.append(request.method)
            return answer_of("open" if self.now < vector.get("from", 25) else vector["answer"])

        self.now, methods, others = 0, [], set(threading.enumerate())
        draft = scripted(answer, "http://127.0.0.1", retries=0).context("c").draft("d")
        draft.open()
        for timer in set(threading.enumerate()) - others:
            timer.join(60)
        found = {"polls": methods.count("GET"), "renewals": methods.count("POST") - 1, "stopped": draft.stopped}
        self.assertEqual(found, {name: vector[name] for name in found})

    def test_chunks(self) -> None:
        self.enterContext(mock.patch("fastpaca._keep_alive.KeepAlive.start"))
        for vector, method in itertools.product(VECTORS["chunks"], ("add", "write")):
            with self.subTest(vector["answer"], method=method):
                self.play_chunk(vector, method)

    def play_chunk(self, vector, method):
        def answer(request):
            return answer_of("open" if request.url.path.endswith("/drafts") else vector["answer"])

        on_stop = mock.Mock()
        with scripted(answer, "http://127.0.0.1", retries=0) as client:
            draft = client.context("c").draft("d", on_stop=on_stop)
            with self.assertRaises(FastpacaError):
                getattr(draft, method)("chunk")
                draft.open()
        self.assertEqual((draft.stopped, on_stop.call_count), (vector["stopped"], int(vector["stopped"])))

    def test_the_writers_own_finish_is_no_stop(self) -> None:
        def answer(request):
            if request.method == "GET":
                is_finishing.wait(60)
                return answer_of("ended")
            if request.url.path.endswith("/finish"):
                is_finishing.set()
                for timer in set(threading.enumerate()) - others:
                    timer.join(60)
            return answer_of("open")

        is_finishing, others = threading.Event(), set(threading.enumerate())
        draft = scripted(answer, "http://127.0.0.1").context("c").draft("d")
        draft.finish({"role": "assistant", "content": "Hi"})
        self.assertFalse(draft.stopped)

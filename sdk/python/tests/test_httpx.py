"""Proxies, transports, hooks and mocks of httpx, and the choice of a node."""

import asyncio
import itertools
import json
import os
import socket
import threading
import unittest
import zlib
from unittest import mock

import httpx
import respx

import run
from fastpaca import AsyncClient, Client, FastpacaError, _keep_alive, _nodes
from fastpaca.langgraph import FastpacaSaver
from fastpaca.openai_agents import FastpacaSession
from proxy import Proxy
from test_client import new_id

HI = {"role": "user", "content": "hi"}


def mocked(handler, urls=None, **options):
    return Client(urls, http_client=httpx.Client(transport=httpx.MockTransport(handler)), **options)


class HttpxTest(unittest.TestCase):
    def test_asynchronous_adapters_use_the_proxy_and_hooks_of_a_blocking_client(self) -> None:
        proxy, seen = Proxy(), []
        self.addCleanup(proxy.close)
        hooks = {"response": [lambda response: seen.append(response.status_code)]}
        with httpx.Client(proxy=proxy.url, event_hooks=hooks) as http:
            with Client(http_client=http) as client:
                asyncio.run(FastpacaSession(new_id(), client).add_items([HI]))
            self.assertFalse(http.is_closed)
        self.assertEqual(seen, [201])
        self.assertGreater(proxy.bytes, 0)

    def test_proxies_of_the_environment_and_credentials_of_the_url_are_ignored(self) -> None:
        proxy = Proxy()
        self.addCleanup(proxy.close)
        with mock.patch.dict(os.environ, http_proxy=proxy.url, no_proxy=""):
            Client(run.server.url.replace("//", "//a:b@")).context(new_id()).append(HI)
        self.assertEqual(proxy.bytes, 0)

    def test_respx_mocks_both_clients(self) -> None:
        with respx.mock(base_url=run.server.url) as routes:
            routes.get("/v1/contexts/a").respond(json={"version": 7})
            self.assertEqual(Client().context("a").info(), {"version": 7})
            self.assertEqual(asyncio.run(AsyncClient().context("a").info()), {"version": 7})

    def test_dots_in_ids_address_nothing_else(self) -> None:
        paths = []
        client = mocked(lambda request: paths.append(request.url.raw_path) or httpx.Response(204))
        client.context(".").draft("..").delete()
        self.assertEqual(paths, [b"/v1/contexts/%2E/drafts/%2E%2E"])

    def test_the_timeout_covers_an_endless_answer_and_a_silent_node(self) -> None:
        endless = httpx.Response(200, headers={"content-type": "application/json"}, content=itertools.repeat(b" "))
        with self.assertRaisesRegex(FastpacaError, "timed out"):
            mocked(lambda _: endless, timeout=0.05, retries=0).context("a").info()
        with socket.create_server(("127.0.0.1", 0)) as silent, self.assertRaises(FastpacaError) as raised:
            client = AsyncClient(f"http://127.0.0.1:{silent.getsockname()[1]}", timeout=0.05, retries=0)
            asyncio.run(client.context("a").append(HI))
        self.assertEqual(raised.exception.code, "unreachable")

    def test_a_stream_may_be_silent_for_longer_than_the_timeout(self) -> None:
        chat, answers = Client().context(new_id()), []
        chat.append(HI)
        client = Client(timeout=0.2, http_client=httpx.Client(event_hooks={"response": [answers.append]}))
        with client.context(chat.id).stream(cursor=1) as stream:
            next(stream)
            threading.Timer(0.5, chat.append, [HI]).start()
            next(stream)
        self.assertEqual(len(answers), 1)

    def test_a_resuming_stream_waits_twice_as_long_after_each_timeout(self) -> None:
        script = iter(["rewound", "hang", "down", "hang", "hang", "hang", "rewound", "hang", "purged"])
        waited = []

        def answer(request):
            kind = next(script)
            if kind == "down":
                raise httpx.ConnectTimeout("lost")
            if kind == "hang":
                waited.append(request.extensions["timeout"]["read"])
                # The second is what asyncio raises.
                raise httpx.ReadTimeout("no answer") if len(waited) % 2 else TimeoutError()
            frame = json.dumps({"type": kind, "version": 1})
            return httpx.Response(200, headers={"content-type": "text/event-stream"}, text=f"data: {frame}\n\n")

        with mock.patch("fastpaca._transport.BACKOFF", 0), mocked(answer).context("c").stream(cursor=0) as stream:
            self.assertEqual([frame["type"] for frame in stream], ["rewound", "rewound", "purged"])
        self.assertEqual(waited, [6, 12, 24, 30, 6])

    def test_a_stream_continues_on_a_new_connection_after_a_silence(self) -> None:
        chat, requests = Client().context(new_id()), []
        chat.append(HI)

        def count(request: httpx.Request) -> None:
            requests.append(request)
            if len(requests) == 2:
                chat.append(HI)

        client = Client(http_client=httpx.Client(event_hooks={"request": [count]}))
        with mock.patch("fastpaca._transport.SILENCE_MAX", 0.2), client.context(chat.id).stream(cursor=1) as stream:
            self.assertEqual(next(frame["seq"] for frame in stream if frame["type"] == "message"), 2)

    def test_each_node_of_the_environment_is_asked_again_20_times_for_30_seconds_each(self) -> None:
        for status in (429, 503):
            seen = mock.Mock(side_effect=lambda _, status=status: httpx.Response(status, json={"error": "busy"}))
            urls = mock.patch.dict(os.environ, FASTPACA_URL=f"{run.server.url}/a,{run.server.url}/b")
            with urls, mock.patch("time.sleep"), self.assertRaises(FastpacaError):
                mocked(seen).access()
            self.assertEqual((seen.call_count, seen.call_args[0][0].extensions["timeout"]["read"]), (42, 30))

    def test_a_silent_writer_has_15_minutes(self) -> None:
        self.assertEqual(_keep_alive.SILENCE_MAX, 900)

    def test_compact_with_passes_its_options_and_gives_back_the_piece_after_100(self) -> None:
        answer = {"stored": False, "piece": None, "messages": [], "has_files": False}
        seen = mock.Mock(side_effect=lambda _: httpx.Response(200, json=answer))
        chat = mocked(seen).context("c")
        self.assertEqual((chat.compact_with(self.fail), seen.call_count), (False, 1))
        answer.update(stored=True, piece="p")
        for options in ({}, {"keep_ratio": 0, "ttl_seconds": 8, "piece_tokens": 50}):
            summarise = mock.Mock(return_value="short")
            self.assertEqual((chat.compact_with(summarise, **options), summarise.call_count), (True, 100))
            last, release = (json.loads(call[0][0].content) for call in seen.call_args_list[-2:])
            self.assertEqual(last, {"keep_ratio": 0.3, "ttl_seconds": 120, **options, "piece": "p", "text": "short"})
            self.assertEqual(release, {"piece": "p"})

    def test_wrong_options_are_refused(self) -> None:
        with self.assertRaisesRegex(TypeError, "httpx.AsyncClient"):
            AsyncClient(http_client=httpx.Client())
        with self.assertRaisesRegex(TypeError, "Pass a Client"):
            FastpacaSaver(AsyncClient(http_client=httpx.AsyncClient)).delete_thread("a")
        with self.assertRaisesRegex(ValueError, "line breaks"):
            Client(api_key="a\nb").context("a").info()


class RoutingTest(unittest.TestCase):
    def setUp(self) -> None:
        self.leader, self.down, self.limiting = "b", None, None
        self.chat = mocked(self.answer, [f"http://{name}.test" for name in "abc"]).context("é/1")

    def answer(self, request):
        node = request.url.host[0]
        self.asked += node
        if node == self.down:
            raise httpx.ConnectError("refused")
        if node == self.limiting:
            self.limiting = None
            return httpx.Response(429, json={"error": "rate_limited", "message": "Slow down."})
        headers = {"fastpaca-node": node, "fastpaca-leader": self.leader} if self.leader else {}
        return httpx.Response(201, json={}, headers=headers)

    def append(self):
        self.asked = ""
        for _ in range(6):
            self.chat.append(HI)
        return self.asked

    def test_calls_follow_the_leader(self) -> None:
        for self.leader in "bca":
            self.assertEqual(self.append()[2:], self.leader * 4)
        self.assertEqual(_nodes.group_of("/contexts/%C3%A9%2F1/messages"), zlib.crc32("é/1".encode()) % 256)

    def test_a_failing_leader_is_avoided_while_others_still_name_it(self) -> None:
        self.append()
        self.down = "b"
        with mock.patch("time.monotonic", return_value=1.0):
            self.assertEqual(self.append().count("b"), 1)

    def test_a_rate_limit_does_not_turn_calls_away_from_the_leader(self) -> None:
        self.append()
        self.limiting = "b"
        self.assertEqual(self.append(), "bcbbbbb")

    def test_calls_stay_with_one_node_if_the_leader_has_no_configured_address(self) -> None:
        for self.leader in (None, "d"):
            self.assertEqual(len(set(self.append()[3:])), 1)

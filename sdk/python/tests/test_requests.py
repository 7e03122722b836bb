"""The requests that the client sends, against scripted answers."""

import inspect
import json
import os
import re
import unittest
from collections.abc import Iterator
from unittest import mock

import httpx

from fastpaca import Client, FastpacaError

EMPTY = {name: [] for name in ("messages", "contexts", "results", "window")} | {"offset": 0, "stop": False}
EMPTY |= dict.fromkeys(("next_seq", "next_to_seq", "next_cursor"))


def scripted(answers):
    """A client, its context, and the requests so far. ``answers`` is the ``side_effect`` of a mock."""
    handler, sent = mock.Mock(side_effect=answers), []
    http = httpx.Client(transport=httpx.MockTransport(handler), event_hooks={"request": [sent.append]})
    client = Client("http://127.0.0.1", retries=1, http_client=http)
    return client, client.context("c"), sent


def empty(request):
    return httpx.Response(204) if request.url.path.endswith("/stream") else httpx.Response(200, json=EMPTY)


class RequestsTest(unittest.TestCase):
    def test_every_option_reaches_the_node_under_its_name(self) -> None:
        client, chat, sent = scripted(empty)
        special = {"limit": 7, "metadata": {"k": "v"}, "window": {"full": "w"}}
        methods = [
            *(client.contexts, client.search, client.delete_context, client.erase_contexts, client.create_token),
            *(chat.append, chat.window, chat.messages, chat.get_tail, chat.find, chat.get, chat.replace, chat.remove),
            *(chat.rewind, chat.fork, chat.compact, chat.claim, chat.usage, chat.costs, chat.stream),
            *(chat.draft("d").finish, chat.draft("d").stream),
        ]
        for method in methods:
            parameters = inspect.signature(method).parameters.values()
            options = {p.name: special.get(p.name, p.name.upper()) for p in parameters if p.kind is p.KEYWORD_ONLY}
            result = method(*("a" for p in parameters if p.name not in options), **options)
            self.assertEqual(list(result) if isinstance(result, Iterator) else [], [])
            request = re.sub(r"[\W_]", "", f"{sent[-1].url}{sent[-1].headers}{sent[-1].content}")
            for option in options.items():
                self.assertIn(re.sub(r"[\W_]", "", str(option)), request, method.__name__)

    def test_only_a_write_that_is_safe_to_repeat_is_repeated_after_a_lost_answer(self) -> None:
        for options, attempts in (({}, 1), ({"if_version": 1}, 2), ({"claim": "c"}, 2)):
            _, chat, sent = scripted([httpx.ReadError("lost"), httpx.Response(409, json={"error": "", "message": ""})])
            with self.assertRaises(FastpacaError) as raised:
                chat.compact([], **options)
            self.assertEqual((len(sent), raised.exception.outcome), (attempts, "unknown"), options)

    def test_a_write_whose_answer_was_lost_is_repeated_with_its_age(self) -> None:
        _, chat, sent = scripted([httpx.ReadError("lost"), httpx.Response(201, json={"seq": 1, "version": 1})])
        chat.append({"role": "user", "content": "hi"})
        self.assertEqual([request.headers.get("fastpaca-retry-age", "").isdigit() for request in sent], [False, True])

    def test_appends_and_reads_are_repeated_early_six_times_unless_the_nodes_are_slow(self) -> None:
        clock = mock.Mock(return_value=0.0)

        def waits_of(call, latency):
            """The time limit of each attempt, if an answer takes so long."""
            waits.clear()
            latencies.append(latency)
            with mock.patch("time.monotonic", clock), mock.patch("time.sleep") as sleep:
                call()
            sleep.assert_not_called()
            return list(waits)

        def answer(request):
            waits.append(request.extensions["timeout"]["read"])
            clock.return_value += min(waits[-1], latencies[-1])
            if latencies[-1] > waits[-1]:
                raise httpx.ReadTimeout("silent")
            return empty(request)

        waits, latencies = [], []
        http = httpx.Client(transport=httpx.MockTransport(answer))
        chat = Client("http://127.0.0.1", http_client=http).context("c")
        patient = Client("http://127.0.0.1", timeout=60, http_client=http).context("c")
        self.assertEqual([waits_of(call, 0) for call in (chat.window, chat.info, chat.get_tail)], [[2], [0.75], [0.75]])
        self.assertEqual(waits_of(lambda: chat.append({"role": "user", "content": "a"}), 2), [0.75] * 6 + [30])
        self.assertEqual(waits_of(lambda: chat.append({"role": "user", "content": "a" * 70_000}), 2), [30])
        self.assertEqual((waits_of(chat.costs, 2), waits_of(patient.window, 2)), ([30], [60]))
        # Fast calls between slow ones do not bring the short wait back, but five minutes without a slow one do.
        self.assertEqual([waits_of(chat.window, latency) for latency in (0, 0, 2, 0)], [[4]] * 4)
        clock.return_value += 300
        self.assertEqual([waits_of(chat.window, 0) for _ in range(2)], [[4], [0.75]])

    def test_a_list_waits_for_retry_after_and_follows_its_cursor_with_the_first_key(self) -> None:
        pages = [httpx.Response(200, json={"contexts": [n], "next_cursor": c}) for n, c in ((1, "next"), (2, None))]
        with mock.patch.dict(os.environ, FASTPACA_API_KEY="new,old"), mock.patch("time.sleep") as sleep:
            client, _, sent = scripted([httpx.Response(503, headers={"retry-after": "50"}), *pages])
            self.assertEqual(list(client.contexts()), [1, 2])
        self.assertGreater(sleep.call_args[0][0], 2)
        self.assertEqual((sent[2].url.params["cursor"], sent[2].headers["authorization"]), ("next", "Bearer new"))

    def test_a_draft_opens_with_its_settings_and_sends_1000_chunks_a_call(self) -> None:
        _, chat, sent = scripted(lambda _: httpx.Response(200, json={**EMPTY, "offset": len(sent)}))
        with chat.draft("d", metadata={"k": "v"}, ttl_seconds=9) as draft:
            draft.add(*range(1001))
        opened, *added = (json.loads(request.content) for request in sent if request.method == "POST")
        self.assertEqual(opened, {"id": "d", "metadata": {"k": "v"}, "ttl_seconds": 9})
        self.assertEqual(added, [{"offset": 1, "chunks": list(range(1000))}, {"offset": 2, "chunks": [1000]}])

    def test_a_stream_repeats_nothing_after_a_reconnect_and_ends_with_its_context(self) -> None:
        def connection(*frames):
            text = "".join(f"data: {json.dumps(frame)}\n\n" for frame in frames) + 'data: {"torn'
            return httpx.Response(200, headers={"content-type": "text/event-stream"}, text=text)

        state, message, gap = {"type": "context"}, {"type": "message", "version": 4}, {"type": "gap", "actual": 9}
        first = {"type": "draft", "draft": "d", "offset": 0, "chunks": ["a"]}
        ended = {"type": "draft_ended", "draft": "d"}
        for last in ({"type": "tombstoned", "version": 9}, {"type": "purged", "version": 9}):
            again = connection(state, first, first | {"chunks": ["a", "b"]}, ended, gap)
            info = httpx.Response(200, json={"version": 3})
            _, chat, sent = scripted([info, connection(state, message, first), again, connection(ended, last)])
            rest = first | {"offset": 1, "chunks": ["b"]}
            self.assertEqual(list(chat.stream(drafts=True)), [state, message, first, rest, ended, gap, last])
            self.assertEqual([request.url.params["cursor"] for request in sent[1:]], ["3", "4", "8"])

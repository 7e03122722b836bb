"""``draft.write``: chunks are stored in the background, and drafts share calls. The node is real; its calls are seen."""

import asyncio
import contextvars
import gc
import inspect
import json
import os
import pickle
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple
from unittest import mock

import httpx

import run
from fastpaca import AsyncClient, Client, FastpacaError, _sender
from test_client import new_id
from test_sharing import forked

ANSWER = {"role": "assistant", "content": "Done"}
SHARED = "/v1/drafts"


def setUpModule() -> None:
    # Each test ends with a collection, which need not walk the objects of all frameworks.
    gc.freeze()


class Add(NamedTuple):
    path: str
    body: Any
    request: httpx.Request


async def until(condition) -> None:
    await asyncio.to_thread(run.until, "a condition", condition)


async def done(result):
    """The result of a call of either client."""
    return await result if inspect.isawaitable(result) else result


def refusal(status: int, code: str) -> httpx.Response:
    return httpx.Response(status, json={"error": code, "message": code})


class Watched(unittest.IsolatedAsyncioTestCase):
    kind: Any = AsyncClient

    async def asyncSetUp(self) -> None:
        self.adds: list[Add] = []
        self.gate = threading.Event()
        self.gate.set()
        self.answer = lambda add: None
        self.reader = self.enterContext(Client())
        self.enterContext(self.assertNoLogs("asyncio", "ERROR"))
        blocking, asynchronous = httpx.HTTPTransport.handle_request, httpx.AsyncHTTPTransport.handle_async_request

        def see(request):
            if b'"chunks"' in request.content:
                self.adds.append(add := Add(request.url.path, json.loads(request.content), request))
                return add

        def handle(transport, request):
            add = see(request)
            return (add and self.gate.wait(60) and self.answer(add)) or blocking(transport, request)

        async def handle_async(transport, request):
            if (add := see(request)) and not self.gate.is_set():
                await until(self.gate.is_set)
            return (add and self.answer(add)) or await asynchronous(transport, request)

        self.enterContext(mock.patch.object(httpx.HTTPTransport, "handle_request", handle))
        self.enterContext(mock.patch.object(httpx.AsyncHTTPTransport, "handle_async_request", handle_async))
        self.client = self.kind()
        self.chat = self.client.context(new_id())
        await done(self.chat.update())

    async def asyncTearDown(self) -> None:
        self.gate.set()
        await self.close(self.client)
        self.assertEqual([t for t in asyncio.all_tasks() if "Sender" in repr(t)], [])
        await until(lambda: all(t.name != "fastpaca-write" for t in threading.enumerate()))
        gc.collect()

    async def close(self, client) -> None:
        await done(client.close() if isinstance(client, Client) else client.aclose())

    def hold(self) -> None:
        """No interval ends in this test."""
        self.enterContext(mock.patch.object(_sender, "INTERVAL", 3600))

    def sent(self) -> list[Any]:
        return [add.body.get("chunks") or [each["chunks"] for each in add.body["adds"]] for add in self.adds]

    def stored(self, draft, chat=None, client=None) -> list[Any]:
        """Ends the draft."""
        own = (client or self.reader).context((chat or self.chat).id).draft(draft.id)
        own.add("end")
        with own.stream() as chunks:
            found = list(iter(chunks.__next__, "end"))
        own.delete()
        return found

    async def begun(self, chat=None, **options):
        """A draft whose first chunk is stored."""
        draft = (chat or self.chat).draft(**options)
        await done(draft.write("first"))
        await done(draft.open())
        return draft


class AsyncWriteTest(Watched):
    async def test_the_first_chunk_goes_at_once_and_later_ones_together(self) -> None:
        self.hold()
        self.gate.clear()
        draft, mutable = self.chat.draft(), {"n": 1}
        await done(draft.write("a"))
        await until(lambda: self.adds)
        await done(draft.write(mutable))
        mutable["n"] = 2
        self.gate.set()
        await done(draft.write("c", "\ud83d"))
        await done(draft.add("d"))
        await done(draft.write("e"))
        await done(draft.open())
        self.assertEqual(self.sent(), [["a"], [{"n": 1}, "c", "\ud83d"], ["d"], ["e"]])
        self.assertEqual(self.stored(draft), ["a", {"n": 1}, "c", "\ud83d", "d", "e"])

    async def test_a_chunk_waits_for_the_interval_and_none_after_quiet(self) -> None:
        self.hold()
        draft = await self.begun()
        await done(draft.write("waits"))
        await done(self.chat.info())
        self.assertEqual(self.sent(), [["first"]])
        await done(draft.open())
        later = _sender.time.monotonic() + 3600
        with mock.patch.object(_sender, "time", mock.Mock(monotonic=lambda: later)):
            await until(lambda: all(t.name != "fastpaca-write" for t in threading.enumerate()))
            await done(draft.write("goes"))
            await until(lambda: self.sent()[-1] == ["goes"])

    async def test_finish_the_end_of_a_block_and_close_send_what_waits(self) -> None:
        self.hold()
        ends = (lambda d: d.finish(ANSWER), lambda d: (getattr(d, "__exit__", None) or d.__aexit__)())
        for end in (*ends, lambda _: self.close(self.client)):
            draft = await self.begun()
            await done(draft.write("last"))
            await done(end(draft))
            self.assertEqual(self.sent()[-1], ["last"])
        await done(draft.write("after close"))
        await done(draft.open())
        self.assertEqual(self.stored(draft), ["first", "last", "after close"])
        self.assertEqual(list(self.reader.context(self.chat.id).draft("latest").stream()), [])

    async def test_bad_json_and_an_ended_draft_fail_in_write(self) -> None:
        draft = await self.begun()
        for bad, error in ((object(), TypeError), (float("nan"), ValueError)):
            with self.assertRaises(error):
                await done(draft.write("good", bad))
        await done(draft.finish(ANSWER))
        self.assertEqual(self.sent(), [["first"]])
        with self.assertRaises(FastpacaError) as raised:
            await done(draft.write("late"))
        self.assertEqual(raised.exception.code, "draft_ended")

    async def test_write_waits_above_1000_chunks(self) -> None:
        self.hold()
        draft = await self.begun()
        self.gate.clear()
        await done(draft.write(*range(1000)))
        is_async = self.kind is AsyncClient
        more = asyncio.ensure_future(draft.write(1000) if is_async else asyncio.to_thread(draft.write, 1000))
        await until(lambda: len(self.adds) == 2)
        self.assertFalse(more.done())
        self.gate.set()
        await more
        await done(draft.open())
        self.assertEqual(self.sent()[1:], [list(range(1000)), [1000]])

    async def test_a_lost_chunk_fails_the_next_calls_and_finish_unless_it_was_too_large(self) -> None:
        self.hold()
        draft = await self.begun()
        self.reader.context(self.chat.id).draft(draft.id).add("of another writer")
        await done(draft.write("b"))
        for call in (draft.open, lambda: draft.write("c"), lambda: draft.add("c"), lambda: draft.finish(ANSWER)):
            with self.assertRaises(FastpacaError) as raised:
                await done(call())
            self.assertEqual(raised.exception.code, "conflict")
        await done(draft.delete())

        draft = await self.begun()
        await done(draft.write("x" * 5_000_000, "dropped"))
        self.assertEqual((await done(draft.finish(ANSWER)))["seq"], 1)
        self.assertNotIn(["dropped"], self.sent())

    async def test_a_refused_key_is_renewed_once(self) -> None:
        keys = [os.environ.get("FASTPACA_API_KEY", "")]
        client = self.kind(api_key=lambda: keys[-1])
        draft = await self.begun(client.context(self.chat.id))
        self.answer = lambda add: (
            "ended" in add.request.headers.get("authorization", "") and refusal(401, "unauthorized")
        )
        self.hold()
        keys.append("ended")
        await done(draft.write("a"))
        keys.pop()
        await done(draft.write("b"))
        await done(draft.open())
        self.assertEqual(self.stored(draft), ["first", "a", "b"])
        draft = await self.begun(client.context(self.chat.id))
        keys.append("ended")
        with self.assertRaisesRegex(FastpacaError, "unauthorized"):
            await done(draft.add("c"))
        await self.close(client)

    async def test_a_node_that_hangs_is_left_soon_unless_a_chunk_is_large(self) -> None:
        draft = await self.begun()
        await done(draft.add("x" * 70_000))
        self.assertEqual([add.request.extensions["timeout"]["read"] for add in self.adds], [6, 30])

    async def test_a_stop_is_heard_and_a_failing_on_stop_costs_no_answer(self) -> None:
        on_stop = mock.Mock(side_effect=KeyError)
        draft = await self.begun(on_stop=on_stop)
        self.reader.context(self.chat.id).draft(draft.id).stop()
        with self.assertLogs("fastpaca", "ERROR") as logs:
            await done(draft.write("b"))
            await until(lambda: logs.output)
        await done(draft.write("c"))
        await done(draft.finish(ANSWER))
        self.assertEqual((draft.stopped, on_stop.call_count), (True, 1))

    async def test_a_pickled_draft_continues_after_the_chunks_that_wait(self) -> None:
        self.hold()
        draft = await self.begun()
        await done(draft.write("b"))
        pickled = pickle.dumps(draft)
        await done(draft.open())
        await done(pickle.loads(pickled).add("c"))
        self.assertEqual(self.stored(draft), ["first", "b", "c"])

    async def test_each_call_has_the_key_and_the_variables_of_its_writer(self) -> None:
        user, local = contextvars.ContextVar("user"), threading.local()

        def sign(request):
            request.headers["x-user"] = user.get()
            return request

        http = httpx.AsyncClient if self.kind is AsyncClient else httpx.Client
        client = self.kind(api_key=lambda: local.key, http_client=lambda: http(auth=sign))
        local.key, drafts = run.KEY, {}
        for name in "ab":
            user.set(name)
            drafts[name] = client.context(self.chat.id).draft(name)
            await done(drafts[name].add(name))
            await done(drafts[name].write(name))
            await done(drafts[name].open())
        for name, draft in drafts.items():
            user.set(name)
            await done(draft.write(name))
        await until(lambda: len(self.adds) == 6)
        self.assertEqual([[add.request.headers["x-user"]] for add in self.adds], self.sent())
        for draft in drafts.values():
            await done(draft.finish(ANSWER))
        await self.close(client)


class BlockingWriteTest(AsyncWriteTest):
    kind = Client

    async def test_threads_keep_their_order_in_own_drafts_and_in_a_common_one(self) -> None:
        common = self.chat.draft()

        def write(thread):
            chat = self.client.context(new_id())
            chat.update()
            draft = chat.draft()
            for n in range(1500):
                draft.write(n)
                common.write([thread, n])
            draft.open()
            return self.stored(draft, chat)

        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(list(pool.map(write, range(8))), [list(range(1500))] * 8)
        common.open()
        found = sorted(self.stored(common), key=lambda chunk: chunk[0])
        self.assertEqual(found, [[thread, n] for thread in range(8) for n in range(1500)])

    async def test_a_forked_child_continues_after_the_chunks_that_wait(self) -> None:
        self.hold()
        draft = await self.begun()
        draft.write("b")
        self.assertEqual(forked(1, lambda _: draft.write("c") or draft.open()), [None])
        draft.open()
        self.assertEqual(self.stored(draft), ["first", "b", "c"])

    async def test_on_stop_may_finish_the_draft(self) -> None:
        finished = []
        draft = await self.begun(on_stop=lambda: finished.append(draft.finish(ANSWER)))
        self.chat.draft(draft.id).stop()
        draft.write("b")
        await until(lambda: finished)


class TasksTest(Watched):
    async def test_a_cancelled_wait_and_cancelled_tasks_lose_no_chunk(self) -> None:
        draft = await self.begun()
        self.gate.clear()
        await draft.write("b")
        opening = asyncio.create_task(draft.open())
        await until(lambda: len(self.adds) == 2)
        opening.cancel()
        await draft.write("c")
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        self.gate.set()
        await draft.open()
        self.assertEqual(self.stored(draft), ["first", "b", "c"])

    async def test_another_loop_and_a_copy_continue_a_draft_that_was_not_open_yet(self) -> None:
        draft = self.chat.draft()
        for chunk in "ab":
            await asyncio.to_thread(asyncio.run, draft.write(chunk))
        await draft.open()
        self.assertEqual(self.stored(draft), ["a", "b"])

        draft = self.chat.draft()
        await draft.write("a")
        pickled = pickle.dumps(draft)
        await draft.open()
        await pickle.loads(pickled).add("b")
        self.assertEqual(self.stored(draft), ["a", "b"])

    async def test_delete_does_not_overtake_the_opening_call(self) -> None:
        draft = self.chat.draft()
        await draft.write("a")
        await draft.delete()
        await self.client.aclose()
        self.assertEqual(await self.chat._get("/drafts", {}), {"drafts": []})


class SharedCallsTest(Watched):
    async def write_together(self, drafts, chunks) -> list[Any]:
        """The calls that store one chunk of each draft."""
        self.adds.clear()
        for draft, chunk in zip(drafts, chunks, strict=True):
            await draft.write(chunk)
        await until(lambda: not any(draft._outbox.batches for draft in drafts))
        return self.sent()

    def wait_for_shared_calls(self) -> None:
        """On a busy machine, the adds of a call that timed out would be repeated one by one."""
        self.enterContext(mock.patch.object(_sender, "SHARED_TIMEOUT", 60))

    async def test_drafts_share_a_call_unless_a_batch_is_large(self) -> None:
        self.wait_for_shared_calls()
        drafts, large = [await self.begun() for _ in range(3)], "x" * 17_000
        await self.chat.draft(drafts[1].id).stop()
        self.assertCountEqual(await self.write_together(drafts, ["a", "b", large]), [[["a"], ["b"]], [large]])
        self.assertEqual([draft.stopped for draft in drafts], [False, True, False])
        self.assertEqual([self.stored(draft) for draft in drafts], [["first", each] for each in ("a", "b", large)])

    async def test_a_call_has_at_most_256_adds_and_1_mib(self) -> None:
        self.wait_for_shared_calls()
        chats = [self.client.context(new_id()) for _ in range(257)]
        await asyncio.gather(*(chat.update() for chat in chats))
        drafts = await asyncio.gather(*map(self.begun, chats))
        self.assertCountEqual(map(len, await self.write_together(drafts, range(257))), [256, 1])
        await self.write_together(drafts[:80], ["x" * 15_000] * 80)
        self.assertEqual([(add.path, len(add.request.content) <= 1 << 20) for add in self.adds], [(SHARED, True)] * 2)

    async def test_a_refused_add_gets_its_error_by_its_own_route(self) -> None:
        self.wait_for_shared_calls()
        kept, ended = await self.begun(), await self.begun()
        await self.chat.draft(ended.id).delete()
        self.assertEqual(await self.write_together([kept, ended], "ab"), [[["a"], ["b"]], ["b"]])
        with self.assertRaises(FastpacaError) as raised:
            await ended.write("c")
        self.assertEqual((raised.exception.code, raised.exception.status), ("draft_ended", 409))
        self.assertEqual(self.stored(kept), ["first", "a"])

    async def test_a_shared_call_is_tried_once_and_a_lost_answer_repeats_nothing(self) -> None:
        drafts = [await self.begun(), await self.begun()]

        def lose(add):
            if add.path == SHARED:
                with httpx.Client(trust_env=False) as http:
                    self.answer = lambda add: None
                    http.post(add.request.url, headers=add.request.headers, content=add.request.content).json()[
                        "results"
                    ]
                raise httpx.ReadTimeout("lost")

        self.answer = lose
        await self.write_together(drafts, "ab")
        self.assertEqual(self.adds[0].request.extensions["timeout"]["read"], 2)
        self.answer = lambda add: refusal(503, "unavailable") if add.path == SHARED else None
        self.assertCountEqual(await self.write_together(drafts, "cd"), [[["c"], ["d"]], ["c"], ["d"]])
        self.assertEqual([self.stored(draft) for draft in drafts], [["first", "a", "c"], ["first", "b", "d"]])

    async def test_only_equal_keys_tenants_and_leaders_share(self) -> None:
        key = contextvars.ContextVar("key", default=run.KEY)
        client = AsyncClient([run.server.url, f"http://localhost:{run.server.port}"], key.get)
        writers = {}
        for name in ("plain", "tenant", "key", "leader"):
            for twin in "12":
                # The second leader's context is in a group of its own.
                context_id = "leader" if name == "leader" else "writers"
                chat = (client.for_tenant("acme") if name == "tenant" else client).context(context_id)
                await chat.update()
                writers[name + twin] = await self.begun(chat)
        token = (await client.create_token("writers", rights=["write"]))["token"]
        nodes = client._transport._nodes
        leader = writers["leader1"]._address[0]
        self.enterContext(mock.patch.object(nodes, "first", lambda group, may_probe: int(group == leader)))
        self.answer = lambda add: httpx.Response(200, json={"results": [{"offset": 2, "stop": False}] * 2})
        self.adds.clear()
        for name, draft in writers.items():
            key.set(token if name.startswith("key") else run.KEY)
            await draft.write(name)
        await until(lambda: len(self.adds) >= 4)
        found = [
            (chunks, headers["authorization"][7:], headers.get("fastpaca-tenant"), add.request.url.host)
            for add, chunks in zip(self.adds, self.sent(), strict=True)
            for headers in [add.request.headers]
        ]
        expected = [
            ([["plain1"], ["plain2"]], run.KEY, None, "127.0.0.1"),
            ([["tenant1"], ["tenant2"]], run.KEY, "acme", "127.0.0.1"),
            ([["key1"], ["key2"]], token, None, "127.0.0.1"),
            ([["leader1"], ["leader2"]], run.KEY, None, "localhost"),
        ]
        self.assertCountEqual(found, expected)
        await client.aclose()

"""The client against a real server, also through a proxy that loses answers."""

import asyncio
import pickle
import subprocess
import tempfile
import threading
import time
import unittest
import uuid
from datetime import UTC, date, datetime
from unittest import mock

import httpx

import run
from fastpaca import AsyncClient, Client, FastpacaError
from fastpaca._limits import Limits, Places
from fastpaca._net import AsyncioNet
from fastpaca._patience import Patience
from proxy import Proxy
from test_load import simulate
from test_vectors import answer_of


def new_id() -> str:
    return f"test/{uuid.uuid4()}"


def text(message) -> str:
    return message["parts"][0]["text"]


class CallsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = Client()
        self.addCleanup(self.client.close)
        self.chat = self.client.context(new_id(), budget=5000, metadata={"user": "u-1"})

    def test_former_contents_that_exceed_a_page_are_read_oldest_first(self) -> None:
        message = {"role": "user", "content": "word " * 180_000, "token_count": 1}
        self.chat.append(message)
        for edit in range(40):
            self.chat.replace(1, {**message, "metadata": {"edit": edit}})
        self.chat.append({"role": "user", "content": "Next", "metadata": {"edit": 40}})
        self.assertEqual([m["metadata"].get("edit") for m in self.chat.messages(include="all")], [None, *range(41)])

    def test_writes_return_their_window(self) -> None:
        chat, message = self.chat, {"role": "user", "content": "Hi"}
        self.assertEqual(chat.append(message, window={"for_": "openai"})["window"]["messages"], [message])
        self.assertEqual(chat.draft().finish([message], window=True)["window"], chat.window(after_version=2))
        self.assertEqual(chat.rewind(1, window={"for": "anthropic"})["window"], chat.window(for_="anthropic"))
        with self.assertRaisesRegex(FastpacaError, "window.for must be"):
            chat.append(message, window={"for": "gpt"})
        self.assertEqual(len(chat.get_tail(after_version=3)), 1)

    def test_messages_are_appended_read_changed_and_taken_back(self) -> None:
        chat = self.chat
        self.assertEqual(chat.append({"role": "user", "content": "héllo \ud83d", "id": "m/1"})["seq"], 1)
        self.assertEqual(chat.info()["token_budget"], 5000)
        self.assertEqual(len(chat.append([{"role": "assistant", "content": str(i)} for i in range(4)])["messages"]), 4)
        self.assertEqual([text(m) for m in chat.messages()], ["héllo \ud83d", "0", "1", "2", "3"])
        self.assertEqual([text(m) for m in chat.messages(from_seq=2, limit=2)], ["0", "1"])
        self.assertEqual(text(chat.get("m/1")), text(chat.get(1)))
        chat.replace("m/1", {"role": "user", "content": "hi"})
        chat.remove(2)
        self.assertEqual([text(m) for m in chat.get_tail(limit=4)], ["hi", "1", "2", "3"])
        branch = chat.fork(new_id(), at_seq=3)
        chat.rewind(1, [{"role": "user", "content": "again"}])
        self.assertEqual(
            chat.window(for_="openai")["messages"],
            [{"role": "user", "content": "hi"}, {"role": "user", "content": "again"}],
        )
        self.assertEqual([text(m) for m in branch.messages()], ["hi", "1"])

    def test_windows_are_compacted_by_one_worker(self) -> None:
        self.chat.append({"role": "user", "content": "a long story"})
        window = self.chat.window()
        claim = self.chat.claim()["claim"]
        with self.assertRaises(FastpacaError) as raised:
            self.chat.claim()
        self.assertEqual(raised.exception.code, "claim_held")
        self.chat.compact([{"role": "system", "content": "a story"}], if_version=window["version"], claim=claim)
        self.assertEqual([text(m) for m in self.chat.window()["messages"]], ["a story"])
        self.chat.usage(version=self.chat.window()["version"], input_tokens=100)
        self.assertEqual([(c["cause"], c["missed_tokens"]) for c in self.chat.costs()["calls"]], [("first", 100)])
        self.assertEqual(self.chat.costs(from_version=1000)["calls"], [])

    def test_calls_are_summed_and_priced(self) -> None:
        self.chat.update(model="claude-sonnet-5-5", metadata={"payer": self.chat.id})
        for day in (1, 2):
            self.chat.usage(version=0, step=day, input_tokens=1000, at=datetime(2026, 3, day, tzinfo=UTC))
        bill = self.client.costs(since=date(2026, 3, 2), metadata={"payer": self.chat.id})
        self.assertEqual([(row["key"], row["usd"]) for row in bill["rows"]], [("2026-03-02", 0.002)])
        self.assertNotIn("without_context", bill)
        self.assertIn("without_context", self.client.costs())
        self.assertEqual([call["usd"] for call in self.chat.costs(include=["usd", "failed"])["calls"]], [0.002, 0.002])

    def test_contexts_are_found_and_deleted(self) -> None:
        user = str(uuid.uuid4())
        for _ in range(3):
            self.client.context(new_id(), metadata={"user": user}).append({"role": "user", "content": "hi"})
        found = list(self.client.contexts(metadata={"user": user}, order="updated_at", include="last_message"))
        self.assertEqual([text(context["last_message"]) for context in found], ["hi"] * 3)
        self.assertEqual(len(list(self.client.contexts(metadata={"user": user}, limit=2))), 2)
        self.assertTrue(self.client.delete_context(found[0]["id"]))
        self.assertEqual(self.client.undelete_context(found[0]["id"])["status"], "active")
        self.assertFalse(self.client.delete_context(found[1]["id"], purge=True))
        with self.assertRaises(FastpacaError) as raised:
            list(self.client.search("hi"))
        self.assertEqual(raised.exception.code, "archive_off")

    def test_a_sidebar_has_pages_and_stays_after_votes_and_titles(self) -> None:
        user = new_id()
        old, new = (self.client.context(f"{user}/{n}", metadata={"user": user}) for n in (1, 2))
        for chat in (old, new):
            chat.append({"id": "a/b", "role": "user", "content": "é", "metadata": {"draft": True}})
        old.patch_message_metadata("a/b", {"vote": "up", "draft": None})
        self.assertEqual(old.get(1)["metadata"], {"vote": "up"})
        old.replace(1, {"role": "user", "parts": old.get(1)["parts"], "metadata": {"vote": "down"}})
        self.assertNotIn("edited_at", old.get(1))
        self.assertEqual(old.patch_metadata({"title": "Hi"})["metadata"], {"user": user, "title": "Hi"})
        cursor = None
        for chat in (new, old):
            page = self.client.contexts_page(metadata={"user": user}, order="last_message_at", limit=1, cursor=cursor)
            self.assertEqual([context["id"] for context in page["contexts"]], [chat.id])
            cursor = page["next_cursor"]
        self.assertIsNone(cursor)

    def test_errors_say_what_is_wrong(self) -> None:
        with self.assertRaises(FastpacaError) as raised:
            self.chat.append({"role": "user", "content": 5})
        error = pickle.loads(pickle.dumps(raised.exception))
        self.assertEqual((error.code, error.status, error.outcome), ("invalid_request", 400, "not_applied"))
        self.assertIn("message", error.path)
        with self.assertRaises(FastpacaError) as raised:
            Client(f"http://127.0.0.1:{run.free_port()}", retries=0).context("a").info()
        self.assertEqual((raised.exception.code, raised.exception.status), ("unreachable", 0))
        with self.assertRaises(FastpacaError) as raised:
            Client(api_key="wrong").context("a").info()
        self.assertEqual(raised.exception.code, "unauthorized")

    def test_keys_are_not_shown(self) -> None:
        self.assertNotIn(run.KEY, repr(self.client) + repr(AsyncClient()))
        self.assertIn(run.server.url, repr(self.client))

    def test_a_write_whose_answer_was_lost_is_applied_once(self) -> None:
        proxy = Proxy(is_lossy=True)
        self.addCleanup(proxy.close)
        chat = Client([proxy.url]).context(new_id())
        for i in range(5):
            chat.append({"role": "user", "content": str(i)})
        self.assertEqual([text(m) for m in chat.messages()], ["0", "1", "2", "3", "4"])
        self.assertGreater(chat.remove(1)["version"], 5)
        chat.rewind(3)
        self.assertEqual([text(m) for m in chat.messages()], ["1", "2"])
        self.assertGreater(proxy.losses, 5)

    def test_drafts_are_written_and_followed(self) -> None:
        self.chat.append({"role": "user", "content": "hi"})
        with self.chat.draft() as draft:
            draft.add("a", {"b": 1})
            reader = self.chat.draft("latest").stream()
            self.assertEqual([next(reader), next(reader)], ["a", {"b": 1}])
            # A copy continues on a new connection.
            copied = pickle.loads(pickle.dumps(reader))
            self.chat.draft("latest").stop()
            draft.add("c")
            self.assertTrue(draft.stopped)
            draft.finish({"role": "assistant", "content": "abc"})
        self.assertEqual([list(reader), list(copied)], [["c"], ["c"]])
        with self.chat.draft():
            pass
        self.assertEqual(list(self.chat.draft("latest").stream()), [])
        self.assertEqual(text(self.chat.get_tail(limit=1)[0]), "abc")

    def test_a_stream_can_be_closed_by_another_thread(self) -> None:
        self.chat.append({"role": "user", "content": "hi"})
        stream = self.chat.stream()
        self.assertEqual(next(stream)["type"], "context")
        threading.Timer(0.1, stream.close).start()
        self.assertEqual(list(stream), [])


class AsyncTest(unittest.IsolatedAsyncioTestCase):
    async def test_calls_run_at_the_same_time(self) -> None:
        async with AsyncClient() as client:
            chat = client.context(new_id())
            await asyncio.gather(*(chat.append({"role": "user", "content": str(i)}) for i in range(300)))
            self.assertEqual({text(m) async for m in chat.messages()}, {str(i) for i in range(300)})

    async def test_a_cancelled_call_does_not_disturb_the_next(self) -> None:
        async with AsyncClient() as client:
            chat = client.context(new_id())
            await chat.append({"role": "user", "content": "0"})
            for i in range(20):
                call = asyncio.create_task(chat.get(1))
                await asyncio.sleep(i / 10_000)
                call.cancel()
                self.assertEqual((await chat.info())["id"], chat.id)

    async def test_a_stream_survives_the_crash_of_its_node(self) -> None:
        # On a busy machine, a restart can outlast the default retries.
        async with AsyncClient(retries=100) as client:
            chat = client.context(new_id())
            await chat.append({"role": "user", "content": "0"})
            seen = []

            async def follow() -> None:
                async with chat.stream(cursor=0) as frames:
                    async for frame in frames:
                        if frame["type"] == "message":
                            seen.append(text(frame["message"]))
                        if len(seen) == 30:
                            return

            following = asyncio.create_task(follow())
            for i in range(1, 30):
                steps = [chat.append({"role": "user", "content": str(i)})]
                if i in (10, 20):
                    run.server.kill()
                    steps.append(asyncio.to_thread(run.server.start))
                await asyncio.gather(*steps)
            await asyncio.wait_for(following, 30)
            self.assertEqual(seen, [str(i) for i in range(30)])


class ConnectionsTest(unittest.TestCase):
    def test_connections_are_encrypted(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            cert, key = f"{directory}/cert.pem", f"{directory}/key.pem"
            names = ["-subj", "/CN=store", "-addext", "subjectAltName=IP:127.0.0.1"]
            subprocess.run(
                [
                    "openssl",
                    "req",
                    "-x509",
                    "-newkey",
                    "rsa:2048",
                    "-nodes",
                    "-keyout",
                    key,
                    "-out",
                    cert,
                    "-days",
                    "1",
                    *names,
                ],
                check=True,
                capture_output=True,
            )
            server = run.Server(directory, FASTPACA_TLS_CERT=cert, FASTPACA_TLS_KEY=key)
            try:
                with Client(server.url, ssl_context=server.ssl_context) as client:
                    for i in range(3):
                        client.context("tls").append({"role": "user", "content": str(i)})

                async def read() -> list[str]:
                    async with AsyncClient(server.url, ssl_context=server.ssl_context) as client:
                        return [text(m) async for m in client.context("tls").messages()]

                self.assertEqual(asyncio.run(read()), ["0", "1", "2"])
                with self.assertRaises(FastpacaError) as raised:
                    Client(server.url).context("tls").info()
                self.assertIn("certificate", str(raised.exception))
            finally:
                server.kill()


class LimitsTest(unittest.TestCase):
    """Single rules of the limits, with one place and in simulated time."""

    def setUp(self) -> None:
        self.enterContext(mock.patch("fastpaca._limits.PLACES", 1))

    def burst(self, calls, latency, name=lambda: "ok", **options):
        """The codes of the calls that failed."""

        async def answer(request):
            self.sent_at.append(time.monotonic())
            self.has_age.append("fastpaca-retry-age" in request.headers)
            await asyncio.sleep(latency)
            return answer_of(name())

        self.sent_at, self.has_age = [], []
        return [error.code for error in self.errors_of(calls, answer, **options)]

    def errors_of(self, calls, answer, **options):
        async def play():
            appends = [chat.append({"role": "user", "content": "Hi"}) for _ in range(calls)]
            return await asyncio.gather(*appends, return_exceptions=True)

        http = httpx.AsyncClient(transport=httpx.MockTransport(answer))
        chat = AsyncClient("http://127.0.0.1", http_client=http, **options).context("c")
        return [result for result in simulate(play()) if isinstance(result, Exception)]

    def test_a_served_refusal_returns_its_token(self) -> None:
        codes = self.burst(120, 0, lambda: "overloaded" if time.monotonic() < 0.5 else "conflict")
        self.assertEqual(set(codes), {"conflict"})

    def test_an_unsent_call_waits_while_others_are_served(self) -> None:
        self.assertEqual(self.burst(50, 0.9, timeout=2), [])

    def test_an_unsent_call_fails_after_30_s_without_service(self) -> None:
        codes = self.burst(40, 0.9, lambda: "no leader", timeout=2, retries=1)
        # In 30 s, 18 calls have made their first attempt.
        self.assertEqual(codes.count("overloaded"), 22)

    def test_without_retries_an_unsent_call_fails_at_its_timeout(self) -> None:
        codes = self.burst(40, 0.9, lambda: "no leader", timeout=2, retries=0)
        self.assertEqual(codes.count("overloaded"), 37)

    def test_lapsed_leases_have_a_ceiling(self) -> None:
        with mock.patch("fastpaca._limits.OPEN_MAX", 3, create=True):
            self.assertEqual(self.burst(6, 10, timeout=20), [])
        self.assertEqual(sum(at < 10 for at in self.sent_at), 3)

    def test_a_queued_write_tells_its_age_from_1_s_on(self) -> None:
        self.burst(3, 0.6)
        self.assertEqual(self.has_age, [False, False, True])

    def test_a_watched_write_is_unknown_only_once_it_was_sent(self) -> None:
        async def answer(request):
            if not events:
                return answer_of("refused")
            while events:
                await request.extensions.get("trace", mock.AsyncMock())(events.pop(0), {})
            await asyncio.sleep(99)

        self.enterContext(mock.patch.object(Patience, "fixed_limit", return_value=11))
        events = ["connection.connect_tcp.started"]
        self.assertEqual(self.errors_of(1, answer, retries=1)[0].outcome, "not_applied")
        events = ["connection.connect_tcp.started", "http11.send_request_headers.started"]
        self.assertEqual(self.errors_of(1, answer, retries=1)[0].outcome, "unknown")

    def test_a_cancelled_waiter_returns_its_permit(self) -> None:
        async def play():
            places = Places("fifo")
            place = places.queue.try_take()
            waiter = asyncio.create_task(places.queue.wait(AsyncioNet(), 30))
            await asyncio.sleep(0)
            places.release(place, True)
            waiter.cancel()
            await asyncio.wait([waiter])
            self.assertIsNotNone(places.queue.try_take())

        simulate(play())

    def test_a_stopped_waiter_hangs_no_other(self) -> None:
        async def play():
            queue = Places("fifo").queue
            queue.try_take()
            stopped = queue.wait(AsyncioNet(), 30)
            stopped.send(None)
            self.assertIsNotNone(await queue.wait(AsyncioNet(), 30))
            stopped.close()

        simulate(play())

    def test_a_compaction_is_urgent_and_has_a_budget(self) -> None:
        limits = Limits()
        urgent = limits.lane_of("/v1/drafts")
        self.assertIs(limits.lane_of("/v1/contexts/c/compact"), urgent)
        self.assertIsNotNone(urgent.budget)

    def test_patience_forgets_its_maximum_under_load(self) -> None:
        async def play():
            patience = Patience()
            patience.answered("write", 5, was_hasty=True)
            for _ in range(30):
                await asyncio.sleep(0.5)
                patience.answered("write", 0.4, was_hasty=True)
            self.assertTrue(patience.try_give_up("write", 2))

        simulate(play())

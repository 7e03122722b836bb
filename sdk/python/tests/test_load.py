"""Many calls against slow, overloaded and lost nodes, by the vectors that the JavaScript client also follows."""

import asyncio
import selectors
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import httpx

from fastpaca import AsyncClient, FastpacaError
from fastpaca._net import ThreadWakeup
from fastpaca._patience import Patience
from test_vectors import VECTORS, answer_of, scripted

HI = {"role": "user", "content": "Hi"}
STEADY = {"nodes": "a", "latencies": [0.2]}


class Clock(selectors.DefaultSelector):
    """Advances simulated time where the loop would sleep."""

    now = 0.0

    def select(self, timeout=None):
        assert timeout is not None and self.now < 200, "the calls never ended"
        self.now += timeout + 1e-9
        return super().select(0)


def simulate(work):
    clock = Clock()
    with (
        mock.patch("time.monotonic", lambda: clock.now),
        mock.patch.multiple("random", random=lambda: 0, randrange=lambda _: 0),
        asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner,
    ):
        return runner.run(work)


class Cluster:
    def __init__(self, load):
        self.load = load
        self.ages = []
        self.open = self.open_max = self.free_at = 0
        http = httpx.AsyncClient(transport=httpx.MockTransport(self.answer))
        urls = [f"http://127.0.0.1/{node}" for node in load["nodes"]]
        client = AsyncClient(urls, http_client=http, timeout=load.get("timeout", 30))
        self.chat = client.context("c")
        self.slow_chat = client.context("slow")

    async def answer(self, request):
        if request.method == "GET":
            return answer_of("ok")
        self.ages.append(request.headers.get("fastpaca-retry-age"))
        self.open += 1
        self.open_max = max(self.open_max, self.open)
        latency, limit = self.latency_of(request), request.extensions["timeout"]["read"]
        try:
            await asyncio.sleep(min(latency, limit))
        finally:
            self.open -= 1
        if latency > limit:
            raise httpx.ReadTimeout("silent")
        return answer_of("overloaded" if time.monotonic() < self.load.get("refuses_until", 0) else "ok")

    def latency_of(self, request):
        load, number, now = self.load, len(self.ages), time.monotonic()
        if request.url.path[1] == load.get("lost") or ("lost_every" in load and number % load["lost_every"] == 0):
            return 999
        if "/slow/" in request.url.path:
            return load["slow_leader"]
        self.free_at = max(self.free_at, now) + (1 / load["capacity"] if "capacity" in load else 0)
        return self.free_at - now + load["latencies"][number % len(load["latencies"])]


class LoadTest(unittest.TestCase):
    def test_vectors(self) -> None:
        for load in VECTORS["loads"]:
            with self.subTest(load["name"]):
                found = simulate(self.play(load))
                for name, most in load["most"].items():
                    self.assertLessEqual(found[name], most, found)
                for name, least in load.get("least", {}).items():
                    self.assertGreaterEqual(found[name], least, found)

    async def play(self, load):
        async def call(number):
            chat = cluster.slow_chat if "slow_leader" in load and number % 3 == 0 else cluster.chat
            started_at = time.monotonic()
            try:
                await chat.append(HI)
                successes.append(time.monotonic() - started_at)
            except FastpacaError as error:
                self.assertEqual((error.code, error.outcome), ("overloaded", "not_applied"))
                failures.append(time.monotonic() - started_at)

        async def work(index):
            await asyncio.sleep(index / load["rate"] if "rate" in load else 0)
            for number in calls if "workers" in load else [index]:
                await call(number)

        async def report():
            if "urgent" not in load["most"]:
                return 0
            await asyncio.sleep(2)
            await cluster.chat.usage(usage={})
            return time.monotonic() - 2

        cluster = Cluster(load)
        calls = iter(range(load["calls"]))
        successes, failures = [], []
        await cluster.chat.info()
        urgent, *_ = await asyncio.gather(report(), *map(work, range(load.get("workers", load["calls"]))))
        return {
            "requests": len(cluster.ages),
            "open": cluster.open_max,
            "failed": len(failures),
            "timely": sum(seconds <= 2 for seconds in successes),
            "slowest": max(successes + failures),
            "first_failure": min(failures, default=999),
            "urgent": urgent,
        }

    def test_slow_answers_to_the_first_calls_are_not_multiplied(self) -> None:
        async def play():
            await asyncio.gather(*(cluster.chat.append(HI) for _ in range(200)))

        cluster = Cluster({"nodes": "abc", "latencies": [3]})
        simulate(play())
        self.assertLessEqual(len(cluster.ages), 300)

    def test_a_cancelled_write_is_never_sent(self) -> None:
        async def play():
            calls = [asyncio.create_task(cluster.chat.append(HI)) for _ in range(66)]
            await asyncio.sleep(0.1)
            calls.pop(64).cancel()
            await asyncio.gather(*calls)

        cluster = Cluster(STEADY)
        simulate(play())
        self.assertEqual(len(cluster.ages), 65)

    def test_threads_share_64_places(self) -> None:
        def answer(request):
            if not is_full.is_set():
                direct.append(request)
                everyone.wait(60)
            return answer_of("ok")

        def wait(wakeup, seconds):
            if wakeup not in queued:
                queued.add(wakeup)
                everyone.wait(60)
            return real_wait(wakeup, seconds)

        direct, queued = [], set()
        is_full = threading.Event()
        everyone = threading.Barrier(100, is_full.set)
        real_wait = ThreadWakeup.wait
        chat = scripted(answer, "http://127.0.0.1").context("c")
        self.enterContext(mock.patch("time.monotonic", lambda: 0))
        self.enterContext(mock.patch.object(ThreadWakeup, "wait", wait))
        with ThreadPoolExecutor(100) as threads:
            list(threads.map(chat.append, [HI] * 100))
        self.assertEqual((len(direct), len(queued)), (64, 36))

    def test_a_blocking_client_waits_longer_once_many_repeats_got_no_answer(self) -> None:
        def answer(request):
            limits.append(request.extensions["timeout"]["read"])
            raise httpx.ReadTimeout("silent")

        limits = []
        chat = scripted(answer, "http://127.0.0.1", retries=1).context("c")
        for _ in range(25):
            self.assertRaises(FastpacaError, chat.info)
        self.assertEqual(limits[::2], [2] * 24 + [11])

    def test_a_blocking_call_waits_less_once_answers_are_quick_again(self) -> None:
        def answer(request):
            limits.append(request.extensions["timeout"]["read"])
            clock.now += latencies.pop(0)
            return answer_of("ok")

        limits = []
        latencies = [1.5, 2.5, 4, 0, 0, 0]
        clock = self.enterContext(Clock())
        self.enterContext(mock.patch("time.monotonic", lambda: clock.now))
        chat = scripted(answer, "http://127.0.0.1").context("c")
        for pause in (0, 0, 0, 1, 4, 2):
            clock.now += pause
            chat.info()
        self.assertEqual(limits, [2, 3, 5, 8, 3, 2])

    def test_the_long_wait_of_a_blocking_client_ends_after_a_stall(self) -> None:
        clock = self.enterContext(mock.patch("time.monotonic", return_value=0))
        patience = Patience()
        for _ in range(64):
            patience.gave_up("write")
        clock.return_value = 11
        patience.answered("write", 0.02, was_hasty=True)
        self.assertEqual(patience.fixed_limit("write"), 0.75)

"""One client in many processes, threads and event loops: each reads only its own answers."""

import asyncio
import copy
import multiprocessing
import os
import pickle
import unittest
from concurrent.futures import ThreadPoolExecutor

import httpx

from fastpaca import AsyncClient, Client
from fastpaca.langgraph import FastpacaSaver
from fastpaca.openai_agents import FastpacaSession
from test_client import new_id, text


def forked(count, work):
    """Results or errors of ``work(number)`` in processes that begin together."""
    fork = multiprocessing.get_context("fork")
    barrier, results = fork.Barrier(count), fork.Queue()

    def main(number):
        barrier.wait()
        try:
            results.put((number, work(number)))
        except Exception as error:
            results.put((number, repr(error)))

    workers = [fork.Process(target=main, args=(number,)) for number in range(count)]
    for worker in workers:
        worker.start()
    try:
        return [result for _, result in sorted(results.get(timeout=120) for _ in workers)]
    finally:
        for worker in workers:
            worker.kill()
            worker.join()


def user(content):
    return {"role": "user", "content": content}


def descriptors():
    return len(os.listdir("/dev/fd"))


class SharingTest(unittest.TestCase):
    def setUp(self) -> None:
        # A retry would hide a broken connection.
        self.client = self.enterContext(Client(retries=0))
        self.chat = self.client.context(new_id())
        self.chat.append(user("0"))

    def test_forked_workers_read_only_their_own_conversations(self) -> None:
        chats = [self.client.context(new_id()) for _ in range(4)]
        for chat in chats:
            chat.append(user(chat.id))
        read = forked(4, lambda n: {text(m) for _ in range(50) for m in chats[n].get_tail()})
        self.assertEqual(read, [{chat.id} for chat in chats])

    def test_1000_forked_threaded_and_asynchronous_workers_read_only_their_own(self) -> None:
        client, async_client, loop = Client(), AsyncClient(), asyncio.new_event_loop()
        self.addCleanup(loop.close)
        client.context(self.chat.id).info()
        loop.run_until_complete(async_client.context(self.chat.id).info())

        def thread(name):
            client.context(name).append(user(name))
            return [text(m) for m in client.context(name).get_tail()] == [name]

        async def task(name):
            await FastpacaSession(name, client).add_items([user(name)])
            return [text(m) for m in await async_client.context(name).get_tail()] == [name]

        async def tasks():
            return sum(await asyncio.gather(*(task(new_id()) for _ in range(25))))

        def process(_):
            with ThreadPoolExecutor(52) as pool:
                work = [pool.submit(asyncio.run, tasks()) for _ in range(2)]
                work += [pool.submit(thread, new_id()) for _ in range(50)]
            return sum(each.result() for each in work)

        # All ten at once would overload the node, which then refuses calls.
        for _ in range(5):
            self.assertEqual(forked(2, process), [100, 100])
        self.assertEqual(loop.run_until_complete(tasks()), 25)

    def test_a_child_reads_and_closes_a_stream_without_taking_frames_from_its_parent(self) -> None:
        stream = self.enterContext(self.chat.stream())
        next(stream)
        self.chat.append(user("1"))

        def read(_):
            with stream, self.client:
                return next(text(frame["message"]) for frame in stream if frame["type"] == "message")

        self.assertEqual([*forked(2, read), read(2)], ["1"] * 3)

    def test_a_child_creates_its_own_httpx_client_and_refuses_an_inherited_one(self) -> None:
        chats = [Client(http_client=http).context(self.chat.id) for http in (httpx.Client, httpx.Client())]
        for chat in chats:
            chat.info()
        created, inherited = forked(2, lambda n: chats[n].info()["id"])
        self.assertEqual(created, self.chat.id)
        self.assertIn("Pass a function", inherited)

    def test_used_objects_are_pickled_and_copied(self) -> None:
        session, saver = FastpacaSession(self.chat.id, self.client), FastpacaSaver(self.client)
        items = asyncio.run(session.get_items())
        for clone in (copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value))):
            self.assertEqual(text(clone(self.chat).get(1)), "0")
            self.assertEqual(asyncio.run(clone(session).get_items()), items)
        self.assertIsNone(copy.deepcopy(saver).get_tuple({"configurable": {"thread_id": new_id()}}))

    def test_ended_loops_and_dropped_streams_leave_no_connections(self) -> None:
        chat, before = AsyncClient().context(self.chat.id), descriptors()
        for _ in range(10):
            asyncio.run(chat.info())
            next(self.chat.stream())
        self.assertLessEqual(descriptors(), before)

    def test_a_stream_continues_after_a_cancelled_wait_and_in_another_loop(self) -> None:
        stream = AsyncClient().context(self.chat.id).stream(cursor=1)

        async def message():
            async for frame in stream:
                if frame["type"] == "message":
                    return text(frame["message"])

        async def echo(content):
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(message(), 0.1)
            self.chat.append(user(content))
            return await asyncio.wait_for(message(), 30)

        self.assertEqual([asyncio.run(echo(content)) for content in "123"], list("123"))

"""Drafts whose writers are silent."""

import asyncio
import threading
import unittest

import run
from fastpaca import AsyncClient, Client
from test_client import new_id


class SilenceTest(unittest.IsolatedAsyncioTestCase):
    async def test_silent_writers_outlive_a_dropped_draft_and_hear_a_stop(self) -> None:
        chat, answer = Client().context(new_id()), {"role": "assistant", "content": "Well"}
        chat.update()
        stopped, async_stopped = threading.Event(), asyncio.Event()
        async with AsyncClient().context(chat.id).draft(ttl_seconds=10, on_stop=async_stopped.set) as async_draft:
            with chat.draft(ttl_seconds=10, on_stop=stopped.set) as draft:
                chat.draft("dropped", ttl_seconds=10).open()
                with chat.draft("dropped").stream() as until_expired:
                    await asyncio.wait_for(asyncio.to_thread(list, until_expired), 60)
                for each in (draft, async_draft):
                    chat.draft(each.id).stop()
                await asyncio.wait_for(async_stopped.wait(), 30)
                await async_draft.finish(answer)
                self.assertTrue(stopped.wait(30) and draft.stopped and async_draft.stopped)
                draft.finish(answer)
        self.assertEqual(chat.info()["message_count"], 2)
        run.until("the timers to end", lambda: all(t.name != "fastpaca-draft" for t in threading.enumerate()))

    async def test_silent_writers_hear_that_the_node_has_ended_their_drafts(self) -> None:
        client = Client()
        endings = {
            "rewind": lambda chat: chat.rewind(0),
            "draft deleted": lambda chat: chat.draft("d").delete(),
            "context deleted": lambda chat: client.delete_context(chat.id),
            "context erased": lambda chat: client.delete_context(chat.id, purge=True),
        }
        for name, end in endings.items():
            with self.subTest(name):
                chat, stopped = client.context(new_id()), asyncio.Event()
                chat.append({"role": "user", "content": "When?"})
                async with AsyncClient() as writer:
                    draft = writer.context(chat.id).draft("d", on_stop=stopped.set)
                    await draft.open()
                    end(chat)
                    await asyncio.wait_for(stopped.wait(), 30)

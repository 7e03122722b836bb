"""The feed of changes, against scripted answers and against a node that crashes."""

import asyncio
import json
import threading
import unittest
import uuid

import httpx

import run
from fastpaca import AsyncClient, Client, FastpacaError
from test_requests import scripted

HELLO = {"role": "user", "content": "Hello"}
RESET = {"type": "reset"}


def change(context_id):
    return {"id": context_id, "version": 2, "last_seq": 1, "status": "active"}


def changed(context_id):
    return {"type": "changed", **change(context_id)}


def cursor(value, has_more=False):
    return {"type": "cursor", "cursor": value, "has_more": has_more}


def events(*frames):
    """A connection that ends after these frames."""
    text = "".join(f"data: {json.dumps(frame)}\n\n" for frame in frames)
    return httpx.Response(200, headers={"content-type": "text/event-stream"}, text=text)


class BatchesTest(unittest.TestCase):
    def test_frames_become_batches_and_only_the_first_after_a_reset_says_so(self) -> None:
        frames = [RESET, changed("a"), changed("b"), cursor("c1", True), {"type": "unknown"}, cursor("c2")]
        client, _, _ = scripted([events(*frames)])
        with client.changes(cursor="old") as batches:
            first, second = next(batches), next(batches)
        self.assertEqual(first, dict(changes=[change("a"), change("b")], cursor="c1", reset=True, has_more=True))
        self.assertEqual(second, dict(changes=[], cursor="c2", reset=False, has_more=False))

    def test_a_batch_that_is_cut_off_is_read_again_with_the_last_cursor_and_the_filters(self) -> None:
        answers = [events(cursor("c+1"), RESET, changed("a")), httpx.Response(503), events(changed("b"), cursor("c2"))]
        client, _, sent = scripted(answers)
        with client.changes(user="u&1", metadata={"open": True}, prefix="é/") as batches:
            next(batches)
            self.assertEqual(next(batches), dict(changes=[change("b")], cursor="c2", reset=False, has_more=False))
        filters = {"user": "u&1", "metadata.open": "true", "prefix": "é/"}
        resumed = {**filters, "cursor": "c+1"}
        self.assertEqual([dict(request.url.params) for request in sent], [filters, resumed, resumed])

    def test_a_missing_person_or_value_is_refused_instead_of_following_everybody(self) -> None:
        client, _, _ = scripted([])
        for filters in ({"user": None}, {"user": ""}, {"metadata": {"user_id": None}}):
            with self.assertRaisesRegex(ValueError, "leave the filter out"):
                client.changes(**filters)

    def test_an_older_node_is_named_as_the_cause(self) -> None:
        # The answer of 0.2.0.
        message = "There is no GET at this path. GET /openapi.json lists every call."
        client, _, _ = scripted([httpx.Response(404, json={"error": "not_found", "message": message})])
        with self.assertRaisesRegex(FastpacaError, "the node is older than this client: upgrade"):
            next(client.changes())


class NodeTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.prefix = f"test/{uuid.uuid4()}/"
        self.client = self.enterContext(Client())

    def follow(self, **options):
        """A blocking stream that ends after a minute, so that a missing change fails the test."""
        batches = self.enterContext(self.client.changes(prefix=self.prefix, **options))
        timer = threading.Timer(60, batches.close)
        self.addCleanup(timer.cancel)
        timer.start()
        return batches

    def test_a_stored_cursor_continues_only_with_its_filters(self) -> None:
        self.client.context(f"{self.prefix}before").append(HELLO)
        stored = next(self.follow())["cursor"]
        self.client.context(f"{self.prefix}after").append(HELLO)
        self.assertEqual([c["id"] for c in next(self.follow(cursor=stored))["changes"]], [f"{self.prefix}after"])
        with self.assertRaisesRegex(FastpacaError, "same filters"):
            next(self.follow(cursor=stored, user="u-1"))

    async def test_both_clients_miss_nothing_when_their_node_crashes(self) -> None:
        kept, deleted, new = (self.client.context(self.prefix + name) for name in ("kept", "deleted", "new"))
        kept.append(HELLO)
        deleted.append(HELLO)
        blocking = self.follow()
        self.assertEqual(next(blocking)["changes"], [])
        async with AsyncClient() as client, client.changes(cursor="0", prefix=self.prefix) as batches:
            self.assertCountEqual([c["id"] for c in (await anext(batches))["changes"]], [kept.id, deleted.id])

            async def read_both():
                copy = {}
                while deleted.id not in copy or not copy.get(new.id, {}).get("last_seq"):
                    copy |= {c["id"]: c for c in (await anext(batches))["changes"]}
                return copy

            # One reader waits through the outage. The other reconnects only after the writes.
            reading = asyncio.create_task(read_both())
            run.server.kill()
            await asyncio.to_thread(run.server.start)
            self.client.delete_context(deleted.id)
            new.append(HELLO)
            self.client.context(f"other/{uuid.uuid4()}").append(HELLO)
            expected = {chat.id: {field: chat.info()[field] for field in change("")} for chat in (deleted, new)}
            self.assertEqual(await asyncio.wait_for(reading, 60), expected)
        self.assertEqual({c["id"]: c for c in next(blocking)["changes"]}, expected)

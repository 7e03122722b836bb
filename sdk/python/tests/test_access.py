"""Tenants, rights and tokens, against a server with a keys file."""

import asyncio
import hashlib
import json
import pickle
import tempfile
import unittest
from pathlib import Path

import httpx

import run
from fastpaca import AsyncClient, Client, FastpacaError

HELLO = {"role": "user", "content": "Hello"}


class AccessTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        directory = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.keys = Path(directory, "keys.json")
        cls.write_keys("old", "new")
        cls.server = run.Server(directory, FASTPACA_KEYS_FILE=str(cls.keys), FASTPACA_TENANT_LIMITS="small.contexts=1")
        cls.addClassCleanup(cls.server.kill)

    @classmethod
    def write_keys(cls, *names: str) -> None:
        keys = [
            {
                "name": name,
                "key_sha256": hashlib.sha256((name * 8).encode()).hexdigest(),
                "tenant": "live",
                "rights": ["read"],
            }
            for name in names
        ]
        cls.keys.write_text(json.dumps(keys))

    def client(self, key=None, **options) -> Client:
        return self.enterContext(Client(self.server.url, key, **options))

    def test_tenants_are_apart_and_erased_alone(self) -> None:
        first, second = self.client(tenant="a@b"), self.client(tenant="second")
        first.context("chat").append([HELLO, HELLO])
        second.context("chat").append(HELLO)
        self.assertEqual(pickle.loads(pickle.dumps(first)).context("chat").info()["last_seq"], 2)
        run.until("the erasure", lambda: self.client().erase_tenant("a@b"))
        self.assertEqual(list(first.contexts()), [])
        self.assertEqual(second.context("chat").info()["last_seq"], 1)

    def test_a_wrong_tenant_is_refused_at_once(self) -> None:
        for name in ("", "a b", "größe", "a\n"):
            with self.assertRaisesRegex(ValueError, "tenant must be"):
                Client(tenant=name)

    def test_for_tenant_shares_connections_and_refuses_a_missing_name(self) -> None:
        created = []

        def http() -> httpx.Client:
            created.append(httpx.Client())
            return created[-1]

        backend = self.client(tenant=None, http_client=http)
        for name in ("one", "two"):
            with backend.for_tenant(name) as client:
                self.assertEqual(client.access()["tenant"], name)
        self.assertEqual((backend.access()["tenant"], len(created)), (None, 1))
        for client in (backend, AsyncClient(self.server.url)):
            for name in (None, "", 17):
                with self.assertRaisesRegex(ValueError, "tenant must be"):
                    client.for_tenant(name)

    def test_one_user_is_erased_and_no_missing_filter_widens_it(self) -> None:
        users = self.client().for_tenant("users")
        for user in (0, 1):
            users.context(f"app/{user}", metadata={"user": user}).append(HELLO)
        for metadata in (None, {}, {"user": None}, {"user": ""}, {"user": [0, 1]}):
            with self.assertRaisesRegex(ValueError, "leave the filter out"):
                users.erase_contexts(prefix="app/", metadata=metadata)
        with self.assertRaisesRegex(ValueError, "metadata.user is None"):
            list(users.contexts(metadata={"user": None}))
        with self.assertRaisesRegex(ValueError, "None or empty"):
            users.erase_contexts(prefix=None, metadata={"user": 1})
        with self.assertRaisesRegex(FastpacaError, "at least one filter"):
            users.erase_contexts()
        self.assertTrue(users.erase_contexts(prefix="app/", updated_before="2001-01-01"))
        run.until("the erasure", lambda: users.erase_contexts(prefix="app/", metadata={"user": 0}))
        self.assertEqual([info["id"] for info in users.contexts()], ["app/1"])

    def test_a_token_has_its_contexts_and_rights(self) -> None:
        async def sign() -> str:
            async with AsyncClient(self.server.url, tenant="pages") as backend:
                await backend.context("u-1/chat").append(HELLO)
                return (await backend.create_token("u-1/*", subject="u-1", ttl_seconds=600))["token"]

        page = self.client(asyncio.run(sign()))
        access = page.access()
        self.assertEqual(
            [access[name] for name in ("via", "name", "tenant", "contexts", "rights")],
            ["token", "u-1", "pages", ["u-1/*"], ["read"]],
        )
        with self.assertRaises(FastpacaError) as caught:
            page.context("u-1/chat").append(HELLO)
        self.assertEqual((caught.exception.code, caught.exception.status), ("forbidden", 403))
        writer = self.client(self.client(tenant="pages").create_token(["u-1/chat"], rights=["write"])["token"])
        self.assertEqual(writer.context("u-1/chat").append(HELLO)["seq"], 2)

    def test_the_limit_of_contexts_is_not_retried(self) -> None:
        waits = []

        def note(answer: httpx.Response) -> None:
            waits.append(answer.headers.get("retry-after"))

        http = self.enterContext(httpx.Client(event_hooks={"response": [note]}))
        small = self.client(tenant="small", retries=1, http_client=http)
        small.context("one").append(HELLO)
        with self.assertRaises(FastpacaError) as caught:
            small.context("two").append(HELLO)
        self.assertEqual((caught.exception.code, caught.exception.details["limit"]), ("rate_limited", "contexts"))
        self.assertEqual(waits, [None, "60"])

    def test_a_stream_fails_with_its_key_unless_there_is_a_new_one(self) -> None:
        chat = self.client(tenant="live").context("chat")
        chat.append(HELLO)
        key = "old" * 8
        fixed = self.enterContext(self.client(key).context("chat").stream(cursor=0))
        renewed = self.enterContext(self.client(lambda: key).context("chat").stream(cursor=0))
        self.assertEqual([next(fixed)["seq"], next(renewed)["seq"]], [1, 1])

        async def follow() -> None:
            nonlocal key
            async with AsyncClient(self.server.url, key) as client, client.context("chat").stream(cursor=0) as frames:
                async for _ in frames:
                    key = "new" * 8
                    self.write_keys("new")

        for read in (lambda: asyncio.run(asyncio.wait_for(follow(), 60)), lambda: list(fixed)):
            with self.assertRaises(FastpacaError) as caught:
                read()
            self.assertEqual((caught.exception.code, caught.exception.status), ("unauthorized", 401))
        chat.append(HELLO)
        self.assertEqual(next(frame["seq"] for frame in renewed if frame["type"] == "message"), 2)

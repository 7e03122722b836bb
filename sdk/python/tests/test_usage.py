"""The adapters' usage reporter, with nodes that fail or are older."""

import json
import unittest
import uuid
from collections.abc import Callable
from typing import Any

import httpx

from fastpaca import AsyncClient, Client
from fastpaca._adapters.usage import report_usage
from fastpaca._net import run as run_blocking
from oracle import Call, assert_billed, assert_same_requests

CALL = Call("claude", 20, 3, 5, 7)


class Reports(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.client, self.id = AsyncClient(), uuid.uuid4().hex
        await self.client.context(self.id).append({"role": "user", "content": "Hello"})

    def behind(self, refuse: Callable[[Any], httpx.Response | None]) -> Client:
        """A client whose reports pass ``refuse`` on their way to the node."""
        node = httpx.HTTPTransport()
        self.addCleanup(node.close)
        proxy = httpx.MockTransport(lambda request: refuse(json.loads(request.read())) or node.handle_request(request))
        return Client(http_client=httpx.Client(transport=proxy))

    async def test_each_step_is_a_call(self) -> None:
        for step in (0, 1):
            await report_usage(self.client.context(self.id), version=1, step=step, **CALL._asdict())
        await report_usage(self.client.context(self.id), version=1, input_tokens=0)
        await assert_billed(0, [CALL, CALL], self.client, self.id)
        with self.assertRaisesRegex(AssertionError, "seed 7: .* in excess .*claude"):
            await assert_billed(7, [CALL], self.client, self.id)

    async def test_a_failed_report_is_repeated(self) -> None:
        refusals = [httpx.Response(503), httpx.Response(503)]
        context = self.behind(lambda _: refusals.pop() if refusals else None).context(self.id)
        run_blocking(report_usage(context._inner, version=1, **CALL._asdict()))
        await assert_billed(0, [CALL], self.client, self.id)

    async def test_an_older_node_gets_the_basic_fields_and_no_mere_bill(self) -> None:
        refusal = {"error": "invalid_request", "message": "model is unknown."}
        older = self.behind(lambda body: httpx.Response(400, json=refusal) if "model" in body else None)
        context = older.context(self.id)._inner
        with self.assertLogs("fastpaca", "WARNING"):
            run_blocking(report_usage(context, version=1, input_tokens=900, model="claude", calibrate=False))
        run_blocking(report_usage(context, version=1, **CALL._asdict()))
        await assert_billed(0, [Call(None, 20, 3, 5)], self.client, self.id)

    def test_the_oracle_names_the_seed_and_the_first_difference(self) -> None:
        with self.assertRaisesRegex(AssertionError, r"seed 7: requests\[1\]\.tools\[0\] differs\n.*\(absent\)"):
            assert_same_requests(7, [{}, {"tools": []}], [{}, {"tools": ["weather"]}])

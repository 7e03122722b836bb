"""A turn with a part that is too large to store."""

import json
import unittest
from typing import Any

from fastpaca import AsyncClient
from fastpaca.openai_agents import FastpacaSession
from test_client import new_id


class OversizeTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_session_saves_the_rest_and_reports_the_part(self) -> None:
        # Above the limit of a part, of a body, and of what a node reads of a refused body.
        for mebibytes in (33, 50, 70):
            session = FastpacaSession(AsyncClient().context(new_id()))
            items: list[Any] = [
                {"type": "function_call", "call_id": "c", "name": "export", "arguments": "{}"},
                {"type": "function_call_output", "call_id": "c", "output": "word    " * 131_072 * mebibytes},
                {"role": "assistant", "content": "Done."},
            ]
            with self.assertLogs("fastpaca", "ERROR") as logs:
                await session.add_items(items)
            self.assertRegex(logs.output[0], r"messages\[1\]\.parts\[0\] has about \d+ characters")
            self.assertRegex(json.dumps(await session.get_items()), r'"c", "output": "\[Not saved: .*Done\.')

    async def test_the_report_names_the_limit_of_the_body_if_the_parts_exceed_it_together(self) -> None:
        session = FastpacaSession(AsyncClient().context(new_id()))
        item: Any = {"type": "function_call_output", "call_id": "c", "output": "word    " * 131_072 * 17}
        with self.assertLogs("fastpaca", "ERROR") as logs:
            await session.add_items([item] * 3)
        self.assertRegex(logs.output[0], "request body.*50331648 bytes")

"""A turn with a part that is too large to store."""

import base64
import json
import re
import unittest
from pathlib import Path
from typing import Any

from fastpaca import AsyncClient
from fastpaca._oversize import with_note
from fastpaca.openai_agents import FastpacaSession
from test_client import new_id

NOTE = r"\[Not saved: about \d+ characters, too large to store\.\]"


def new_session() -> FastpacaSession:
    """On a busy machine, counting the tokens of 18 MiB takes longer than the default timeout."""
    return FastpacaSession(AsyncClient(timeout=60).context(new_id()))


class OversizeTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_session_saves_the_rest_and_reports_the_part(self) -> None:
        # Above the limit of a part, of a body, and of what a node reads of a refused body.
        for mebibytes in (33, 50, 70):
            session = new_session()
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
        session = new_session()
        outputs = ("word    " * 131_072 * mebibytes for mebibytes in (31, 18))
        items: list[Any] = [{"type": "function_call_output", "call_id": "c", "output": each} for each in outputs]
        with self.assertLogs("fastpaca", "ERROR") as logs:
            await session.add_items(items)
        self.assertRegex(logs.output[0], "body.*50331648 bytes")

    def test_a_note_has_the_form_of_the_value_that_it_replaces(self) -> None:
        vectors = (Path(__file__).parents[3] / "test/sdk/adapters/oversize.json").read_text()
        for name, case in json.loads(vectors.replace("LONG", "A" * 500)).items():
            saved = re.sub(NOTE, "NOTE", json.dumps(with_note(case["part"])))
            saved = re.sub(
                r"W05vdCBz[\w+/=]+", lambda m: re.sub(NOTE, "NOTE64", base64.b64decode(m[0]).decode()), saved
            )
            self.assertEqual(json.loads(saved), case["saved"], name)

    async def test_a_message_keeps_its_other_content(self) -> None:
        session = new_session()
        text = {"type": "input_text", "text": "Read."}
        item: Any = {"role": "user", "content": [text, {"type": "input_file", "file_data": "A" * 2**26}]}
        with self.assertLogs("fastpaca", "ERROR"):
            await session.add_items([item])
        saved = json.loads(re.sub(NOTE, "NOTE", json.dumps(await session.get_items())))
        self.assertEqual(saved, [{"role": "user", "content": [text, {"type": "input_text", "text": "NOTE"}]}])

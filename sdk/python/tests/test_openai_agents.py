"""The session of the OpenAI Agents SDK: its protocol, and real runs."""

import json
import unittest
import uuid
from pathlib import Path
from typing import Any

import httpx
from agents import Agent, OpenAIChatCompletionsModel, RunConfig, Runner
from agents.memory import Session, SessionSettings
from openai import AsyncOpenAI

from fastpaca import AsyncClient
from fastpaca.openai_agents import FastpacaSession

CONVERSATION = json.loads((Path(__file__).parents[3] / "test/sdk/packed/conversation.json").read_text())
"""Shared with the tests of the JavaScript client."""


async def sent_by_run(session: FastpacaSession) -> list[dict[str, Any]]:
    """The messages that a run sends to a model of OpenAI's, without the choices that each framework has in writing
    them."""
    sent: list[dict[str, Any]] = []

    def answer(request: httpx.Request) -> httpx.Response:
        sent.extend(json.loads(request.content)["messages"])
        choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "Bye"}}
        completion = {"id": "r", "object": "chat.completion", "created": 1, "model": "m", "choices": [choice]}
        return httpx.Response(200, json=completion)

    async with httpx.AsyncClient(transport=httpx.MockTransport(answer)) as http_client:
        model = OpenAIChatCompletionsModel("m", AsyncOpenAI(api_key="k", http_client=http_client))
        agent = Agent(name="shop", model=model)
        await Runner.run(agent, "Thanks", session=session, run_config=RunConfig(tracing_disabled=True))
    return [simplified(message) for message in sent]


def simplified(message: dict[str, Any]) -> dict[str, Any]:
    content = message.get("content") or []
    calls = [
        [call["id"], call["function"]["name"], json.loads(call["function"]["arguments"])]
        for call in message.get("tool_calls", [])
    ]
    return {
        "role": message["role"],
        "content": [content]
        if isinstance(content, str)
        else [part.get("text") or part["image_url"]["url"] for part in content],
        **({"id": message["tool_call_id"]} if "tool_call_id" in message else {}),
        **({"calls": calls} if calls else {}),
    }


class SessionTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.client = await self.enterAsyncContext(AsyncClient())
        self.session = FastpacaSession(f"session-{uuid.uuid4()}", self.client)

    async def test_it_follows_the_protocol(self) -> None:
        session = self.session
        self.assertIsInstance(session, Session)
        self.assertEqual(
            (await session.get_items(), await session.pop_item(), await session.clear_session()), ([], None, None)
        )
        items = [
            {"role": "user", "content": "Hi"},
            {
                "role": "user",
                "content": [
                    {"type": "input_text", "text": "Look"},
                    {"type": "input_image", "image_url": "https://example.com/a.png", "detail": "auto"},
                ],
            },
            {
                "type": "function_call",
                "call_id": "c-1",
                "name": "weather",
                "arguments": "{}",
                "id": "f-1",
                "status": "completed",
            },
            {"type": "function_call_output", "call_id": "c-1", "output": "21"},
            {"type": "reasoning", "id": "r-1", "summary": [], "encrypted_content": None},
            {
                "id": "m-1",
                "type": "message",
                "role": "assistant",
                "status": "completed",
                "content": [{"type": "output_text", "text": "21", "annotations": [], "logprobs": None}],
            },
        ]
        await session.add_items(items)
        self.assertEqual(await session.get_items(), items)
        self.assertEqual(await session.get_items(2), items[-2:])
        self.assertEqual(await session.get_items(0), [])
        self.assertEqual(
            await FastpacaSession(session.session_id, self.client, SessionSettings(limit=3)).get_items(), items[-3:]
        )
        self.assertEqual(await session.pop_item(), items[-1])
        self.assertEqual(await session.get_items(), items[:-1])
        await session.clear_session()
        self.assertEqual(await session.get_items(), [])

    async def test_it_stores_what_the_tests_of_the_other_frameworks_read(self) -> None:
        text = {"type": "output_text", "annotations": []}
        message = {"type": "message", "role": "assistant", "status": "completed"}
        call = {"type": "function_call", "status": "completed"}
        items = [
            {"role": "system", "content": "Help."},
            {
                "role": "user",
                "content": [
                    {"type": "input_text", "text": "Where are these?"},
                    {"type": "input_image", "image_url": "data:image/png;base64,iVBORw0KGgo=", "detail": "auto"},
                ],
            },
            {"type": "reasoning", "id": "rs_1", "summary": [{"type": "summary_text", "text": "Look it up"}]},
            {**message, "id": "msg_1", "content": [{**text, "text": "Let me look."}]},
            {**call, "id": "fc_1", "call_id": "c1", "name": "order", "arguments": '{"id":17}'},
            {**call, "id": "fc_2", "call_id": "c2", "name": "weather", "arguments": '{"city":"Oslo"}'},
            {"type": "function_call_output", "call_id": "c1", "output": '{"state":"sent"}'},
            {"type": "function_call_output", "call_id": "c2", "output": "No such city"},
            {**message, "id": "msg_2", "content": [{**text, "text": "On their way."}]},
        ]
        await self.session.add_items(items)
        self.assertEqual(await self.session.get_items(), items)
        stored = await self.client.context(self.session.session_id).get_tail()
        fields = ("role", "parts", "metadata")
        self.assertEqual(
            [{name: message[name] for name in fields} for message in stored],
            CONVERSATION["stored"]["the Agents SDK for Python"],
        )

    async def test_an_agent_continues_what_other_frameworks_wrote(self) -> None:
        for writer, messages in CONVERSATION["stored"].items():
            with self.subTest(writer):
                session = FastpacaSession(f"session-{uuid.uuid4()}", self.client)
                await self.client.context(session.session_id).append(messages)
                sent = await sent_by_run(session)
                self.assertEqual(sent, CONVERSATION["sent"])
                self.assertEqual(len(await session.get_items(2)), 2)
                self.assertEqual((await session.pop_item())["role"], "assistant")

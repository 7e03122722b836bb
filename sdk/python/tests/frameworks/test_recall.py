"""Each framework runs the tools of recall with a scripted model, and its adapter stores the run."""

import asyncio
import json
import os
import re
import tempfile
import unittest
from collections.abc import Awaitable, Callable, Iterator
from typing import Any
from unittest.mock import patch

import agents
import claude_agent_sdk as claude
import google.adk as adk
import httpx2
import mcp
import pydantic_ai
from anthropic import AsyncAnthropic
from google.adk.models import Gemini
from google.genai.types import Content, Part
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from mcp.client.streamable_http import streamable_http_client
from openai import AsyncOpenAI
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.providers.anthropic import AnthropicProvider

from fastpaca import AsyncClient
from fastpaca.claude_agent_sdk import FastpacaSessionStore
from fastpaca.google_adk import FastpacaRecall, FastpacaSessionService
from fastpaca.langgraph import FastpacaSaver
from fastpaca.openai_agents import FastpacaSession
from fastpaca.pydantic_ai import FastpacaHistory
from fastpaca.tools import RecallTools
from run import KEY

from .model import Json, Model

FACT, NOTED = "My flight is LH 714.", "Noted, thanks."
QUESTION, ANSWER = "What did I book?", "You know it."
Turn = Callable[[str, str, str], Awaitable[object]]
"""Takes the user, the name of a new conversation, and the user's message."""


def results_in(value: Any) -> Iterator[Json]:
    """The results of the tools, wherever a provider's format has them."""
    if isinstance(value, str) and value.startswith(('{"passages"', '{"error"')):
        yield json.JSONDecoder().raw_decode(value)[0]
    elif isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from results_in(item)


def texts(result: Any) -> list[str]:
    return [message["text"] for passage in result["passages"] for message in passage["messages"]]


def answer(request: Json, foreign: str) -> Json:
    """For the question it calls recall, reads the first passage, and tries to read the ``foreign`` context."""
    text, results = json.dumps(request), list(results_in(request))
    step = len(set(re.findall(r"call_step_\d", text)))
    if QUESTION not in text or step == 3:
        return reply(request, ANSWER if step else NOTED, "text")
    assert len(results) == step and all(result.get("passages") for result in results), f"a tool failed: {results}"
    name, arguments = "recall", {"q": "flight zeppelin"}
    if results:
        passage = results[0]["passages"][0]
        name, arguments = "read", {"context": foreign if step == 2 else passage["context"], "from_seq": 1}
    # Claude's program adds a prefix to the names.
    prefix = "mcp__fastpaca__" if "mcp__fastpaca__" in text else ""
    return reply(request, {"name": prefix + name, "args": arguments}, f"call_step_{step}")


def reply(request: Json, said: str | Json, name: str) -> Json:
    """A text or a call, in the format of the request."""
    call = said if isinstance(said, dict) else None
    head = {"id": name, "model": request.get("model")}
    function = call and {"name": call["name"], "arguments": json.dumps(call["args"])}
    if "contents" in request:
        part = {"functionCall": {**call, "id": name}} if call else {"text": said}
        return {"candidates": [{"content": {"role": "model", "parts": [part]}, "finishReason": "STOP"}]}
    if "input" in request:
        item = {"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": said}]}
        item = {"type": "function_call", "call_id": name, **function} if function else item
        return {**head, "object": "response", "status": "completed", "output": [{"id": name, **item}]}
    if "max_tokens" in request:
        block = {"type": "text", "text": said}
        block = {"type": "tool_use", "id": name, "name": call["name"], "input": call["args"]} if call else block
        end = {"stop_reason": "tool_use" if call else "end_turn", "usage": {"input_tokens": 1, "output_tokens": 1}}
        return {**head, "type": "message", "role": "assistant", "content": [block], **end}
    calls = {"content": None, "tool_calls": [{"id": name, "type": "function", "function": function}]}
    message = {"role": "assistant", **(calls if call else {"content": said})}
    return {**head, "choices": [{"index": 0, "message": message, "finish_reason": "tool_calls" if call else "stop"}]}


class RecallTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.model = Model(self)
        self.foreign = ""
        self.model.answer = lambda request: answer(request, self.foreign)
        env = {"GOOGLE_API_KEY": "none", "PYDANTIC_AI_NO_VERSION_CHECK": "1"}
        self.enterContext(patch.dict(os.environ, env))
        self.client = await self.enterAsyncContext(AsyncClient())
        self.openai = await self.enterAsyncContext(AsyncOpenAI(base_url=self.model.url, api_key="none"))

    def chat(self, user: str, name: str) -> Any:
        return self.client.context(f"{user}/{name}", metadata={"user_id": user})

    def tools(self, user: str) -> RecallTools:
        return RecallTools(self.client, metadata={"user_id": user})

    async def check(self, turn: Turn) -> None:
        # One name begins with the other, as a scope by prefix must not confuse them.
        user = self.id().rpartition(".")[2]
        await turn(f"{user}2", "first", "My flight is secret.")
        self.foreign = (await self.client.recall("secret", metadata={"user_id": f"{user}2"}))["passages"][0]["context"]
        await turn(user, "first", FACT)
        await turn(user, "second", QUESTION)
        request = self.model.requests[-1]
        recalled, read, refused = results_in(request)
        self.assertIn(FACT, texts(recalled))
        self.assertNotIn("secret", str(texts(recalled)))
        self.assertEqual(texts(read), [FACT, NOTED])
        self.assertEqual(list(refused), ["error"])
        for tool in self.tools(user).anthropic:
            for described in (tool, *tool["input_schema"]["properties"].values()):
                self.assertIn(described["description"], json.dumps(request["tools"]))

        # Answers and other results of tools are found, but neither a call of recall nor its passages.
        scope = {"user_id": user}
        self.assertIn(ANSWER, texts(await self.client.recall("book know", metadata=scope)))
        self.assertIn(refused["error"][-20:], str(texts(await self.client.recall(refused["error"], metadata=scope))))
        again = await self.client.recall("flight zeppelin 714", metadata=scope)
        self.assertEqual([passage["context"] for passage in again["passages"]], [read["passages"][0]["context"]])

    async def test_chat_completions(self) -> None:
        async def turn(user: str, name: str, text: str) -> None:
            chat, tools, new = self.chat(user, name), self.tools(user), [{"role": "user", "content": text}]
            while new:
                window = (await chat.append(new, window={"for": "openai"}))["window"]
                create = self.openai.chat.completions.create
                message = (await create(model="m", messages=window["messages"], tools=tools.openai)).choices[0].message
                await chat.append(message)
                new = []
                for call in message.tool_calls or ():
                    result = await tools.arun(call.function.name, call.function.arguments)
                    new.append({"role": "tool", "tool_call_id": call.id, "content": result})

        await self.check(turn)

    async def test_responses(self) -> None:
        async def turn(user: str, name: str, text: str) -> None:
            chat, tools, new = self.chat(user, name), self.tools(user), [{"role": "user", "content": text}]
            while new:
                window = (await chat.append(new, window={"for": "openai-responses"}))["window"]
                create = self.openai.responses.create
                output = (await create(model="m", input=window["input"], tools=tools.openai_responses)).output
                await chat.append({"role": "assistant", "parts": output})
                new = []
                for call in (item for item in output if item.type == "function_call"):
                    result = await tools.arun(call.name, call.arguments)
                    part = {"type": "function_call_output", "call_id": call.call_id, "output": result}
                    new.append({"role": "tool", "parts": [part]})

        await self.check(turn)

    async def test_anthropic(self) -> None:
        create = (await self.enterAsyncContext(AsyncAnthropic(base_url=self.model.url, api_key="none"))).messages.create

        async def turn(user: str, name: str, text: str) -> None:
            chat, tools, new = self.chat(user, name), self.tools(user), [{"type": "text", "text": text}]
            while new:
                window = (await chat.append({"role": "user", "content": new}, window={"for": "anthropic"}))["window"]
                message = await create(model="m", max_tokens=99, messages=window["messages"], tools=tools.anthropic)
                await chat.append({"role": "assistant", "content": message.content})
                new = [
                    {"type": "tool_result", "tool_use_id": call.id, "content": await tools.arun(call.name, call.input)}
                    for call in message.content
                    if call.type == "tool_use"
                ]

        await self.check(turn)

    async def test_openai_agents(self) -> None:
        async def turn(user: str, name: str, text: str) -> None:
            tools = [agents.function_tool(each) for each in self.tools(user).async_functions]
            agent = agents.Agent(name="a", model=agents.OpenAIResponsesModel("m", self.openai), tools=tools)
            session = FastpacaSession(context=self.chat(user, name))
            await agents.Runner.run(agent, text, session=session, run_config=agents.RunConfig(tracing_disabled=True))

        await self.check(turn)

    async def test_langgraph_invoke(self) -> None:
        await self.check_langgraph(lambda graph, *arguments: asyncio.to_thread(graph.invoke, *arguments))

    async def test_langgraph_ainvoke(self) -> None:
        await self.check_langgraph(lambda graph, *arguments: graph.ainvoke(*arguments))

    async def check_langgraph(self, invoke: Callable[..., Awaitable[Any]]) -> None:
        async def turn(user: str, name: str, text: str) -> None:
            tools = self.tools(user).functions
            model = ChatOpenAI(model="m", base_url=self.model.url, api_key="none").bind_tools(tools)
            builder = StateGraph(MessagesState)
            builder.add_node("model", lambda state: {"messages": model.invoke(state["messages"])})
            builder.add_node("tools", ToolNode(tools))
            builder.add_edge(START, "model").add_edge("tools", "model").add_conditional_edges("model", tools_condition)
            saver = FastpacaSaver(self.client, prefix="", settings={"metadata": {"user_id": user}})
            config = {"configurable": {"thread_id": f"{user}/{name}"}}
            await invoke(builder.compile(checkpointer=saver), {"messages": [("user", text)]}, config)

        await self.check(turn)

    async def test_pydantic_ai(self) -> None:
        provider = AnthropicProvider(base_url=self.model.url, api_key="none")
        agent = pydantic_ai.Agent(AnthropicModel("claude-sonnet-4-6", provider=provider))

        async def turn(user: str, name: str, text: str) -> None:
            toolset = pydantic_ai.FunctionToolset(self.tools(user).async_functions)
            await agent.run(text, toolsets=[toolset], capabilities=[FastpacaHistory(self.chat(user, name))])

        await self.check(turn)

    async def test_google_adk(self) -> None:
        sessions = FastpacaSessionService(self.client)
        model = Gemini(model="gemini-flash-latest", base_url=self.model.url)
        agent = adk.Agent(name="clerk", model=model, tools=[FastpacaRecall(sessions)])
        runner = adk.Runner(app_name="a/b", agent=agent, session_service=sessions, auto_create_session=True)

        async def turn(user: str, name: str, text: str) -> None:
            message = Content(role="user", parts=[Part(text=text)])
            # Equal ids must not give a user the tools of another.
            async for _ in runner.run_async(user_id=user, session_id=name, invocation_id="same", new_message=message):
                pass

        await self.check(turn)

    async def test_claude_agent_sdk(self) -> None:
        # Any call for another host ends at the local model, which refuses it.
        env = dict.fromkeys(["ANTHROPIC_BASE_URL", "HTTP_PROXY", "HTTPS_PROXY"], self.model.url)
        env |= {"NO_PROXY": "127.0.0.1", "ANTHROPIC_API_KEY": "none", "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1"}
        home = self.enterContext(tempfile.TemporaryDirectory())

        async def turn(user: str, name: str, text: str) -> None:
            token = (await self.client.create_token(f"claude:{user}:*"))["token"]
            url, headers = f"{os.environ['FASTPACA_URL']}/mcp", {"Authorization": f"Bearer {token}"}
            settings = {"metadata": {"user_id": user}}
            options = claude.ClaudeAgentOptions(
                session_store=FastpacaSessionStore(self.client, prefix=f"claude:{user}:", settings=settings),
                mcp_servers={"fastpaca": {"type": "http", "url": url, "headers": headers, "alwaysLoad": True}},
                allowed_tools=["mcp__fastpaca__recall", "mcp__fastpaca__read"],
                tools=[],
                cwd=home,
                env={**env, "HOME": home, "CLAUDE_CONFIG_DIR": home},
            )
            async for _ in claude.query(prompt=text, options=options):
                pass

        await self.check(turn)

    async def test_the_definitions_are_those_of_mcp(self) -> None:
        http = await self.enterAsyncContext(httpx2.AsyncClient(headers={"authorization": f"Bearer {KEY}"}))
        url = f"{os.environ['FASTPACA_URL']}/mcp?prefix=a"
        async with mcp.Client(streamable_http_client(url, http_client=http)) as client:
            listed = (await client.list_tools()).tools
        # Strict modes of providers need a closed schema.
        closed = {"additionalProperties": False}
        self.assertEqual(
            [{"name": t.name, "description": t.description, "input_schema": closed | t.input_schema} for t in listed],
            self.tools("a").anthropic,
        )

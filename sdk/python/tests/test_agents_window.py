"""Sessions that send the window: the real runner and model class, against a mock that checks each request."""

import subprocess
import unittest
import uuid

from agents import Agent, Model, ModelResponse, OpenAIResponsesModel, RunConfig, Runner, Usage, function_tool
from agents.memory import OpenAIResponsesCompactionSession, SessionSettings
from openai import AsyncOpenAI
from openai.types.responses import ResponseFunctionToolCall, ResponseOutputMessage, ResponseOutputText

import run
from fastpaca import AsyncClient
from fastpaca.openai_agents import FastpacaSession


@function_tool
def weather() -> str:
    return "weather done"


@function_tool(needs_approval=True)
def pay() -> str:
    return "pay done"


@function_tool
def page() -> str:
    return "word " * 300


class Reader(Model):
    """Calls the tool ``page`` six times."""

    stream_response = None

    def __init__(self):
        self.inputs = []

    async def get_response(self, *, input, **_):
        self.inputs.append(input)
        step = len(self.inputs)
        call = ResponseFunctionToolCall(type="function_call", call_id=f"c{step}", name="page", arguments="{}")
        text = ResponseOutputText(type="output_text", text="Done", annotations=[])
        end = ResponseOutputMessage(id="m", type="message", role="assistant", status="completed", content=[text])
        return ModelResponse([call if step <= 6 else end], Usage(), None)


def values(items, name):
    return [item[name] for item in items if name in item]


class WindowTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        command = ["node", run.ROOT / "test/sdk/reasoning-model.ts"]
        mock = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.addCleanup(mock.communicate)
        self.addCleanup(mock.kill)
        self.openai = await self.enterAsyncContext(AsyncOpenAI(api_key="k", base_url=mock.stdout.readline().strip()))
        self.agent = Agent(name="shop", model=OpenAIResponsesModel("gpt-5", self.openai), tools=[weather, pay])
        client = await self.enterAsyncContext(AsyncClient())
        self.chat = client.context(str(uuid.uuid4()))
        self.session = FastpacaSession(self.chat.id, client, history="window")

    async def ask(self, question):
        """Returns the last input of the model."""
        config = RunConfig(tracing_disabled=True)
        await Runner.run(self.agent, question, session=self.session, run_config=config)
        return (await self.openai.get("/inputs", cast_to=object))[-1]

    async def test_it_keeps_the_budget_reasoning_and_ids(self) -> None:
        await self.chat.update(budget=700)
        await self.session.add_items([{"role": "system", "content": "Be brief."}])
        for _ in range(12):
            await self.ask("Call weather")
        window = await self.chat.window(for_="openai-responses")
        sent = await self.ask("Thanks")
        self.assertEqual(sent[:-1], [{"role": "system", "content": "Be brief."}, *window["input"]])
        self.assertEqual(values(sent, "id")[-4:], ["rs_23", "fc_23weather", "rs_24", "msg_24"])
        self.assertLess(len(sent), 60)
        self.assertEqual(len(await self.session.get_items(100)), 76)
        roles = values((await self.chat.window(for_="openai"))["messages"], "role")
        self.assertEqual(roles[-6:-2], ["user", "assistant", "tool", "assistant"])

    async def test_each_step_of_a_tool_loop_fits_the_budget(self) -> None:
        await self.chat.update(budget=1000)
        config = RunConfig(tracing_disabled=True, call_model_input_filter=self.session.fit_input)
        model, stranger = Reader(), Reader()
        await Runner.run(Agent(name="a", model=model, tools=[page]), "Read", session=self.session, run_config=config)
        for step, sent in enumerate(model.inputs[1:], 1):
            self.assertEqual((values(sent, "role"), sent[-1]["call_id"]), (["user"], f"c{step}"))
            self.assertLessEqual(len(values(sent, "output")), 3)
        self.assertEqual(len(values(await self.session.get_items(100), "output")), 6)
        await self.session.clear_session()
        await Runner.run(Agent(name="b", model=stranger, tools=[page]), "No session", run_config=config)
        self.assertEqual(len(values(stranger.inputs[-1], "output")), 6)

    async def test_only_the_model_gets_a_shortened_result(self) -> None:
        await self.chat.update(policy={"strategy": "last_n", "config": {"max_result_tokens": 200}})
        self.session = FastpacaSession(context=self.chat)
        await self.ask("Call pay")
        whole = "cash " * 900
        await self.ask([{"type": "function_call_output", "call_id": "pay1", "output": whole}])
        self.assertIn("characters not shown", values(await self.ask("Thanks"), "output")[0])
        self.assertEqual(values(await self.session.get_items(100), "output"), [whole])

    async def test_a_waiting_call_outlasts_the_window(self) -> None:
        await self.chat.update(budget=100)
        await self.ask("Call pay")
        for _ in range(3):
            self.assertNotIn("pay1", values(await self.ask("word " * 50), "call_id"))
        self.assertNotIn("pay1", str(await self.chat.window()))
        sent = await self.ask([{"type": "function_call_output", "call_id": "pay1", "output": "cash"}])
        self.assertEqual(values(sent[-2:], "type"), ["function_call", "function_call_output"])

    async def test_a_result_after_a_note_follows_its_call(self) -> None:
        await self.ask("Call pay")
        result = {"type": "function_call_output", "call_id": "pay1", "output": "cash"}
        await self.session.add_items([{"role": "user", "content": "By card."}, result])
        sent = await self.ask("Thanks")
        self.assertEqual(values(sent[-4:-2], "type"), ["function_call", "function_call_output"])

    async def test_it_goes_on_after_an_approval_that_is_never_given(self) -> None:
        await self.ask("Call pay weather")
        self.assertEqual(values(await self.ask("Never mind"), "output"), ["weather done"])
        self.assertEqual(values(await self.ask("Thanks"), "output"), ["weather done"])

    async def test_it_sends_a_compaction(self) -> None:
        await self.ask("Hi")
        wrapper = OpenAIResponsesCompactionSession("c", self.session, client=self.openai, compaction_mode="input")
        await wrapper.run_compaction({"force": True})
        self.assertEqual(values(await self.ask("Thanks"), "encrypted_content"), ["short"])

    async def test_options_that_would_ignore_the_budget_are_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "limit"):
            FastpacaSession("a", session_settings=SessionSettings(limit=3), history="window")
        with self.assertRaisesRegex(ValueError, "windows"):
            FastpacaSession("a", history="windows")

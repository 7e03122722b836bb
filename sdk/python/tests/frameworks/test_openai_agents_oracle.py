"""Random conversations of the OpenAI Agents SDK, with its SQLiteSession as the oracle."""

import asyncio
import functools
import random
import unittest
import uuid
from collections.abc import Callable
from typing import Any

import agents
import httpx
from agents import Agent, RunConfig, Runner, RunState, SQLiteSession, function_tool
from agents.extensions.handoff_filters import remove_all_tools
from agents.memory import OpenAIResponsesCompactionSession, Session
from openai import AsyncOpenAI, BadRequestError

from fastpaca import AsyncClient, Client
from fastpaca.openai_agents import FastpacaSession
from oracle import Call, assert_billed, assert_same, assert_same_requests, seeds, stored_calls

from .openai_script import PDF, URL, OpenAIScript, image, words

agents.set_tracing_disabled(True)
OUTPUTS = {
    "lookup": "word " * 400,
    "count": {"found": [1, None]},
    "nothing": "",
    "pay": "paid",
    "broken": None,
    "photo": agents.ToolOutputImage(image_url=image(random.Random(1))),
    "report": [agents.ToolOutputText(text="Attached."), agents.ToolOutputFileContent(file_data=PDF, filename="a.pdf")],
}
BUILT_IN = [
    agents.WebSearchTool(),
    agents.ImageGenerationTool({"type": "image_generation"}),
    agents.HostedMCPTool({"type": "mcp", "server_label": "shop", "server_url": URL, "require_approval": "always"}),
    agents.ShellTool(executor=lambda _: "a.txt", needs_approval=True),
]
FAILURES = (BadRequestError, agents.MaxTurnsExceeded, agents.OutputGuardrailTripwireTriggered)


@functools.cache
def tool(name: str) -> agents.FunctionTool:
    async def run(input: str) -> Any:
        assert name != "broken", "out of order"
        return OUTPUTS[name]

    return function_tool(run, name_override=name, needs_approval=name == "pay")


@agents.output_guardrail
async def some(_context: Any, _agent: Any, output: str) -> agents.GuardrailFunctionOutput:
    return agents.GuardrailFunctionOutput(None, tripwire_triggered=len(output) % 3 == 0)


def openai_over(script: OpenAIScript) -> AsyncOpenAI:
    return AsyncOpenAI(api_key="k", base_url=URL, http_client=httpx.AsyncClient(transport=script.transport))


def application(seed: int, openai: AsyncOpenAI) -> tuple[Agent, RunConfig]:
    """As each of its processes builds it."""
    dice = random.Random(seed)
    responses = dice.random() < 0.65
    include = ["reasoning.encrypted_content"] if responses and dice.random() < 0.6 else None
    settings = agents.ModelSettings(response_include=include, include_usage=True)
    tools = [tool(name) for name in list(OUTPUTS)[: None if responses else -2]]
    researcher = Agent("researcher", model="small", model_settings=settings, tools=tools[2:4])
    billing = Agent("billing", instructions="Bill.", model="large", model_settings=settings, tools=tools)
    research = researcher.as_tool("research", "Research.", needs_approval=dice.random() < 0.5)
    agent = Agent(
        "shop",
        instructions="Help.",
        model="main",
        model_settings=settings,
        tools=[*tools, research, *BUILT_IN * responses],
        handoffs=[agents.handoff(billing, input_filter=dice.choice([None, None, remove_all_tools]))],
        output_guardrails=[some] * (dice.random() < 0.15),
    )
    return agent, RunConfig(model_provider=agents.OpenAIProvider(openai_client=openai, use_responses=responses))


def question(dice: random.Random) -> Any:
    text = words(dice)
    picture = {"type": "input_image", "image_url": image(dice), "detail": "auto"}
    file = {"type": "input_file", "file_data": PDF, "filename": "a.pdf"}
    content = [{"type": "input_text", "text": text}, dice.choice([picture, file])]
    reminded = [{"role": dice.choice(["system", "developer"]), "content": text}, {"role": "user", "content": text}]
    return dice.choice([text, text, [{"role": "user", "content": content}], reminded])


class Conversation:
    """A user. Each run gets a new application and a new session; a pause is kept as text.

    ``is_wild``: he also edits the history, and resumes a run after later ones. The SDK then sends odd requests.
    """

    def __init__(self, seed: int, open_session: Callable[[], Session], *, is_wild: bool) -> None:
        self.script = OpenAIScript(seed)
        self._openai = openai_over(self.script)
        self._seed, self._dice = seed, random.Random(f"user {seed}")
        self._open, self._is_wild = open_session, is_wild
        self._paused: str | None = None
        self._waiting: list[str] = []
        self._is_metered = seed % 3 != 0
        # Without ``meter``: the calls that a failed or resumed run may not show its session.
        self._untold: set[Call] = set()

    async def turn(self) -> Any:
        """Returns all that the application sees."""
        dice, session = self._dice, self._open()
        agent, config = application(self._seed, self._openai)
        if self._is_metered and isinstance(session, FastpacaSession):
            config.model_provider = session.meter(config.model_provider)
        first = len(self.script.ledger)
        popped = await session.pop_item() if self._is_wild and dice.random() < 0.1 else None
        is_paused = self._paused is not None
        options = {"session": session, "run_config": config, "max_turns": dice.choice([2, *[10] * 9])}
        try:
            given = await self._input(agent)
            # Then a resumed run may call a model before it shows the session its usage.
            waiting = given.get_interruptions() if isinstance(given, RunState) else []
            is_late = any(
                agent.output_guardrails or each.agent.name == "researcher" or each.name not in ("pay", "shell")
                for each in waiting
            )
            if dice.random() < 0.3:
                result = Runner.run_streamed(agent, given, **options)
                async for _ in result.stream_events():
                    pass
            else:
                result = await Runner.run(agent, given, **options)
        except FAILURES as error:
            self._untold.update(self.script.ledger[first:])
            return popped, type(error).__name__
        except agents.UserError as error:
            # The SDK refuses to resume some states, with any session.
            if not is_paused:
                raise
            return popped, str(error)
        if is_late:
            self._untold.update(self.script.ledger[first:])
        if result.interruptions:
            self._paused = result.to_state().to_string()
            stored = {item.get("call_id") for item in await session.get_items(20)}
            self._waiting = [each.call_id for each in result.interruptions if each.name == "pay"]
            self._waiting = [call_id for call_id in self._waiting if call_id in stored]
        return popped, result.final_output, [each.name for each in result.interruptions]

    async def _input(self, agent: Agent) -> Any:
        dice, paused, waiting = self._dice, self._paused, self._waiting
        self._paused, self._waiting = None, []
        if waiting and dice.random() < (0.3 if paused else 0.6):
            return [{"type": "function_call_output", "call_id": call_id, "output": "cash"} for call_id in waiting]
        if paused is None or dice.random() < 0.25:
            self._paused, self._waiting = paused if self._is_wild else None, waiting
            return question(dice)
        state = await RunState.from_string(agent, paused)
        for index, interruption in enumerate(state.get_interruptions()):
            if index == 0 or dice.random() < 0.8:
                (state.approve if dice.random() < 0.7 else state.reject)(interruption)
        return state

    async def assert_billed(self, client: AsyncClient, context_id: str) -> None:
        told = self.script.ledger
        if not self._is_metered:
            stored = await stored_calls(client, context_id)
            nameless = [(call._replace(model=None), call in self._untold) for call in told]
            told = [call for call, is_untold in nameless if not is_untold or call in stored]
        await assert_billed(self._seed, told, client, context_id)


class Oracle(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(AsyncClient())

    async def test_the_provider_gets_what_it_gets_with_sqlite(self) -> None:
        for seed in seeds(12):
            dice, name, sqlite = random.Random(f"play {seed}"), uuid.uuid4().hex, SQLiteSession("oracle")
            options = {"settings": {"budget": 1_000_000}, "history": dice.choice([None, None, "window", "all"])}
            theirs = Conversation(seed, lambda: sqlite, is_wild=True)  # noqa: B023
            ours = Conversation(seed, functools.partial(FastpacaSession, name, self.client, **options), is_wild=True)
            for _ in range(dice.randint(3, 5)):
                outcomes = await theirs.turn(), await ours.turn()
                assert_same_requests(seed, theirs.script.requests, ours.script.requests)
                assert_same(seed, "outcome", *outcomes)
            assert_same(
                seed, "items", await sqlite.get_items(), await FastpacaSession(name, self.client).get_items(999)
            )
            await ours.assert_billed(self.client, name)
            sqlite.close()

    async def test_a_small_budget_stops_no_run(self) -> None:
        for seed in seeds(6):
            dice, name = random.Random(f"budget {seed}"), uuid.uuid4().hex
            policy = {"strategy": dice.choice(["last_n", "skip_parts"])}
            settings = {"budget": dice.choice([60, 300, 1200]), "policy": policy}
            open_session = functools.partial(FastpacaSession, name, self.client, settings=settings)
            conversation = Conversation(seed, open_session, is_wild=False)
            for _ in range(6):
                await conversation.turn()
            assert_same(seed, "faults", [], conversation.script.faults)
            await conversation.assert_billed(self.client, name)


class Bills(unittest.TestCase):
    def setUp(self) -> None:
        self.script, self.name = OpenAIScript(1), uuid.uuid4().hex
        self.openai = openai_over(self.script)
        self.agent = Agent("shop", model=agents.OpenAIResponsesModel("main", self.openai))

    def stored(self, name: str) -> list[Call]:
        return asyncio.run(stored_calls(AsyncClient(), name))

    def test_a_compaction_by_openai_and_the_calls_of_its_session_are_reported(self) -> None:
        stored = FastpacaSession(self.name)
        self.agent.model = stored.meter(self.agent.model)
        session = OpenAIResponsesCompactionSession(
            self.name,
            stored,
            client=stored.meter(self.openai),
            model="gpt-5-mini",
            compaction_mode="input",
            should_trigger_compaction=lambda _: True,
        )
        asyncio.run(Runner.run(self.agent, "Hi", session=session))
        self.assertEqual([call.model for call in self.script.ledger], ["main", "gpt-5-mini"])
        self.assertEqual(self.stored(self.name), self.script.ledger)

    def test_a_compaction_without_meter_warns_of_the_missing_calls(self) -> None:
        options = {"client": self.openai, "compaction_mode": "input", "should_trigger_compaction": lambda _: True}
        session = OpenAIResponsesCompactionSession(self.name, FastpacaSession(self.name), **options)
        with self.assertLogs("fastpaca", "WARNING") as logs:
            asyncio.run(Runner.run(self.agent, "Hi", session=session))
        self.assertIn("use session.meter", logs.output[0])

    def test_a_script_that_ends_with_a_failed_run_reports_its_call(self) -> None:
        session = FastpacaSession(self.name)
        agent = self.agent.clone(output_type=int, model=session.meter(self.agent.model))
        with self.assertRaises(agents.ModelBehaviorError):
            asyncio.run(Runner.run(agent, "Hi", session=session))
        self.assertEqual(self.stored(self.name), self.script.ledger)

    def test_a_call_counts_once_if_another_session_of_its_context_has_metered_it(self) -> None:
        agent = self.agent.clone(model=FastpacaSession(self.name).meter(self.agent.model))
        asyncio.run(Runner.run(agent, "Hi", session=FastpacaSession(self.name)))
        self.assertEqual(self.stored(self.name), self.script.ledger)

    def test_a_sub_agent_with_its_own_session_has_its_own_bill(self) -> None:
        inner = self.agent.clone(model=agents.OpenAIResponsesModel("small", self.openai))
        self.agent.tools = [inner.as_tool("research", "Research.", session=FastpacaSession(f"{self.name}-inner"))]
        while not any(call.model == "small" for call in self.script.ledger):
            asyncio.run(Runner.run(self.agent, "Hi", session=FastpacaSession(self.name)))
        for name, model in ((self.name, "main"), (f"{self.name}-inner", "small")):
            own = [call._replace(model=None) for call in self.script.ledger if call.model == model]
            self.assertCountEqual(self.stored(name), own)

    def test_a_model_without_meter_is_billed_beside_one_with_it(self) -> None:
        session = FastpacaSession(self.name)
        inner = self.agent.clone(model=agents.OpenAIResponsesModel("small", self.openai))
        agent = self.agent.clone(model=session.meter(self.agent.model), tools=[inner.as_tool("research", "Research.")])
        self.assertIsInstance(agent.model, agents.OpenAIResponsesModel)
        while not any(call.model == "small" for call in self.script.ledger):
            asyncio.run(Runner.run(agent, "Hi", session=session))
        told = [call if call.model == "main" else call._replace(model=None) for call in self.script.ledger]
        self.assertCountEqual(self.stored(self.name), told)
        with self.assertRaisesRegex(TypeError, "'gpt-5'. Pass a Model"):
            session.meter("gpt-5")

    def test_reports_can_be_turned_off_and_a_refused_one_fails_no_run(self) -> None:
        node = self.enterContext(httpx.HTTPTransport())
        refusing = httpx.MockTransport(
            lambda request: httpx.Response(403) if request.url.path.endswith("/usage") else node.handle_request(request)
        )
        client = Client(http_client=httpx.Client(transport=refusing))
        with self.assertLogs("fastpaca", "WARNING"):
            for session in FastpacaSession(self.name, report_usage=False), FastpacaSession(self.name, client):
                asyncio.run(Runner.run(self.agent, "Hi", session=session))
        self.assertEqual((len(self.script.ledger), self.stored(self.name)), (2, []))

"""Random sessions with the SDK's own store and with ours. All are played at the store's interface:
the program resumes from the loaded entries alone. Every hundredth seed also runs the program."""

import asyncio
import json
import re
import tempfile
import unittest
import uuid
from collections.abc import Callable
from random import Random
from typing import Any

import claude_agent_sdk as sdk

from fastpaca import AsyncClient
from fastpaca.claude_agent_sdk import FastpacaSessionStore
from oracle import Call, assert_billed, assert_same, seeds

from .model import Model

Json = dict[str, Any]
NewStore = Callable[[], Any]

DIRECTORY = "/project"
IMAGE = {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "AHBu" * 24_000}}
TEXTS = ["Hello", "Grüße 🚲 \ud83d", '"a"\n\\b\0', "", "word " * 400]
UUID = r"[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}"


class Transcript:
    """The shapes that Claude Code 2.1 writes."""

    def __init__(self, dice: Random) -> None:
        self.dice = dice
        self.ledger: list[Call] = []
        self.names = 0
        self.parent: str | None = None

    def turn(self) -> list[Json]:
        dice = self.dice
        text = "large " * 100_000 if dice.random() < 0.01 else dice.choice(TEXTS)
        question = [IMAGE, {"type": "text", "text": text}] if dice.random() < 0.1 else text
        entries = [{"type": "queue-operation"}, self.user(question)]
        while dice.random() < 0.4:
            entries += self.call("tool_use")
        entries += [*self.call(None), self.user("[Interrupted]")] if dice.random() < 0.15 else self.call("end_turn")
        if dice.random() < 0.1:
            note = {"id": self.name(), "model": "<synthetic>", "content": [], "usage": {}}
            entries.append(self.entry("assistant", message=note))
        return [*entries, {"type": "last-prompt", "lastPrompt": text}]

    def call(self, reason: str | None) -> list[Json]:
        """Without a reason, the call is interrupted."""
        dice, name, model = self.dice, self.name(), self.dice.choice(["opus", "haiku"])
        # Few values, as equal calls must be billed twice.
        output, cached, written = dice.choice([7, 30]), dice.choice([0, 2000]), dice.choice([0, 500])
        self.ledger.append(Call(model, 100 + cached + written, output, cached, written))
        usage = {"input_tokens": 100, "cache_read_input_tokens": cached, "cache_creation_input_tokens": written}
        blocks: list[Json] = [{"type": "thinking", "thinking": dice.choice(TEXTS), "signature": name}]
        blocks = [*blocks[: dice.randint(0, 1)], {"type": "text", "text": dice.choice(TEXTS)}]
        for _ in range(dice.randint(1, 2) if reason == "tool_use" else 0):
            blocks.append({"type": "tool_use", "id": self.name(), "name": "Read", "input": {"z": 1.0, "a": 2**70}})
        # Older versions write a block before the call has its final usage.
        is_eager = dice.random() < 0.5
        entries = []
        for block in blocks:
            is_early = is_eager and block is not blocks[-1]
            message = {"id": name, "model": model, "role": "assistant", "content": [block]}
            counts = {**usage, "output_tokens": 1 if is_early else output}
            state = {"stop_reason": None if is_early else reason, "usage": counts}
            entries.append(self.entry("assistant", message=message | state))
            if block["type"] == "tool_use":
                entries.append(self.user([{"type": "tool_result", "tool_use_id": block["id"], "content": "ok"}]))
                if dice.random() < 0.2:
                    entries.append({**self.user("A skill"), "isMeta": True})
        return entries

    def user(self, content: object) -> Json:
        return self.entry("user", message={"role": "user", "content": content})

    def entry(self, kind: str, **fields: object) -> Json:
        parent, self.parent = self.parent, self.name()
        return {"parentUuid": parent, "type": kind, "uuid": self.parent, **fields}

    def name(self) -> str:
        self.names += 1
        return f"name_{self.names}"


async def play_entries(seed: int, new_store: NewStore) -> tuple[list[Call], list[Any]]:
    """Each turn has a new store. Returns the ledger, and all that was loaded."""
    dice = Random(seed)
    transcript, loaded = Transcript(dice), []
    key = {"project_key": sdk.project_key_for_directory(DIRECTORY), "session_id": str(uuid.uuid4())}
    for _ in range(dice.randint(1, 3)):
        store, sub = new_store(), {**key, "subpath": f"subagents/{transcript.name()}"}
        for each in [key, sub] if dice.random() < 0.2 else [key]:
            entries = transcript.turn()
            while entries:
                size = dice.choice([1, 2, 5, 100])
                batch, entries = entries[:size], entries[size:]
                await store.append(each, batch)
                retrying = dice.choice([None, None, None, None, store, new_store()])
                # The SDK's own store would keep both copies.
                if isinstance(retrying, FastpacaSessionStore):
                    await retrying.append(each, [entry for entry in batch if "uuid" in entry])
            loaded.append(await new_store().load(each))
        if dice.random() < 0.1:
            loaded.append(sorted(await store.list_subkeys(key)))
        if dice.random() < 0.1:
            fork = await sdk.fork_session_via_store(store, key["session_id"], DIRECTORY)
            key = {**key, "session_id": fork.session_id}
        elif dice.random() < 0.3:
            # As the program forks a session that it resumes. Older versions do not mark the copies.
            mark = dice.choice([{}, {}, {"requestSessionId": key["session_id"]}])
            copies, size = [mark | entry for entry in await store.load(key)], dice.choice([3, 100])
            key = {**key, "session_id": str(uuid.uuid4())}
            for at in range(0, len(copies), size):
                await new_store().append(key, copies[at : at + size])
    messages = await sdk.get_session_messages_from_store(new_store(), key["session_id"], DIRECTORY)
    return transcript.ledger, [*loaded, [message.message for message in messages]]


def plain(value: object) -> Any:
    """Without times and drawn ids. Objects become pairs: the order of a tool's arguments is part of the prompt."""
    names: dict[str, int] = {}
    text = re.sub(r'"timestamp": "[^"]*"', '"timestamp": 0', json.dumps(value))
    text = re.sub(r"claude-resume-[\w-]+|/home-\w+", "", text)
    text = re.sub(UUID, lambda found: str(names.setdefault(found[0], len(names))), text)
    return json.loads(text, object_hook=lambda fields: {**fields, "input": json.dumps(fields.get("input"))})


class OracleTest(unittest.IsolatedAsyncioTestCase):
    async def test_sessions_resume_as_from_the_own_store_and_each_call_is_billed_once(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(AsyncClient())
        for seed in seeds(30):
            await self.compare(seed, play_entries)
            if seed % 100 == 1:
                await self.compare(seed, self.play_program)

    async def compare(self, seed: int, play: Callable[[int, NewStore], Any]) -> None:
        own, prefix = sdk.InMemorySessionStore(), f"{uuid.uuid4()}:"
        _, theirs = await play(seed, lambda: own)
        # The program chooses the prompt, so a small budget changes nothing.
        settings = {"budget": 1_000_000 if seed % 2 else 50}
        ledger, ours = await play(seed, lambda: FastpacaSessionStore(self.client, prefix=prefix, settings=settings))
        assert_same(seed, "sent", plain(theirs), plain(ours))
        contexts = [info["id"] async for info in self.client.contexts(prefix=prefix)]
        await assert_billed(seed, ledger, self.client, *contexts)
        # The archive takes the message after a call's version for its answer.
        for context in map(self.client.context, contexts):
            starts: dict[str, int] = {}
            async for message in context.messages():
                if message["role"] == "assistant":
                    starts.setdefault(str(re.findall(r"'id': '.*?'", str(message["metadata"]))), message["version"])
            for call in (await context.costs())["calls"]:
                self.assertIn(call["version"] + 1, starts.values())

    async def play_program(self, seed: int, new_store: NewStore) -> tuple[list[Call], list[Any]]:
        """Each turn has a new process and home. Returns the ledger, and the requests."""
        dice, model, resume = Random(seed), Model(self), None
        # Any call for another host ends at the local model, which refuses it.
        env = dict.fromkeys(["ANTHROPIC_BASE_URL", "HTTP_PROXY", "HTTPS_PROXY"], model.url)
        env |= {"NO_PROXY": "127.0.0.1", "ANTHROPIC_API_KEY": "none", "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1"}
        for prompt in ["My name is Ada.", "What is my name?"]:
            home = self.enterContext(tempfile.TemporaryDirectory(prefix="home-"))
            options = sdk.ClaudeAgentOptions(
                session_store=new_store(),
                session_store_flush=dice.choice(["eager", "batched"]),
                tools=[],
                cwd="/",
                env={**env, "HOME": home, "CLAUDE_CONFIG_DIR": home},
                resume=resume,
                fork_session=resume is not None and dice.random() < 0.5,
            )
            async for message in sdk.query(prompt=prompt, options=options):
                if isinstance(message, sdk.ResultMessage):
                    resume, answer = message.session_id, message.result
        self.assertEqual(answer, "Your name is Ada.")
        ledger = [Call(request["model"], 1, 1) for request in model.requests]
        return ledger, [{**request, "metadata": None} for request in model.requests]

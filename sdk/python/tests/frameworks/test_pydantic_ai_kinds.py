"""Every kind of part, content and outcome of Pydantic AI, with what the store does with it.

If a kind lacks its row after an upgrade, read what it means, teach the store, and add the row.
"""

import json
import typing
import unittest
from collections.abc import Iterator
from typing import Any

from pydantic_ai import messages as pydantic

from fastpaca import Client, Context
from fastpaca._adapters.pydantic_messages import decode, encode

WORDS = "WORDS"
PNG = {"kind": "binary", "media_type": "image/png", "data": "iVBORw0KGgoAAAANSUhEUg=="}
CALL = {"tool_name": "f", "tool_call_id": "a"}
RETRY = {"cause": "model_retry", "attempt": 1, "max_retries": 1}
URL = "https://example.com/a"

# The fate is the role under which another provider reads the part. A directive outlives cuts.
PARTS: dict[str, tuple[str, dict[str, Any]]] = {
    "system-prompt": ("system", {"content": WORDS}),
    "instruction-delta": ("system", {"id": "agent", "content": WORDS}),
    "user-prompt": ("user", {"content": WORDS}),
    "speech": ("user", {"speaker": "user", "transcript": WORDS}),
    "compaction": ("user", {"content": WORDS}),
    "capability": ("user", {"source": {"source_kind": "user"}, "kind": "app.note", "content": WORDS}),
    "retry-feedback": ("user", {"content": WORDS, "retry": RETRY}),
    "retry-prompt": ("user", {"content": WORDS}),
    "tool-return": ("tool", {**CALL, "content": WORDS}),
    "instruction-baseline": ("unsent", {"instructions": []}),
    "model-settings-delta": ("unsent", {"settings": {}}),
    "tool-availability-delta": ("directive", {"tools_removed": [WORDS]}),
    "capability-load-delta": ("directive", {"loaded": [WORDS]}),
    "text": ("assistant", {"content": WORDS}),
    "file": ("assistant", {"content": PNG}),
    "thinking": ("unsent", {"content": WORDS}),
    "tool-call": ("assistant", {**CALL, "args": WORDS}),
    "builtin-tool-call": ("assistant", {**CALL, "args": WORDS}),
    "builtin-tool-return": ("tool", {**CALL, "content": WORDS}),
}
CALLS = {"tool-return": "tool-call", "builtin-tool-return": "builtin-tool-call"}

# The fields of an item of a prompt, and the types of the blocks that Claude gets for it.
CONTENTS: dict[str, tuple[dict[str, Any], list[str]]] = {
    "text-content": ({"content": WORDS}, ["text"]),
    "structured-content": ({"value": [1], "content": WORDS}, ["text"]),
    "binary": (PNG, ["image"]),
    "image-url": ({"url": f"{URL}.png"}, ["image"]),
    "document-url": ({"url": f"{URL}.pdf"}, ["document"]),
    "audio-url": ({"url": f"{URL}.mp3"}, ["text"]),
    "video-url": ({"url": f"{URL}.mp4"}, ["text"]),
    "uploaded-file": ({"file_id": "a.pdf", "provider_name": "anthropic"}, ["document"]),
    "cache-point": ({}, []),
}

# Whether a result with the outcome is an error.
OUTCOMES = {"success": False, "skipped": False, "failed": True, "retried": True, "denied": True, "interrupted": True}


def members(union: Any) -> Iterator[Any]:
    if typing.get_origin(union) is typing.Annotated:
        yield from members(typing.get_args(union)[0])
    elif typing.get_origin(union) is typing.Union:
        for member in typing.get_args(union):
            yield from members(member)
    else:
        yield typing.get_origin(union) or union


REQUEST_KINDS = {member.part_kind for member in members(pydantic.ModelRequestPart)}
RESPONSE_KINDS = {member.part_kind for member in members(pydantic.ModelResponsePart)}


def message(kind: str, **fields: Any) -> dict[str, Any]:
    part = {"part_kind": kind, **PARTS[kind][1], **fields}
    return {"kind": "request" if kind in REQUEST_KINDS else "response", "parts": [part]}


def parts_of(history: list[pydantic.ModelMessage]) -> list[Any]:
    return [part for each in json.loads(pydantic.ModelMessagesTypeAdapter.dump_json(history)) for part in each["parts"]]


class KindsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(Client())

    def stored(self, name: str, *messages: dict[str, Any]) -> Context:
        """A conversation with the messages after a first exchange, as the adapter stores them."""
        opening = [message("user-prompt", content="Begin."), message("text", content="Yes.")]
        history = pydantic.ModelMessagesTypeAdapter.validate_json(json.dumps([*opening, *messages]))
        context = self.client.context(f"{self.id()}.{name}", token_budget=8000)
        context.append(encode(history, None))
        self.assertEqual(parts_of(decode(context.window()["messages"])), parts_of(history))
        return context

    def fate(self, kind: str, **fields: Any) -> str:
        call = [message(CALLS[kind], args={})] if kind in CALLS else []
        context = self.stored(f"{kind}.{len(fields)}", *call, message(kind, **fields))
        sent = context.window(for_="openai")["messages"][1:]
        self.assertNotIn("part_kind", json.dumps(sent))
        roles = [each["role"] for each in sent if WORDS in json.dumps(each) or "not shown" in json.dumps(each)]
        for _ in range(4):
            context.append([{"role": role, "content": "word " * 1500} for role in ("assistant", "user")])
        if any(each["seq"] == 3 for each in context.window()["messages"]):
            return "directive"
        return roles[0] if roles else "unsent"

    def test_every_kind_of_part_has_its_fate(self) -> None:
        fates = {kind: self.fate(kind) for kind in PARTS}
        self.assertEqual(set(fates), REQUEST_KINDS | RESPONSE_KINDS)
        self.assertEqual(fates, {kind: fate for kind, (fate, _) in PARTS.items()})

    def test_every_kind_of_content_has_its_block(self) -> None:
        kinds = {member.kind for member in members(pydantic.UserContent) if member is not str}
        self.assertEqual(set(CONTENTS), kinds)
        for kind, (fields, types) in CONTENTS.items():
            context = self.stored(kind, message("user-prompt", content=["Look.", {"kind": kind, **fields}]))
            blocks = context.window(for_="anthropic")["messages"][-1]["content"][1:]
            self.assertEqual([block["type"] for block in blocks], types, kind)
            self.assertNotIn(kind, json.dumps(blocks))

    def test_every_outcome_is_an_error_or_not(self) -> None:
        outcome_type = typing.get_type_hints(pydantic.ToolReturnPart)["outcome"]
        self.assertEqual(set(OUTCOMES), set(typing.get_args(outcome_type)))
        for outcome, is_error in OUTCOMES.items():
            context = self.stored(outcome, message("tool-call"), message("tool-return", outcome=outcome))
            [result] = context.window(for_="anthropic")["messages"][-1]["content"]
            self.assertEqual(result.get("is_error", False), is_error, outcome)

    def test_instructions_of_an_untrusted_source_are_not_the_systems(self) -> None:
        source = {"source_kind": "capability", "capability_id": "mcp", "authority": "none"}
        self.assertEqual(self.fate("instruction-delta", source=source), "user")

    def test_a_prompt_for_one_request_leaves_with_the_next(self) -> None:
        context = self.stored("scope", message("system-prompt", scope="request"), message("user-prompt", content="Go."))
        self.assertIn(WORDS, json.dumps(context.window(for_="openai")))
        context.append([{"role": role, "content": "More."} for role in ("assistant", "user")])
        self.assertNotIn(WORDS, json.dumps(context.window(for_="openai")))

"""Codec between messages of Pydantic AI and stored ones. Parts are stored as Pydantic AI writes
them, and the other fields of a message in its metadata."""

import json
from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Any

from pydantic_ai.messages import ModelMessage, ModelMessagesTypeAdapter, SystemPromptPart

from .._frameworks import LAYOUT, OPENING, layout_of, plain_text, standard_base64

NAME = "pydantic-ai"
PROMPTS = "pydantic-ai-prompts"
"""Layout of the dynamic system prompts with which a run paused or failed."""
Json = dict[str, Any]


def encode(messages: list[ModelMessage], window_version: int | None) -> list[Json]:
    """``window_version``: the window that the model answered, to which its thinking is bound."""
    stored = []
    for fields in json.loads(ModelMessagesTypeAdapter.dump_json(messages)):
        # An empty message marks an interruption or an empty answer, which the next run acts on.
        # Its fields keep "parts", unlike those of a message that a window has emptied.
        parts = fields["parts"] and fields.pop("parts")
        for part in parts:
            _standardise_files([part.get("content"), part.get("audio")])
        metadata: Json = {LAYOUT: {NAME: fields}}
        if fields["kind"] == "request" and parts:
            for role, run in groupby(parts, _request_role):
                stored.append({"role": role, "parts": list(run), "metadata": metadata})
            continue
        if window_version is not None:
            metadata["fastpaca_window"] = {"version": window_version}
        stored.append({"role": "assistant", "parts": parts, "metadata": metadata})
    return stored


def decode(stored: Sequence[Mapping[str, Any]]) -> list[ModelMessage]:
    messages: list[Json] = []
    for fields, run in groupby(stored, _fields_of):
        parts = [_part_of(part, message) for message in run for part in message["parts"]]
        if parts or "parts" in fields:
            messages.append({**fields, "parts": parts})
    _quote_late_results(messages)
    return ModelMessagesTypeAdapter.validate_json(json.dumps(messages))


def with_opening(stored: list[Json]) -> list[Json]:
    for index, message in enumerate(stored):
        if message["role"] == "assistant":
            opening = {"role": "user", "parts": [{"type": "text", "text": OPENING}]}
            return [*stored[:index], opening, *stored[index:]]
        if message["role"] != "system":
            break
    return stored


def dynamic_prompts(messages: list[ModelMessage]) -> dict[str, str]:
    """Each run evaluates them again, while the log has their first text."""
    return {part.dynamic_ref or "": part.content for part in _dynamic_parts(messages)}


def set_dynamic_prompts(messages: list[ModelMessage], texts: Mapping[str, str]) -> None:
    for part in _dynamic_parts(messages):
        part.content = texts.get(part.dynamic_ref or "", part.content)


def note_prompts(stored: list[Json], texts: Mapping[str, str]) -> None:
    """A run that resumes calls or an empty answer does not evaluate the prompts, so it needs those of the run before."""
    for message in stored if texts else ():
        if not message["parts"] or any(part["part_kind"] == "tool-call" for part in message["parts"]):
            message["metadata"][LAYOUT][PROMPTS] = texts


def decode_for_run(stored: Sequence[Mapping[str, Any]]) -> list[ModelMessage]:
    messages = decode(stored)
    answers = (m for m in reversed(stored) if m["role"] == "assistant" and (m["parts"] or layout_of(m, PROMPTS)))
    set_dynamic_prompts(messages, layout_of(next(answers, {}), PROMPTS) or {})
    return messages


def _dynamic_parts(messages: list[ModelMessage]) -> list[SystemPromptPart]:
    parts = messages[0].parts if messages else ()
    return [part for part in parts if isinstance(part, SystemPromptPart) and part.dynamic_ref]


def is_claude_thinking(part: Json) -> bool:
    return part.get("part_kind") == "thinking" and part.get("provider_name") == "anthropic"


def _request_role(part: Json) -> str:
    # Cuts keep the system messages that open a log.
    return "system" if part["part_kind"] == "system-prompt" else "user"


def _standardise_files(content: Any) -> None:
    if isinstance(content, list):
        for item in content:
            _standardise_files(item)
    elif isinstance(content, dict):
        if content.get("kind") == "binary" and {"data", "media_type", "identifier"} <= set(content):
            content["data"] = standard_base64(content["data"])
        else:
            _standardise_files(list(content.values()))


def _fields_of(message: Mapping[str, Any]) -> Json:
    kind = "response" if message["role"] == "assistant" else "request"
    return layout_of(message, NAME) or {"kind": kind}


def _part_of(part: Json, message: Mapping[str, Any]) -> Json:
    if "part_kind" in part:
        return part
    kinds = {"assistant": "text", "system": "system-prompt", "developer": "system-prompt"}
    kind = kinds.get(message["role"], "user-prompt")
    return {"part_kind": kind, "content": plain_text(part, "Pydantic AI")}


def _quote_late_results(messages: list[Json]) -> None:
    """Another run can pass or answer a call while its approved tool runs. Providers would refuse
    that tool's result in every later request, so it becomes text."""
    open_calls: list[str] = []
    for message in messages:
        parts = message["parts"]
        if message["kind"] == "response":
            open_calls = [part["tool_call_id"] for part in parts if "tool_call_id" in part]
            continue
        for index, part in enumerate(parts):
            if part["part_kind"] != "tool-return":
                continue
            if part["tool_call_id"] in open_calls:
                open_calls.remove(part["tool_call_id"])
            else:
                text = f"[late result of {part['tool_name']}] {json.dumps(part['content'])}"
                parts[index] = {"part_kind": "user-prompt", "content": text}

"""Runs that a UI adapter of Pydantic AI starts. The browser sends its copy of the chat, or its newest
message. Only its new turn counts, as with ``manage_message_history="server"``."""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Any

from pydantic_ai.messages import ModelMessage, ModelRequest, ModelResponse, ToolReturnPart, UserPromptPart

from .._context import AsyncContext
from .._errors import FastpacaError, is_erased
from .._frameworks import find_message
from .._types import Message
from .pydantic_messages import encode

REWIND_ATTEMPTS = 5
"""Attempts that another writer may overtake; then the conflict is raised."""


def ui_id_of(message: ModelMessage) -> str | None:
    return (message.metadata or {}).get("__pydantic_ai__", {}).get("ui_message_id")


def last_requests(messages: Sequence[ModelMessage]) -> list[Any]:
    """The requests behind the last response."""
    return list(takewhile(lambda message: isinstance(message, ModelRequest), reversed(messages)))[::-1]


async def begin_turn(context: AsyncContext, turn: list[ModelRequest]) -> str | None:
    """Takes back what the turn's question replaces. Returns the id under which to save the question."""
    for request in turn:
        if (ui_id := ui_id_of(request)) and any(isinstance(part, UserPromptPart) for part in request.parts):
            # Questions in a row share a request, which has the id of the last one.
            parts = [part for message in encode([request], None) for part in message["parts"]]
            return await _take_back(context, _stored_id(ui_id), _last_prompt(parts))
    return None


async def _take_back(context: AsyncContext, message_id: str, prompt: Any) -> str:
    """Takes back a question that the user regenerates or edits, and all behind it. Returns a free id."""
    conflicts = 0
    while await find_message(context, message_id):
        # The decision must hold for the version that is rewound.
        version = (await context.info())["version"]
        if not (message := await find_message(context, message_id)):
            break
        if _last_prompt(message["parts"]) == prompt and await _is_overtaken(context, message):
            # A late retry has no answer to replace. It is a new question, whose id its own repeats find.
            message_id = _stored_id(message_id)
            continue
        # Results of the turn before may share the message.
        parts = list(takewhile(lambda part: part["part_kind"] != "user-prompt", message["parts"]))
        kept = [{"role": message["role"], "parts": parts}] if parts else []
        try:
            await context.rewind(message["seq"] - 1, kept, if_version=version)
            break
        except FastpacaError as error:
            conflicts += 1
            if error.code != "conflict" or is_erased(error) or conflicts == REWIND_ATTEMPTS:
                raise
    return message_id


async def _is_overtaken(context: AsyncContext, question: Message) -> bool:
    """Whether another question follows before any answer."""
    async for message in context.messages(from_seq=question["seq"] + 1):
        if message["role"] == "assistant" and message["parts"]:
            return False
        if _last_prompt(message["parts"]) is not None:
            return True
    return False


def _last_prompt(parts: Sequence[Mapping[str, Any]]) -> Any:
    return next((part["content"] for part in reversed(parts) if part.get("part_kind") == "user-prompt"), None)


def _stored_id(ui_id: str) -> str:
    """The browser's id may be any text."""
    return "ui-" + hashlib.sha256(ui_id.encode()).hexdigest()[:32]


def new_requests(stored: list[ModelMessage], turn: list[ModelRequest]) -> list[ModelMessage]:
    """The turn without what is stored already, and without results that no stored call waits for."""
    unanswered = [part for request in last_requests(stored) for part in request.parts]
    response = next((message for message in reversed(stored) if isinstance(message, ModelResponse)), None)
    waiting = {call.tool_call_id: call for call in response.tool_calls} if response else {}
    for part in unanswered:
        waiting.pop(getattr(part, "tool_call_id", ""), None)
    # The browser repeats the questions of failed runs before its new one.
    repeated = [(part.part_kind, part.content) for part in unanswered if part.part_kind.endswith("-prompt")]
    requests: list[ModelMessage] = []
    for request in turn:
        parts: list[Any] = []
        for part in request.parts:
            if isinstance(part, ToolReturnPart):
                if call := waiting.pop(part.tool_call_id, None):
                    parts.append(replace(part, tool_name=call.tool_name, tool_kind=call.tool_kind))
            elif part.part_kind == "user-prompt" or part.part_kind == "system-prompt":
                if (part.part_kind, part.content) in repeated and part is not turn[-1].parts[-1]:
                    repeated.remove((part.part_kind, part.content))
                else:
                    parts.append(part)
        if parts:
            requests.append(replace(request, parts=parts))
    return requests

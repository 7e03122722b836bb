"""Runs that a UI adapter of Pydantic AI starts. The browser sends its copy of the chat, or its newest
message. Only its new turn counts, as with ``manage_message_history="server"``."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Any

from pydantic_ai.messages import ModelMessage, ModelRequest, ModelResponse, ToolReturnPart, UserPromptPart

from .._context import AsyncContext
from .._errors import FastpacaError


def ui_id_of(message: ModelMessage) -> str | None:
    return (message.metadata or {}).get("__pydantic_ai__", {}).get("ui_message_id")


def last_requests(messages: Sequence[ModelMessage]) -> list[Any]:
    """The requests behind the last response."""
    return list(takewhile(lambda message: isinstance(message, ModelRequest), reversed(messages)))[::-1]


def question_id(turn: list[ModelRequest]) -> str | None:
    """Id of the stored message that has the turn's question. The browser's id may be any text."""
    for request in turn:
        if (ui_id := ui_id_of(request)) and any(isinstance(part, UserPromptPart) for part in request.parts):
            return "ui-" + hashlib.sha256(ui_id.encode()).hexdigest()[:32]
    return None


async def take_back(context: AsyncContext, message_id: str) -> None:
    """Takes back a question that is sent again, and all behind it: the user regenerates or edits."""
    try:
        message = await context.get(message_id)
    except FastpacaError as error:
        if error.code in ("context_not_found", "message_not_found"):
            return
        raise
    # Results of the turn before may share the message.
    parts = list(takewhile(lambda part: part["part_kind"] != "user-prompt", message["parts"]))
    kept = [{"role": message["role"], "parts": parts, "metadata": message["metadata"]}] if parts else []
    await context.rewind(message["seq"] - 1, kept)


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

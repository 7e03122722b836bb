"""Reports the model calls in the state of LangGraph's threads, each once.

A graph writes the same answer many times: as a task's output, in each checkpoint, and as a subgraph's output. A
receipt in the thread tells all processes that an answer was reported.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
from collections import OrderedDict, deque
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from langchain_core.messages import AIMessage, BaseMessage
from pydantic import BaseModel

from .._context import AsyncContext
from .._errors import FastpacaError
from .usage import WAIT_MAX, report_usage

KNOWN_MAX = 100_000
"""Answers that a saver remembers. Others cost an attempt to store their receipt."""
UNIQUE_ID_CHARS = 20
"""Some providers repeat their ids, such as Ollama its ``chatcmpl-123``."""
MODEL_FIELDS = ("model_name", "model", "model_id")
"""Fields of ``response_metadata``: each provider's package has its own."""


class ThreadBill:
    def __init__(self, *, is_on: bool) -> None:
        self._is_on = is_on
        self._known: OrderedDict[int, None] = OrderedDict()

    def take(self, thread_id: str, value: object) -> list[AIMessage]:
        """The answers in a value that were in none before. For input and stored values, drop them."""
        new = []
        for answer in _answers_in(value) if self._is_on else ():
            # A node's cache gives one answer to many threads.
            scope = thread_id if len(answer.id or "") < UNIQUE_ID_CHARS else ""
            key = hash((scope, _name_of(answer)))
            try:
                self._known.move_to_end(key)
            except KeyError:
                self._known[key] = None
                new.append(answer)
            if len(self._known) > KNOWN_MAX:
                self._known.popitem(last=False)
        return new

    async def report(self, context: AsyncContext, answers: Sequence[AIMessage], version: int) -> None:
        """``version``: of the write that has the answers."""
        if answers:
            await context._transport.net.gather(_send(context, *call, version) for call in enumerate(answers))


async def _send(context: AsyncContext, step: int, answer: AIMessage, version: int) -> None:
    name = hashlib.sha256(_name_of(answer).encode(errors="replace")).hexdigest()
    try:
        hurried = AsyncContext(context._transport.without_retries(WAIT_MAX), context.id, {})
        await hurried.append({"id": name, "role": "call", "parts": [], "token_count": 0})
    except FastpacaError as error:
        # Without a receipt, an answer that is new to this process is most likely new to the store.
        if error.code == "message_exists":
            return
    usage: Mapping[str, Any] = answer.usage_metadata or {}
    details = usage.get("input_token_details") or {}
    models = (answer.response_metadata.get(field) for field in MODEL_FIELDS)
    await report_usage(
        context,
        version=version,
        step=step,
        model=next((model for model in models if isinstance(model, str)), None),
        input_tokens=usage["input_tokens"],
        output_tokens=usage.get("output_tokens"),
        # OpenAI's names may begin with the service tier, and Anthropic's writes may be split by their lifetime.
        cached_tokens=_sum(details, "cache_read"),
        cache_write_tokens=_sum(details, "cache_creation") or _sum(details, "5m_input_tokens", "1h_input_tokens"),
        calibrate=False,
    )


def _sum(details: Mapping[str, Any], *endings: str) -> int:
    return sum(count for name, count in details.items() if name.endswith(endings) and isinstance(count, int))


def _name_of(answer: AIMessage) -> str:
    """Some providers repeat their ids."""
    usage: Mapping[str, Any] = answer.usage_metadata or {}
    return f"{answer.id} {usage.get('input_tokens')} {usage.get('output_tokens')}"


def _answers_in(value: object) -> Iterator[AIMessage]:
    found, seen = [value], set()
    for each in found:
        if isinstance(each, str | bytes | int | float) or id(each) in seen:
            continue
        seen.add(id(each))
        if not isinstance(each, AIMessage):
            # A node in another thread may change the value meanwhile.
            with contextlib.suppress(RuntimeError):
                found += _members(each)
            continue
        usage: Mapping[str, Any] = each.usage_metadata or {}
        # LangChain's cache gives its answers a cost of 0.
        if usage.get("input_tokens") and usage.get("total_cost") != 0:
            yield each


def _members(value: object) -> list[object]:
    if isinstance(value, dict):
        return list(value.values())
    if isinstance(value, list | tuple | deque):
        return list(value)
    if isinstance(value, BaseMessage):
        return [getattr(value, "artifact", None)]
    if isinstance(value, BaseModel):
        return list(vars(value).values())
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    # The package of ``Send`` need not be installed.
    return [getattr(value, "arg", None)] if type(value).__name__ == "Send" else []

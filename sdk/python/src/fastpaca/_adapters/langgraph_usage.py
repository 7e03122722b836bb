"""Finds the model calls in the state of LangGraph's threads, which has the same answer many times."""

import contextlib
import dataclasses
from collections import OrderedDict, deque
from collections.abc import Iterator, Mapping
from typing import Any

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import AIMessage, AIMessageChunk, BaseMessage
from pydantic import BaseModel

from .._context import AsyncContext, api_settings
from .._net import run
from .usage import UNFINISHED, called_tools, price_modes, report_usage

KNOWN_MAX = 100_000
"""Answers that a saver remembers. The oldest are evicted."""
UNIQUE_ID_CHARS = 20
"""Some providers repeat their ids, such as Ollama its ``chatcmpl-123``."""


class KnownAnswers:
    def __init__(self, *, is_on: bool) -> None:
        self.is_on = is_on
        self._names: OrderedDict[int, None] = OrderedDict()

    def take(self, context_id: str, value: object) -> list[dict[str, Any]]:
        """Reports for the answers in a value that were in none before. Drop those of input and stored values."""
        reports = []
        for answer_id, report in _answers_in(value) if self.is_on else ():
            usage = report["usage"]
            # A node's cache gives one answer to many threads.
            scope = context_id if len(answer_id or "") < UNIQUE_ID_CHARS else ""
            name = f"{answer_id} {usage.get('input_tokens')} {usage.get('output_tokens')}"
            # An application replaces an answer by giving its id to a new one.
            is_reused = (usage and self._add(answer_id)) or scope
            if not self._add(scope + name):
                reports.append({**report, "id": name if is_reused else answer_id})
        return reports

    def _add(self, name: str | None) -> bool:
        """Returns whether the name was known."""
        with contextlib.suppress(KeyError):
            self._names.move_to_end(hash(name))
            return True
        self._names[hash(name)] = None
        if len(self._names) > KNOWN_MAX:
            self._names.popitem(last=False)
        return False


class UsageHandler(BaseCallbackHandler):
    """Reports calls as they end, whether or not their answers are stored."""

    def __init__(self, context: AsyncContext, known: KnownAnswers) -> None:
        self._context, self._known = context, known
        self._requests: dict[object, dict[str, Any]] = {}

    def on_chat_model_start(self, serialized: Any, messages: Any, *, run_id: Any, **call: Any) -> None:
        names, fields = call["metadata"], serialized.get("kwargs", {})
        given = call.get("invocation_params") or {}
        asked = {**fields, **(fields.get("model_kwargs") or {}), **given}
        self._requests[run_id] = {
            "provider": fields.get("openai_api_base") or names.get("ls_provider"),
            "model": names.get("ls_model_name"),
            "modes": price_modes(asked),
        }

    def on_llm_new_token(self, token: Any, *, run_id: Any, **call: Any) -> None:
        self._requests.get(run_id, {})["id"] = str(run_id)

    def on_llm_end(self, response: Any, *, run_id: Any, **call: Any) -> None:
        # Each choice of a call has the usage of all.
        self._send(self._requests.pop(run_id, {}), self._known.take(self._context.id, response.generations[0][:1]))

    def on_llm_error(self, error: BaseException, *, run_id: Any, **call: Any) -> None:
        request = self._requests.pop(run_id, {})
        # The answer has begun, or the application has stopped it: a cancellation is no ``Exception``.
        if "id" in request or not isinstance(error, Exception):
            self._send(request, self._known.take(self._context.id, call.get("response")) or [{"id": str(run_id)}])

    def _send(self, request: Mapping[str, Any], reports: list[dict[str, Any]]) -> None:
        for report in reports if request and self._known.is_on else ():
            fields = {"provider": request["provider"], "model": report.get("model") or request["model"]}
            # A stream of Claude keeps none of the provider's usage, so the requested modes apply.
            if report.get("usage") and "raw" not in report["usage"]:
                fields["usage"] = report["usage"] | request["modes"]
            # The first call of a thread may end before its first write.
            run(report_usage(self._context, create=api_settings(self._context._settings), **report | fields))


def _report_of(answer: AIMessage) -> dict[str, Any] | None:
    """None if no model was paid: an application's own answer has no usage, model or ending."""
    usage: dict[str, Any] = dict(answer.usage_metadata or {})
    response = answer.response_metadata
    # Each provider's package has its own names.
    provider, raw = response.get("model_provider"), response.get("usage") or response.get("token_usage")
    names = map(response.get, ("model_name", "model", "model_id"))
    model = next((name for name in names if isinstance(name, str)), None)
    is_written = model or response.get("finish_reason") or (provider and isinstance(answer, AIMessageChunk))
    # LangChain's cache gives its answers a cost of 0.
    if not (usage.get("input_tokens") or is_written) or usage.get("total_cost") == 0:
        return None
    if provider in ("anthropic", "openai") and isinstance(raw, dict):
        usage["raw"] = raw
    # These two count before the end of a stream.
    is_early = isinstance(answer, AIMessageChunk) and provider in ("anthropic", "google_genai")
    if usage and is_early and not (response.get("stop_reason") or response.get("finish_reason")):
        usage |= UNFINISHED
    blocks = [block for block in answer.content if isinstance(block, dict)]
    named = ("server_tool_call", "server_tool_use")
    tools = [block.get("name") for block in blocks if block.get("type") in named]
    tools += [block["type"] for block in blocks if str(block.get("type")).endswith("_call")]
    if usage:
        usage |= called_tools(tools)
    return {"provider": provider, "model": model, "service_tier": response.get("service_tier"), "usage": usage}


def _answers_in(value: object) -> Iterator[tuple[str | None, dict[str, Any]]]:
    found, seen = [value], set()
    for each in found:
        if isinstance(each, str | bytes | int | float) or id(each) in seen:
            continue
        seen.add(id(each))
        if not isinstance(each, AIMessage):
            # A node in another thread may change the value meanwhile.
            with contextlib.suppress(RuntimeError):
                found += _members(each)
        elif report := _report_of(each):
            yield each.id, report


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

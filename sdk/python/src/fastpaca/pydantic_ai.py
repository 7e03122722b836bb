"""Message history of Pydantic AI, as a capability that loads and saves around each model call."""

# At run time, Pydantic AI's AgentNode is a string, so AgentNode[Any] cannot be evaluated.
from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from copy import copy
from dataclasses import replace
from typing import Any

import anyio
from pydantic_ai import AgentRunResult, RunContext, UserError, UserPromptNode
from pydantic_ai.capabilities import AbstractCapability, AgentNode, CapabilityOrdering, WrapRunHandler
from pydantic_ai.messages import ModelMessage, ModelRequest, UserPromptPart, repair_messages
from pydantic_ai.models import ModelRequestContext

from ._adapters.pydantic_cache import add_breakpoint, takes_breakpoint
from ._adapters.pydantic_messages import (
    decode,
    decode_for_run,
    dynamic_prompts,
    encode,
    is_claude_thinking,
    note_prompts,
    set_dynamic_prompts,
    with_opening,
)
from ._adapters.pydantic_recalled import with_passages
from ._adapters.pydantic_ui import begin_turn, last_requests, new_requests, ui_id_of
from ._adapters.pydantic_usage import Meter
from ._blocking import Client, Context
from ._client import AsyncClient
from ._context import AsyncContext
from ._errors import ignore
from ._frameworks import (
    Cache,
    History,
    async_context,
    checked_cache,
    checked_history,
    is_cache_due,
    is_recalled,
    read_log,
)
from ._oversize import save_rest
from ._types import Window

_bill: ContextVar[AsyncContext | None] = ContextVar("fastpaca_bill", default=None)
"""Billed context of the enclosing run that has a ``FastpacaHistory``."""


class FastpacaHistory(Meter, AbstractCapability[Any]):
    """Keeps one conversation: ``agent.run(question, capabilities=[FastpacaHistory(context)])``.

    ``context`` is a ``client.context(…)``, or an id for ``client``, by default that of
    ``FASTPACA_URL``. ``settings`` apply when the context is created. ``history``: the model gets
    the ``"window"`` that fits the token budget, or ``"all"`` messages. With ``report_usage``, each
    model call is added to the costs of the context. ``cache="auto"`` adds one mark for Claude's prompt
    cache if calls follow closely and you have set none.
    """

    def __init__(
        self,
        context: str | Context | AsyncContext,
        client: Client | AsyncClient | None = None,
        *,
        settings: Mapping[str, Any] | None = None,
        history: History = "window",
        report_usage: bool = True,
        cache: Cache = "auto",
    ) -> None:
        super().__init__()
        self._cache = checked_cache(cache)
        self._is_cache_due = False
        self._reports_usage = report_usage
        self._history = checked_history(history)
        self._context = async_context(context, client, settings)
        self._run_messages: list[ModelMessage] = []
        # Parts that need no saving, by identity: the framework rebuilds messages, but keeps parts.
        self._known: dict[int, object] = {}
        self._known_empty: list[ModelMessage] = []
        # The browser's unsaved parts. The framework may sort its results before known parts.
        self._given: list[Any] = []
        # Set while other capabilities process the history.
        self._request: ModelMessage | None = None
        # Id for the browser's question, until that is saved.
        self._question_id: str | None = None
        # What the last window has recalled.
        self._passages: UserPromptPart | None = None

    async def messages(self) -> list[ModelMessage]:
        """All messages, also those outside the window."""
        return decode(await read_log(self._context))

    async def add_messages(self, messages: Sequence[ModelMessage]) -> None:
        """Appends messages that no run with this capability has saved: all or none."""
        if stored := encode(list(messages), None):
            await save_rest(stored, self._context.append)

    async def clear(self) -> None:
        """Erases all messages. The id stays usable."""
        with ignore("context_not_found"):
            await self._context.rewind(0, erase=True)

    def get_ordering(self) -> CapabilityOrdering:
        # Other history processors get the window, which would otherwise undo their work.
        return CapabilityOrdering(position="outermost")

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        if ctx.messages and not any(map(ui_id_of, ctx.messages)):
            raise UserError(
                f"The history comes from the context {self._context.id!r}. Pass no message_history "
                "or conversation; import earlier messages with add_messages()."
            )
        turn = last_requests(ctx.messages)
        self._question_id = await begin_turn(self._context, turn)
        self._passages, self._is_cache_due = None, False
        stored: list[ModelMessage] = []
        with ignore("context_not_found"):
            stored = await self._load(None)
        self._remember(stored)
        ctx.messages[:] = [*stored, *new_requests(stored, turn)]
        self._given = [part for request in ctx.messages[len(stored) :] for part in request.parts]
        self._run_messages = ctx.messages
        enclosing = _bill.get()
        _bill.set(self._context if self._reports_usage else None)
        try:
            return await super().wrap_run(ctx, handler=handler)
        finally:
            _bill.set(enclosing)
            with anyio.CancelScope(shield=True):
                if self._request is None:
                    await self._save(self._run_messages, is_last=True)

    async def before_node_run(self, ctx: RunContext[Any], *, node: AgentNode[Any]) -> AgentNode[Any]:
        await super().before_node_run(ctx, node=node)
        # The first node replaces the run's list.
        self._run_messages = ctx.messages
        if (
            isinstance(node, UserPromptNode)
            and node.deferred_tool_results is None
            and (node.user_prompt is not None or self._question_id)
        ):
            # The framework refuses a question after a call without a result.
            ctx.messages[:] = repair_messages(ctx.messages)
        return node

    async def process_history(self, ctx: RunContext[Any], messages: list[ModelMessage]) -> list[ModelMessage]:
        self._run_messages = ctx.messages
        # Calls are saved with their results, so that no concurrent run comes between them.
        version = await self._save(ctx.messages)
        if version is not None and self._history == "window":
            window = await self._load(version)
            set_dynamic_prompts(window, dynamic_prompts(messages))
            # The request was empty, or held only results whose calls have left the window.
            if not window or not isinstance(window[-1], ModelRequest):
                window.append(messages[-1])
            messages = window
        self._remember(messages)
        self._request = copy(messages[-1])
        return messages

    async def prepare_model_request(
        self, ctx: RunContext[Any], request_context: ModelRequestContext
    ) -> ModelRequestContext:
        """Saves what was added behind the request meanwhile, such as changes of instructions."""
        request, self._request = self._request, None
        sent = {id(part) for message in request_context.messages for part in message.parts}
        is_window = request is not None and self._known.keys() <= sent
        present = {id(part) for message in ctx.messages for part in message.parts}
        # Additions cannot be told from the copies of a processor that rewrote the request.
        if request is not None and all(id(part) in present for part in request.parts):
            count = len(encode(self._unsaved(ctx.messages), None))
            version = await self._save(ctx.messages)
            if version is not None and version - count == self._window_version:
                self._window_version = version
        self._remember(ctx.messages)
        # Further attempts are part of the same request.
        if request is not None:
            self._billed, self._is_window = self._context if self._reports_usage else None, is_window
        if self._passages is not None:
            request_context.messages = with_passages(request_context.messages, self._passages)
        if self._cache == "auto" and takes_breakpoint(request_context):
            is_due = await is_cache_due(self._context) if self._history == "all" else self._is_cache_due
            if is_due:
                add_breakpoint(request_context, self._passages)
        return request_context

    async def _save(self, messages: list[ModelMessage], *, is_last: bool = False) -> int | None:
        """Returns the context's version, or None if nothing was new."""
        stored = encode(self._unsaved(messages), self._window_version)
        if is_last:
            note_prompts(stored, dynamic_prompts(messages))
        for message in stored if self._question_id else ():
            if any(part["part_kind"] == "user-prompt" for part in message["parts"]):
                message["id"], self._question_id = self._question_id, None
                break
        # Before the call: an append that is cancelled or fails may have been applied.
        self._remember(messages)
        return (await save_rest(stored, self._context.append))["version"] if stored else None

    def _unsaved(self, messages: list[ModelMessage]) -> list[ModelMessage]:
        """Everything behind the last known part."""
        unsaved: list[ModelMessage] = []
        for message in reversed(messages):
            if not message.parts and message in self._known_empty:
                break
            known = [index for index, part in enumerate(message.parts) if id(part) in self._known]
            start = max(known, default=-1) + 1
            parts: Any = [part for part in message.parts[:start] if any(part is given for given in self._given)]
            parts += message.parts[start:]
            if parts or not message.parts:
                unsaved.insert(0, replace(message, parts=parts))
            if known:
                break
        return unsaved

    def _remember(self, messages: list[ModelMessage]) -> None:
        self._given = []
        self._known = {id(part): part for message in messages for part in message.parts}
        self._known_empty = [message for message in messages if not message.parts]

    async def _load(self, version: int | None) -> list[ModelMessage]:
        """At the ``version`` of its own append, a run's window ends with its own request."""
        if self._history == "all":
            return decode_for_run(await read_log(self._context))
        window = await self._context.window(at_version=version, cache=self._cache)
        self._is_cache_due = window.get("cache_due", False)
        self._window_version = window["version"]
        stored = [message for message in window["messages"] if not is_recalled(message)]
        recalled = next(filter(is_recalled, window["messages"]), None)
        self._passages = None if recalled is None else UserPromptPart(recalled["parts"][0]["text"])
        if any(is_claude_thinking(part) for message in stored for part in message["parts"]):
            outdated = await self._outdated_thinking(window)
            for message in stored:
                # A summary's messages have no seq, and their thinking is never valid.
                seq = message.get("seq")
                message["parts"] = [
                    part
                    for index, part in enumerate(message["parts"])
                    if not is_claude_thinking(part) or (seq and (seq, index) not in outdated)
                ]
        return decode_for_run(with_opening(stored))

    async def _outdated_thinking(self, window: Window) -> set[tuple[int, int]]:
        """Seq and index of the blocks that Claude refuses, as something before them has changed."""
        query = {"explain": True, "fold": True, "for": "anthropic", "at_version": window["version"]}
        explained = await self._context._get("/context", query)
        # The newest window may have later settings than its version was made with.
        if explained["config_revision"] < window["config_revision"]:
            explained = await self._context._get("/context", {**query, "config_revision": window["config_revision"]})
        taken = {message["seq"]: message.get("parts_taken", []) for message in explained["messages"]}
        outdated = set()
        for part in explained.get("omitted", []):
            if part["reason"] == "prefix_changed":
                # The index also counts the parts that skip_parts took out of the window.
                before = sum(other["index"] < part["index"] for other in taken.get(part["seq"], []))
                outdated.add((part["seq"], part["index"] - before))
        return outdated


class FastpacaUsage(Meter, AbstractCapability[Any]):
    """For an agent that a tool runs: reports its model calls to the context of the run around it."""

    async def before_model_request(
        self, ctx: RunContext[Any], request_context: ModelRequestContext
    ) -> ModelRequestContext:
        if not any(isinstance(other, FastpacaHistory) for other in ctx.capabilities.values()):
            self._billed = _bill.get()
        return request_context

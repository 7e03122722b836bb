"""Message history of Pydantic AI, as a capability that loads and saves around each model call."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import replace
from typing import Any

import anyio
from pydantic_ai import AgentRunResult, RunContext, UserError, UserPromptNode
from pydantic_ai.capabilities import AbstractCapability, AgentNode, CapabilityOrdering, WrapRunHandler
from pydantic_ai.messages import ModelMessage, ModelRequest, SystemPromptPart, repair_messages
from pydantic_ai.models import ModelRequestContext

from ._adapter import async_context
from ._adapters.pydantic_messages import decode, encode, is_claude_thinking, with_opening
from ._blocking import Client, Context
from ._client import AsyncClient
from ._context import AsyncContext
from ._frameworks import History, checked_history, ignore_missing, read_log
from ._oversize import save_rest
from ._types import Window


class FastpacaHistory(AbstractCapability[Any]):
    """Keeps one conversation: ``agent.run(question, capabilities=[FastpacaHistory(context)])``.

    ``context`` is a ``client.context(…)``, or an id for ``client``, by default that of
    ``FASTPACA_URL``. ``settings`` apply when the context is created. ``history``: the model gets
    the ``"window"`` that fits the token budget, or ``"all"`` messages.
    """

    def __init__(
        self,
        context: str | Context | AsyncContext,
        client: Client | AsyncClient | None = None,
        *,
        settings: Mapping[str, Any] | None = None,
        history: History = "window",
    ) -> None:
        self._history = checked_history(history)
        self._context = async_context(context, client, settings)
        self._window_version: int | None = None
        self._run_messages: list[ModelMessage] = []
        # Parts that need no saving, by identity: the framework rebuilds messages, but keeps parts.
        self._known: dict[int, object] = {}
        # Set while other capabilities process the history.
        self._request: ModelMessage | None = None

    async def messages(self) -> list[ModelMessage]:
        """All messages, also those outside the window."""
        return decode(await read_log(self._context))

    async def add_messages(self, messages: Sequence[ModelMessage]) -> None:
        """Appends messages that no run with this capability has saved: all or none."""
        if stored := encode(list(messages), None):
            await save_rest(stored, self._context.append)

    async def clear(self) -> None:
        """Erases all messages. The id stays usable."""
        with ignore_missing():
            await self._context.rewind(0, erase=True)

    @classmethod
    def get_serialization_name(cls) -> None:
        return None

    def get_ordering(self) -> CapabilityOrdering:
        # Other history processors get the window, which would otherwise undo their work.
        return CapabilityOrdering(position="outermost")

    async def for_run(self, ctx: RunContext[Any]) -> FastpacaHistory:
        return copy(self)

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        if ctx.messages:
            raise UserError(
                f"The history comes from the context {self._context.id!r}. Pass no message_history "
                "or conversation; import earlier messages with add_messages()."
            )
        with ignore_missing():
            ctx.messages[:] = await self._load(None)
        self._remember(ctx.messages)
        self._run_messages = ctx.messages
        try:
            return await handler()
        finally:
            if self._request is None:
                with anyio.CancelScope(shield=True):
                    await self._save(self._run_messages)

    async def before_node_run(self, ctx: RunContext[Any], *, node: AgentNode[Any]) -> AgentNode[Any]:
        # The first node replaces the run's list.
        self._run_messages = ctx.messages
        if isinstance(node, UserPromptNode) and node.user_prompt is not None and node.deferred_tool_results is None:
            # The framework refuses a question after a call without a result.
            ctx.messages[:] = repair_messages(ctx.messages)
        return node

    async def process_history(self, ctx: RunContext[Any], messages: list[ModelMessage]) -> list[ModelMessage]:
        self._run_messages = ctx.messages
        # Calls are saved with their results, so that no concurrent run comes between them.
        version = await self._save(ctx.messages)
        if version is not None and self._history == "window":
            window = await self._load(version)
            _refresh_system_prompts(window, messages)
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
        present = {id(part) for message in ctx.messages for part in message.parts}
        # Additions cannot be told from the copies of a processor that rewrote the request.
        if request is not None and all(id(part) in present for part in request.parts):
            count = len(encode(self._unsaved(ctx.messages), None))
            version = await self._save(ctx.messages)
            if version is not None and version - count == self._window_version:
                self._window_version = version
        self._remember(ctx.messages)
        return request_context

    async def _save(self, messages: list[ModelMessage]) -> int | None:
        """Returns the context's version, or None if nothing was new."""
        stored = encode(self._unsaved(messages), self._window_version)
        # Before the call: an append that is cancelled or fails may have been applied.
        self._remember(messages)
        return (await save_rest(stored, self._context.append))["version"] if stored else None

    def _unsaved(self, messages: list[ModelMessage]) -> list[ModelMessage]:
        """Everything behind the last known part."""
        unsaved: list[ModelMessage] = []
        for message in reversed(messages):
            known = [index for index, part in enumerate(message.parts) if id(part) in self._known]
            parts: Any = message.parts[max(known, default=-1) + 1 :]
            if parts:
                unsaved.insert(0, replace(message, parts=parts))
            if known:
                break
        return unsaved

    def _remember(self, messages: list[ModelMessage]) -> None:
        self._known = {id(part): part for message in messages for part in message.parts}

    async def _load(self, version: int | None) -> list[ModelMessage]:
        """At the ``version`` of its own append, a run's window ends with its own request."""
        if self._history == "all":
            return await self.messages()
        window = await self._context.window(at_version=version)
        self._window_version = window["version"]
        stored = window["messages"]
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
        return decode(with_opening(stored))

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


def _refresh_system_prompts(window: list[ModelMessage], current: list[ModelMessage]) -> None:
    """Each run evaluates the dynamic system prompts again, while the log has their first text."""
    texts = {
        part.dynamic_ref: part.content
        for part in current[0].parts
        if isinstance(part, SystemPromptPart) and part.dynamic_ref
    }
    for part in window[0].parts if window else ():
        if isinstance(part, SystemPromptPart) and part.dynamic_ref in texts:
            part.content = texts[part.dynamic_ref]

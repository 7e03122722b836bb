"""A session of the OpenAI Agents SDK."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, cast

from ._blocking import Client, client_over
from ._client import AsyncClient
from ._errors import FastpacaError
from ._net import AsyncioNet
from ._types import Message, NewMessage

if TYPE_CHECKING:
    from agents import TResponseInputItem
    from agents.memory import SessionSettings

LAYOUT = "fastpaca"
"""Metadata field of a message in the layout of a framework: by the layout's name, what it has beside role and parts."""
TAIL_MAX = 1000
UNANSWERED = "No result was recorded for this call."
"""Output that the window gives a call without a result."""


class FastpacaSession:
    """Each item is one message of the context ``session_id``. Without ``client``: that of ``FASTPACA_URL``.

    ``history``: a run sends the model ``"all"`` items, or the ``"window"`` that fits the token budget.
    """

    def __init__(
        self,
        session_id: str,
        client: Client | AsyncClient | None = None,
        session_settings: SessionSettings | None = None,
        *,
        history: Literal["all", "window"] = "all",
    ) -> None:
        if history not in ("all", "window"):
            raise ValueError(f"history is {history!r}. Pass 'all' or 'window'.")
        if history == "window" and session_settings is not None and session_settings.limit is not None:
            raise ValueError(f"limit={session_settings.limit} would replace the window. Set a token budget instead.")
        self._history = history
        self.session_id = session_id
        self.session_settings = session_settings
        self._context = client_over(AsyncioNet(), client).context(session_id)

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        if limit is None and self.session_settings is not None:
            limit = self.session_settings.limit
        if limit is not None and limit <= 0:
            return []
        try:
            # The runner checks its own writes with a limit, and must then get the log.
            if limit is None and self._history == "window":
                return await self._window()
            if limit is not None and limit <= TAIL_MAX:
                messages = await self._context.get_tail(limit=limit)
            else:
                messages = [message async for message in self._context.messages()][-(limit or 0) :]
            items = await self._items_of(messages)
        except FastpacaError as error:
            if error.code != "context_not_found":
                raise
            return []
        return items if limit is None else items[-limit:]

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        if items:
            await self._context.append([_from_item(cast("dict[str, Any]", item)) for item in items])

    async def pop_item(self) -> TResponseInputItem | None:
        while messages := await self._newest():
            items = await self._items_of(messages)
            try:
                await self._context.remove(messages[0]["seq"])
                if items:
                    return items[-1]
            except FastpacaError as error:
                # Somebody else has taken it.
                if error.code != "message_not_found":
                    raise
        return None

    async def clear_session(self) -> None:
        if await self._newest():
            await self._context.rewind(0)

    async def _window(self) -> list[TResponseInputItem]:
        window = await self._context.window(for_="openai-responses")
        system = [{"role": "system", "content": window["instructions"]}] if "instructions" in window else []
        return cast("list[TResponseInputItem]", [*system, *_reopen_calls(window["input"])])

    async def _items_of(self, messages: list[Message]) -> list[TResponseInputItem]:
        """The server converts messages of other frameworks."""
        others = [message["seq"] for message in messages if not _is_own(message)]
        items: dict[int, list[dict[str, Any]]] = {}
        if others:
            async for message in self._context.messages(from_seq=others[0], to_seq=others[-1], parts="items"):
                items[message["seq"]] = message["parts"]
        found = [
            item
            for message in messages
            for item in ([_to_item(message)] if _is_own(message) else items.get(message["seq"], []))
        ]
        return cast("list[TResponseInputItem]", found)

    async def _newest(self) -> list[Message]:
        try:
            return await self._context.get_tail(limit=1)
        except FastpacaError as error:
            if error.code != "context_not_found":
                raise
            return []


def _reopen_calls(items: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The next input may answer the calls of an interrupted run, so the outputs that the window made for them are
    removed. Otherwise the runner drops these calls with their reasoning, without which OpenAI refuses the ids of
    parallel calls."""
    end = len(items)
    while end > 0 and items[end - 1]["type"].endswith("_output"):
        end -= 1
    outputs = [item for item in items[end:] if item.get("output") != UNANSWERED]
    if end + len(outputs) < len(items):
        answered = {item.get("call_id") for item in outputs}
        for item in items:
            if item["type"] == "function_call" and item["call_id"] in answered:
                item.pop("id", None)
    return items[:end] + outputs


def _from_item(item: dict[str, Any]) -> NewMessage:
    """Its content, or the item itself as the only part."""
    if "role" not in item or "content" not in item:
        role = "tool" if item.get("type", "").endswith(("result", "output")) else "assistant"
        return {"role": role, "parts": [item], "metadata": {LAYOUT: {"openai": None}}}
    rest = {name: value for name, value in item.items() if name not in ("role", "content")}
    return {"role": item["role"], "content": item["content"], "metadata": {LAYOUT: {"openai": rest}}}


def _is_own(message: Message) -> bool:
    return "openai" in message["metadata"].get(LAYOUT, {})


def _to_item(message: Message) -> dict[str, Any]:
    parts, rest = message["parts"], message["metadata"][LAYOUT]["openai"]
    if rest is None:
        return parts[0]
    is_text = len(parts) == 1 and parts[0]["type"] == "text"
    return {**rest, "role": message["role"], "content": parts[0]["text"] if is_text else parts}

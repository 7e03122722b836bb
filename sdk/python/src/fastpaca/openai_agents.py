"""A session of the OpenAI Agents SDK."""

import logging
import sys
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import replace
from itertools import pairwise
from typing import Any, Literal, cast

lazy from agents import RunContextWrapper, TResponseInputItem
lazy from agents.memory import SessionSettings
lazy from agents.run import CallModelData, ModelInputData

from ._adapters.agents_calls import UNANSWERED as UNANSWERED
from ._adapters.agents_calls import reopened, with_valid_ids
from ._adapters.agents_usage import RunBill
from ._blocking import Client, Context
from ._client import AsyncClient
from ._context import AsyncContext
from ._errors import FastpacaError, ignore
from ._frameworks import LAYOUT, async_context
from ._oversize import save_rest
from ._types import Message, NewMessage

TAIL_MAX = 1000
LOOK_BACK = 200
"""Items before the window among which calls without a result stay."""
ATTEMPTS = 20
_compaction_input: ContextVar[tuple[str, list[Message]]] = ContextVar("compaction_input")
"""Session id and messages that the compaction of the current task has read."""


class FastpacaSession:
    """Each item is one message of the context ``session_id``. Without ``client``: that of ``FASTPACA_URL``.

    ``context`` replaces both. ``settings`` are those of ``client.context``, and apply when the context is created.

    ``history``: a run sends the model ``"all"`` items, or the ``"window"`` that fits the token budget. The default is
    the window if the context was given a budget or a policy, or was compacted.

    With ``report_usage``, the model calls of a run are added to the costs of the context: see ``meter``.
    """

    def __init__(
        self,
        session_id: str | None = None,
        client: Client | AsyncClient | None = None,
        session_settings: SessionSettings | Mapping[str, Any] | None = None,
        *,
        context: Context | AsyncContext | None = None,
        settings: Mapping[str, Any] | None = None,
        history: Literal["all", "window"] | None = None,
        report_usage: bool = True,
    ) -> None:
        source = context or session_id
        if source is None or (context is not None and session_id is not None):
            raise TypeError("Pass either session_id or context.")
        if isinstance(session_settings, Mapping):
            session_settings = _session_settings(session_settings)
        if history not in ("all", "window", None):
            raise ValueError(f"history is {history!r}. Pass 'all' or 'window'.")
        if history == "window" and session_settings is not None and session_settings.limit is not None:
            raise ValueError(f"limit={session_settings.limit} would replace the window. Set a token budget instead.")
        self._history = history
        # The recalled passages of the last window. An application may add a history back that it has read.
        self._recalled: TResponseInputItem | None = None
        self._context = async_context(source, client, settings)
        self._bill = RunBill(self._context if report_usage else None)
        # A compaction session hides the usage of its runs.
        self._lacks_meter = report_usage
        self.session_id = self._context.id
        self.session_settings = session_settings

    def meter[T](self, target: T, *, provider: object = "") -> T:
        """Wraps a ``Model``, a ``ModelProvider`` or the OpenAI client of a compaction, to report each call with its
        model, also if the run fails or is stopped. ``provider``: its name or base URL, for the price."""
        self._lacks_meter = False
        return cast("T", self._bill.meter(target, str(provider or "")))

    async def fit_input(self, data: CallModelData[Any]) -> ModelInputData:
        """A ``call_model_input_filter`` that sends the window at each step of a tool loop, and at the first step
        if the window has recalled passages for the question."""
        given = data.model_data
        last: Any = given.input[-1] if given.input else {}
        call = last.get("call_id")
        window: list[Any] = []
        with ignore("context_not_found"):
            if (call or last.get("role") == "user") and await self._uses_window():
                window = await self._window()
        # An agent that runs as a tool inherits the filter, but not the session.
        if call:
            is_own = any(item.get("call_id") == call for item in window)
        else:
            is_own = window[-2:-1] == [self._recalled] and _texts_of(window[-1]) == _texts_of(last)
        return replace(given, input=window) if is_own else given

    async def get_items(
        self, limit: int | None = None, *, wrapper: RunContextWrapper[Any] | None = None
    ) -> list[TResponseInputItem]:
        """The runner passes ``wrapper`` only if all four methods take it."""
        await self._bill.follow(wrapper)
        limit = self._limit(limit)
        with ignore("context_not_found"):
            # The runner checks its own writes with a limit, and must then get the log.
            if limit is None and await self._uses_window():
                return await self._window()
            return (await self._items_of(await self._newest(limit)))[-(limit or 0) :]
        return []

    async def add_items(
        self, items: list[TResponseInputItem], *, wrapper: RunContextWrapper[Any] | None = None
    ) -> None:
        if items := [item for item in items if item != self._recalled]:
            messages = [_from_item(cast("dict[str, Any]", item)) for item in items]
            written = await save_rest(messages, self._context.append)
            await self._bill.follow(wrapper, written["messages"][0]["version"] - 1)

    async def pop_item(self, *, wrapper: RunContextWrapper[Any] | None = None) -> TResponseInputItem | None:
        while messages := await self._newest():
            items = await self._items_of(messages)
            # Somebody else may have taken it.
            with ignore("message_not_found"):
                await self._context.remove(messages[0]["seq"])
                if items:
                    return items[-1]
        return None

    async def clear_session(self, *, wrapper: RunContextWrapper[Any] | None = None) -> None:
        if await self._newest():
            await self._context.rewind(0)

    async def _read_compaction_items(self, limit: int | None) -> tuple[list[TResponseInputItem], bool]:
        """Hook of ``OpenAIResponsesCompactionSession``, which replaces the log and so must not read the window."""
        if self._lacks_meter:
            self._lacks_meter = False
            logging.getLogger("fastpaca").warning("The costs of %r lack its calls: use session.meter.", self.session_id)
        limit = self._limit(limit)
        methods = ("get_items", "add_items", "clear_session")
        # A subclass may store items in its own way, for example encrypted.
        if any(getattr(type(self), name) is not getattr(FastpacaSession, name) for name in methods):
            _compaction_input.set(("", []))
            items = await self.get_items(sys.maxsize if limit is None else limit)
        else:
            messages = await self._newest(limit)
            _compaction_input.set((self.session_id, messages))
            items = (await self._items_of(messages))[-(limit or 0) :]
        return items, limit is None or len(items) < limit

    async def _atomic_replace_items(self, items: list[TResponseInputItem]) -> bool:
        """Hook of the same class. Keeps the messages that others appended during the compaction."""
        session_id, read = _compaction_input.get(("", []))
        if session_id != self.session_id or not read:
            return False
        replacement = [_from_item(cast("dict[str, Any]", item)) for item in items]
        for _ in range(ATTEMPTS):
            version = (await self._context.info())["version"]
            stored = [message async for message in self._context.messages(from_seq=read[0]["seq"])]
            if stored[: len(read)] != read:
                break
            with ignore("conflict"):
                await self._context.rewind(0, [*replacement, *stored[len(read) :]], if_version=version)
                return True
        raise FastpacaError(
            f"Session {session_id} changed during its compaction. Compact it again.", code="conflict", status=409
        )

    def _limit(self, limit: int | None) -> int | None:
        return self.session_settings.limit if limit is None and self.session_settings is not None else limit

    async def _uses_window(self) -> bool:
        if self._history is not None:
            return self._history == "window"
        if {"token_budget", "policy"} & self._context._settings.keys():
            return True
        info = await self._context.info()
        if "set_by" not in info:
            raise FastpacaError(
                "The node does not tell who has set the settings, so it is older than this client: "
                "upgrade the nodes first.",
                code="invalid_request",
            )
        if any(info["set_by"][name] != "default" for name in ("token_budget", "limit", "policy")):
            return True
        # Only appends so far, so no compaction.
        if info["version"] == info["last_seq"] and "forked_from" not in info:
            return False
        window = await self._context.window(full=True, attachments="links")
        return any(segment["type"] == "summary" for segment in window["segments"])

    async def _window(self) -> list[TResponseInputItem]:
        """A window with all of the session's own items, and no others, is read as stored. Any other needs the
        server's repairs."""
        explanation = await self._context._get("/context", {"explain": True, "fold": True})
        if _is_whole(explanation):
            log = await self._newest(None)
            items = [_to_item(message) for message in log if _is_own(message)]
            if len(items) == len(log) and not _has_late_result(items):
                return cast("list[TResponseInputItem]", with_valid_ids(items))
        else:
            limit = min(len(explanation["messages"]) + LOOK_BACK, TAIL_MAX)
            log = await self._context.get_tail(limit=limit, attachments="links")
        window = await self._context.window(for_="openai-responses")
        system = [{"role": "system", "content": window["instructions"]}] if "instructions" in window else []
        own = [_to_item(message) for message in log if _is_own(message)]
        self._recalled = _passages_in(window["input"]) if "recalled" in window else None
        return cast("list[TResponseInputItem]", [*system, *with_valid_ids(reopened(window["input"], own))])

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

    async def _newest(self, limit: int | None = 1) -> list[Message]:
        if limit is not None and limit <= 0:
            return []
        with ignore("context_not_found"):
            if limit is not None and limit <= TAIL_MAX:
                return await self._context.get_tail(limit=limit)
            return [message async for message in self._context.messages()][-(limit or 0) :]
        return []


def _session_settings(fields: Mapping[str, Any]) -> SessionSettings:
    if unknown := fields.keys() - SessionSettings().to_dict().keys():
        raise TypeError(f"session_settings has unknown fields {sorted(unknown)}. Pass those of SessionSettings.")
    return SessionSettings(**fields)


def _passages_in(items: list[Any]) -> Any:
    """The item with recalled passages, or None. If a dialect has joined it with its question, no question follows."""
    asked = [item for item, after in pairwise(items) if item.get("role") == after.get("role") == "user"]
    return next((item for item in reversed(asked) if "".join(_texts_of(item)).startswith("<earlier_messages>")), None)


def _texts_of(item: Mapping[str, Any]) -> list[str]:
    content = item.get("content", [])
    return [content] if isinstance(content, str) else [part["text"] for part in content if "text" in part]


def _is_whole(explanation: Mapping[str, Any]) -> bool:
    """Whether the window leaves nothing out."""
    return (
        explanation["arithmetic"]["replacement"]["messages"] == 0
        and not explanation.get("left_out")
        and all(entry["state"] == "in" and "parts_shrunk" not in entry for entry in explanation["messages"])
    )


def _has_late_result(items: list[Any]) -> bool:
    """Chat Completions refuses a message between a call and its result. The window moves the result to its call."""
    since_message: set[str] = set()
    for item in items:
        if "role" in item:
            since_message.clear()
        elif item.get("type") == "function_call":
            since_message.add(item["call_id"])
        elif item.get("type") == "function_call_output" and item["call_id"] not in since_message:
            return True
    return False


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

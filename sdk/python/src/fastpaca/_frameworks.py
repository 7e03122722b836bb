"""Arguments, reads and conversions that the adapters share."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal

from ._blocking import Client, Context, client_over
from ._client import AsyncClient
from ._context import AsyncContext, api_settings
from ._errors import ignore
from ._net import AsyncioNet
from ._types import Message

History = Literal["window", "all"]
Cache = Literal["auto", "none"]

LAYOUT = "fastpaca"
"""Metadata field of a message: by the name of a framework, its fields beside role and parts."""
APPEND_MAX = 1000
"""Messages of one append."""
OPENING = "[The conversation shown begins with the assistant.]"
"""User text before a window whose question was cut. Providers want the user to speak first."""


def is_recalled(message: Mapping[str, Any]) -> bool:
    """Whether this message of a window has the passages for its question. It is no message of the log."""
    return "seq" not in message and "fastpaca_recalled" in message.get("metadata", {})


def async_client(client: Client | AsyncClient | None) -> AsyncClient:
    """The same client for asyncio; by default that of ``FASTPACA_URL``."""
    return client_over(AsyncioNet(), client)


def async_context(
    context: str | Context | AsyncContext,
    client: Client | AsyncClient | None = None,
    settings: Mapping[str, Any] | None = None,
) -> AsyncContext:
    """A context for asyncio, from an id or either kind of context. ``settings`` override its own."""
    if isinstance(context, str):
        return async_client(client).context(context, **api_settings(settings or {}))
    inner = context._inner if isinstance(context, Context) else context
    if not isinstance(inner, AsyncContext):
        raise TypeError(f"The context is {context!r}. Pass an id or client.context(id).")
    if client is not None:
        raise TypeError(f"{context!r} has a client already. Leave out client.")
    merged = api_settings(inner._settings) | api_settings(settings or {})
    return AsyncContext(inner._transport.over(AsyncioNet()), inner.id, merged)


def as_user(context: AsyncContext, user: object) -> AsyncContext:
    """The same context, whose writes name the person that a framework knows."""
    return AsyncContext(context._transport.for_user_if_valid(user), context.id, context._settings)


def checked_history(history: History) -> History:
    if history not in ("window", "all"):
        raise ValueError(f"history is {history!r}. Pass 'window' or 'all'.")
    return history


def checked_cache(cache: Cache) -> Cache:
    if cache not in ("auto", "none"):
        raise ValueError(f'cache is {cache!r}. Pass "auto" or "none", and set a lifetime in the framework.')
    return cache


async def is_cache_due(context: AsyncContext) -> bool:
    """Whether the store would mark the newest window for Claude's prompt cache. Reads the smallest window."""
    with ignore("context_not_found"):
        return (await context.window(cache="auto", budget_tokens=1, attachments="links")).get("cache_due", False)
    return False


async def find_message(context: AsyncContext, message_id: str) -> Message | None:
    with ignore("context_not_found", "message_not_found"):
        return await context.get(message_id)
    return None


async def read_log(context: AsyncContext) -> list[Message]:
    with ignore("context_not_found"):
        return [message async for message in context.messages()]
    return []


def layout_of(message: Mapping[str, Any], name: str) -> Any:
    """None for a message of another writer."""
    layouts = message.get("metadata", {}).get(LAYOUT)
    return layouts.get(name) if isinstance(layouts, dict) else None


def plain_text(part: Mapping[str, Any], framework: str) -> str:
    """Text of a part of another writer, such as a summary."""
    if part.get("type") != "text" or not isinstance(part.get("text"), str):
        raise ValueError(
            f"The context has a part of type {part.get('type')!r} that {framework} cannot read. "
            "Let other writers add only text, or use another context."
        )
    return part["text"]


def standard_base64(data: str) -> str:
    """Pydantic writes the URL-safe alphabet, which the server stores as text instead of a file."""
    return data.replace("-", "+").replace("_", "/")


def epoch_seconds(time: str) -> float:
    return datetime.fromisoformat(time).timestamp()

"""Arguments that all adapters share: either kind of client, a context, and settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ._blocking import Client, Context, client_over
from ._client import AsyncClient
from ._context import AsyncContext, api_settings
from ._net import AsyncioNet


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

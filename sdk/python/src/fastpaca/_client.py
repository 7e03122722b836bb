"""The client: contexts by their ids, and the calls for several of them."""

import ssl
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from datetime import date
from types import EllipsisType
from typing import Any, Literal, overload

import httpx

from ._append import arguments, given, time_text
from ._context import AsyncContext, context_path
from ._net import AsyncioNet, Net
from ._pools import Pools
from ._stream import AsyncStream, ChangeFeed
from ._transport import Key, Repeat, Transport, segment
from ._types import Access, Bill, ChangeBatch, ContextInfo, ContextsPage, Erasure, Recalled, SearchResult, Token

PAGE_MAX = 1000
"""Entries of one page; more count as so many."""


def _metadata_filters(metadata: Mapping[str, Any]) -> dict[str, Any]:
    """A query would leave out None, and then match the conversations of all users."""
    for key, value in metadata.items():
        if value is None or isinstance(value, (list, tuple, set, dict)):
            raise ValueError(f"The filter metadata.{key} is {value!r}. Pass one value, or leave the filter out.")
    return {f"metadata.{key}": value for key, value in metadata.items()}


def strict_filters(metadata: Mapping[str, Any] | EllipsisType, **names: str | EllipsisType) -> dict[str, Any]:
    """The query of the filters that are given. A query leaves out None, and the others would then match more."""
    filters: dict[str, Any] = {name: value for name, value in names.items() if value is not ...}
    if metadata is not ...:
        filters |= _metadata_filters(metadata) if metadata else {"metadata": ""}
    for name, value in filters.items():
        if value is None or value == "":
            raise ValueError(f"The filter {name} is None or empty. Pass a value, or leave the filter out.")
    return filters


def recall_scope(
    context: str | EllipsisType, prefix: str | EllipsisType, metadata: Mapping[str, Any] | EllipsisType
) -> dict[str, Any]:
    # As text, a Context would name a conversation that does not exist, and the tools would find nothing.
    if not isinstance(context, str | EllipsisType):
        raise ValueError(f"context is {context!r}. Pass the id of a context, or leave it out.")
    return strict_filters(metadata, context=context, prefix=prefix)


class AsyncClient:
    """A client for asyncio. ``async with`` and ``aclose`` close its connections.

    ``base_url`` is the address of a node, or a list of several; by default ``FASTPACA_URL``, with commas between
    several. ``api_key`` is a key, or a function that returns the current one; by default ``FASTPACA_API_KEY``. An
    attempt without a complete answer is given up after ``timeout`` seconds. Each node is asked again up to
    ``retries`` times, which takes about 17 seconds. ``ssl_context`` replaces the default one, for example to trust a
    private certificate authority. ``tenant`` is the tenant in which a key for several tenants acts; None means no
    tenant. For a name from a variable, use ``for_tenant``, which refuses None.

    ``http_client`` is a function that creates an httpx client, for proxies, transports and event hooks. It is called
    in each process and event loop. An httpx client itself serves only one of them, and you close it.
    """

    def __init__(
        self,
        base_url: str | Sequence[str] | None = None,
        api_key: Key | None = None,
        *,
        tenant: str | None = None,
        timeout: float = 30,
        retries: int = 20,
        ssl_context: ssl.SSLContext | None = None,
        http_client: httpx.AsyncClient | Callable[[], httpx.AsyncClient] | None = None,
    ) -> None:
        pools = Pools(httpx.AsyncClient, http_client, ssl_context)
        self._transport = Transport(
            AsyncioNet(), base_url, api_key, tenant=tenant, timeout=timeout, retries=retries, pools=pools
        )

    def over(self, net: Net) -> AsyncClient:
        """The same client over connections of this kind."""
        if isinstance(self.net, type(net)):
            return self
        client = object.__new__(AsyncClient)
        client._transport = self._transport.over(net)
        return client

    @property
    def net(self) -> Net:
        return self._transport.net

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._transport.urls!r}, api_key='[redacted]')"

    def for_tenant(self, name: str) -> AsyncClient:
        """The client for one tenant. It shares key and connections, so call it for each request; only the first
        client needs closing. Raises ValueError if the name is missing."""
        client = object.__new__(AsyncClient)
        client._transport = self._transport.for_tenant(name)
        return client

    def for_user(self, user: str) -> AsyncClient:
        """The client whose writes name a person as their ``author``, so that her erasure finds them. It limits no
        read. Call it for each request, as ``for_tenant``. Raises ValueError if no header can carry the id."""
        client = object.__new__(AsyncClient)
        client._transport = self._transport.for_user(user)
        return client

    def context(self, context_id: str, **settings: Any) -> AsyncContext:
        """A conversation. Makes no call: the first append creates it, with these settings: ``budget``, ``trigger``,
        ``policy``, ``metadata``, ``model``, ``dialect``, ``ttl_seconds``."""
        return AsyncContext(self._transport, context_id, settings)

    def contexts(
        self,
        *,
        user: str | EllipsisType = ...,
        metadata: Mapping[str, str | int | float | bool] | None = None,
        prefix: str | None = None,
        status: str | None = None,
        order: str | None = None,
        direction: str | None = None,
        include: str | None = None,
        limit: int | None = None,
        consistency: str | None = None,
    ) -> AsyncIterator[ContextInfo]:
        """Finds contexts, for example the newest that a person owns or has written in: ``user=…,
        order="last_message_at", limit=20``."""
        query = arguments({**locals(), "user": None})
        return self._pages("/contexts", "contexts", **query, **strict_filters(..., user=user))

    async def contexts_page(
        self,
        /,
        *,
        cursor: str | None = None,
        metadata: Mapping[str, str | int | float | bool] | None = None,
        **query: Any,
    ) -> ContextsPage:
        """One page of ``contexts``, with its arguments. Pass its ``next_cursor`` as ``cursor`` for the next one, also
        in a later request."""
        query |= {**_metadata_filters(metadata or {}), "cursor": cursor}
        query |= strict_filters(..., user=query.pop("user", ...))
        page: ContextsPage = await self._transport.send("GET", "/contexts", query=query)
        return page

    def changes(
        self,
        *,
        cursor: str | None = None,
        user: str | EllipsisType = ...,
        metadata: Mapping[str, str | int | float | bool] | None = None,
        prefix: str | None = None,
    ) -> AsyncStream[ChangeBatch]:
        """Reports which contexts change, in batches, also across restarts of the nodes. ``cursor``: ``"0"`` for every
        context first, or that of the last batch that you have handled, with the same filters. By default the stream
        begins with its first batch, which comes at once and may be empty. The filters work as in ``contexts``."""
        filters = {**strict_filters(..., user=user), **_metadata_filters(metadata or {}), "prefix": prefix}
        return AsyncStream(self._transport, ChangeFeed(cursor, filters))

    def search(
        self,
        text: str,
        *,
        prefix: str | None = None,
        metadata: Mapping[str, str | int | float | bool] | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[SearchResult]:
        """Searches the text of archived messages, best matches first. ``prefix``: only in contexts whose id starts
        with it."""
        return self._pages("/search", "results", metadata, limit, q=text, prefix=prefix)

    async def recall(
        self,
        q: str | None = None,
        *,
        context: str | EllipsisType = ...,
        prefix: str | EllipsisType = ...,
        metadata: Mapping[str, str | int | float | bool] | EllipsisType = ...,
        user: str | EllipsisType = ...,
        budget_tokens: int | None = None,
        day: str | date | None = None,
        since: str | date | None = None,
        until: str | date | None = None,
        consistency: str | None = None,
    ) -> Recalled:
        """The passages that best match a question or keywords, within ``budget_tokens`` (default 2000). It needs a
        scope: ``context``, ``prefix``, ``metadata``, ``user``, or a credential for some contexts. It refuses a part
        of the scope that is None or empty. ``since`` and ``until`` are days in UTC, or times with their zone. ``day``
        replaces them, and may be a weekday. Without ``q``, the result is an overview of that time."""
        query = {
            "q": q or None,
            "day": time_text(day),
            **recall_scope(context, prefix, metadata),
            **strict_filters(..., user=user),
            "budget_tokens": budget_tokens,
            "since": time_text(since),
            "until": time_text(until),
            "consistency": consistency,
        }
        recalled: Recalled = await self._transport.send("GET", "/recall", query=query)
        return recalled

    async def costs(
        self,
        *,
        by: str | None = None,
        since: str | date | None = None,
        until: str | date | None = None,
        prefix: str | None = None,
        metadata: Mapping[str, str | int | float | bool] | None = None,
        limit: int | None = None,
        cursor: str | None = None,
    ) -> Bill:
        """A page of sums of the model calls in all contexts, with their price. ``by`` is ``day``, ``model``,
        ``context`` or ``metadata.KEY``. ``since`` and ``until`` are days in UTC, or times with their zone."""
        query = given(by=by, since=time_text(since), until=time_text(until), prefix=prefix, limit=limit, cursor=cursor)
        bill: Bill = await self._transport.send("GET", "/costs", query={**query, **_metadata_filters(metadata or {})})
        return bill

    async def delete_context(
        self,
        context_id: str,
        *,
        purge: bool = False,
        keep_id: bool = False,
        if_version: int | None = None,
        family: bool | None = None,
    ) -> bool:
        """Deletes a context: it can be read, but not changed. ``purge`` erases it from all disks: repeat the call
        until it returns True. ``keep_id`` leaves an empty context, with ``if_version`` only at that version.
        A purge covers the gateway's copies that have the same owner: with ``family=True`` all, with ``False`` none.
        It logs a warning if it spares some."""
        path = context_path(context_id)
        query = {"purge": purge, "keep_id": keep_id, "if_version": if_version, "family": family}
        # A second attempt with keep_id would also erase what came since.
        with_kept_id: Repeat = "never" if if_version is None else "guarded"
        repeat = with_kept_id if keep_id else "always"
        step, _ = await self._transport.send_for_warning("DELETE", path, query, repeat)
        return step is None

    async def undelete_context(self, context_id: str) -> ContextInfo:
        """Makes a deleted context active again, unless it was purged."""
        info: ContextInfo = await self._transport.send("POST", f"{context_path(context_id)}/undelete")
        return info

    @overload
    async def erase_contexts(self, /, *, user: str, **filters: Any) -> Erasure: ...
    @overload
    async def erase_contexts(self, /, **filters: Any) -> bool: ...
    async def erase_contexts(  # type: ignore[misc]
        self,
        *,
        user: str | EllipsisType = ...,
        metadata: Mapping[str, str | int | float | bool] | EllipsisType = ...,
        prefix: str | EllipsisType = ...,
        updated_before: str | date | EllipsisType = ...,
    ) -> Erasure | bool:
        """Erases a person, ``user``, or all contexts that match. It needs at least one filter, and refuses one that
        is None or empty. Each call works for a few seconds: repeat it until its result is true. With ``user``, the
        result has ``purged``, ``redacted`` and a ``warning`` of what it may have missed, which is also logged.
        ``updated_before`` spares contexts with a write since that time."""
        before = updated_before.isoformat() if isinstance(updated_before, date) else updated_before
        filters = strict_filters(metadata, user=user, prefix=prefix, updated_before=before)
        step, warning = await self._transport.send_for_warning("DELETE", "/contexts", {**filters, "purge": True})
        if user is ...:
            return step is None
        counts = step or {}
        return Erasure(step is None, counts.get("purged", 0), counts.get("redacted", 0), warning)

    async def access(self) -> Access:
        """The tenant, contexts, rights and limits of this client."""
        access: Access = await self._transport.send("GET", "/access")
        return access

    async def create_token(
        self,
        contexts: str | Sequence[str],
        *,
        rights: Sequence[Literal["read", "append", "write", "generate"]] | None = None,
        ttl_seconds: int | None = None,
        subject: str | None = None,
    ) -> Token:
        """Signs a token for a browser, by default to read for 15 minutes. ``contexts`` are ids, or prefixes that end
        in ``*``. ``subject`` is the user who holds it, and the author of its writes."""
        patterns = [contexts] if isinstance(contexts, str) else list(contexts)
        body = given(contexts=patterns, rights=rights, ttl_seconds=ttl_seconds, subject=subject)
        token: Token = await self._transport.send("POST", "/tokens", body=body)
        return token

    async def erase_tenant(self, name: str) -> bool:
        """Erases all contexts of a tenant, from all disks and the archive. Each call works for a few seconds: repeat
        it until it returns True. Remove the tenant's keys first."""
        return await self._transport.send("DELETE", f"/tenants/{segment(name)}") is None

    async def aclose(self) -> None:
        await self._transport.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._transport.close()

    async def _pages(
        self, path: str, name: str, metadata: Mapping[str, Any] | None = None, limit: int | None = None, **query: Any
    ) -> AsyncIterator[Any]:
        query |= _metadata_filters(metadata or {})
        cursor, left = None, limit
        while left is None or left > 0:
            size = PAGE_MAX if left is None else min(left, PAGE_MAX)
            page = await self._transport.send("GET", path, query={**query, "limit": size, "cursor": cursor})
            for entry in page[name]:
                yield entry
            left = None if left is None else left - len(page[name])
            cursor = page["next_cursor"]
            if cursor is None:
                return

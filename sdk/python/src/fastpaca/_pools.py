"""Connection pools: one for each process and event loop.

Two processes that share a socket read each other's answers. A forked child therefore leaves the
inherited pools alone: closing one could end the connections of the parent.
"""

import asyncio
import contextlib
import os
import ssl
import weakref
from collections.abc import AsyncIterator, Callable
from typing import Any, NamedTuple

import httpx

from ._limits import PLACES, Limits
from ._net import run

Http = httpx.Client | httpx.AsyncClient
IDLE_CLIENTS_MAX = 2 * PLACES
"""One for each place of both lanes."""
IDLE_MAX = 60.0
"""Below the time after which a node closes an idle connection."""


class Owner(NamedTuple):
    pid: int
    loop: asyncio.AbstractEventLoop | None

    def is_current(self) -> bool:
        return self == current_owner(self.loop is not None)


def current_owner(is_async: bool) -> Owner:
    return Owner(os.getpid(), asyncio.get_running_loop() if is_async else None)


class Pool:
    """Lends each call an httpx client of its own, unless the application supplies a ``shared`` one.

    httpx scans all connections of a client for each request, which is slow under concurrency.
    """

    def __init__(self, owner: Owner, shared: Http | None, *, closes_shared: bool) -> None:
        self.owner = owner
        self.shared = shared
        self.limits = Limits()
        self._idle: list[Http] = [shared] if shared and closes_shared else []
        self._is_closed = False

    def take(self, tls: ssl.SSLContext, *, is_new: bool) -> Http:
        if self.shared:
            return self.shared
        if not is_new:
            # pop is atomic. A lock could be inherited in its locked state.
            with contextlib.suppress(IndexError):
                return self._idle.pop()
        kind = httpx.AsyncClient if self.owner.loop else httpx.Client
        return kind(verify=tls, trust_env=False, limits=httpx.Limits(keepalive_expiry=IDLE_MAX))

    async def release(self, http: Http, *, is_reusable: bool) -> None:
        if http is self.shared:
            return
        if is_reusable and not self._is_closed and len(self._idle) < IDLE_CLIENTS_MAX:
            self._idle.append(http)
        else:
            await _close_all([http])

    async def close(self) -> None:
        self._is_closed = True
        await _close_all(self._idle)

    def close_with_loop(self) -> None:
        """A loop finalises asynchronous generators when it ends, and when they are dropped."""
        closer = _closer(self.owner, self._idle)
        run(anext(closer))
        # Outlives the pool, so that the collector does not close sockets behind the loop's back.
        weakref.finalize(self, [closer].clear)


class Pools:
    def __init__(
        self,
        kind: type[Http],
        custom: Http | Callable[[], Http] | None,
        ssl_context: ssl.SSLContext | None,
    ) -> None:
        """``custom`` is the option ``http_client``, which must give a client of class ``kind``."""
        if custom is not None and ssl_context is not None:
            raise ValueError("ssl_context has no effect on http_client. Pass it to httpx as verify.")
        self._kind = kind
        self._custom = custom if custom is None or callable(custom) else self._check(custom)
        self._ssl_context = ssl_context
        self._default_tls: dict[bool, ssl.SSLContext] = {}
        self._pools: dict[Owner, Pool] = {}
        self.senders: dict[Owner, Any] = {}
        """Background senders of drafts. They have the owners of pools, and are not pickled either."""
        self._pid = os.getpid()
        self._first_owner: Owner | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        if self._ssl_context is not None or isinstance(self._custom, Http):
            raise TypeError(
                "An ssl_context or an httpx client cannot be pickled. "
                "Pass a module-level function that creates the httpx client as http_client."
            )
        return Pools, (self._kind, self._custom, None)

    @property
    def is_custom(self) -> bool:
        return self._custom is not None

    def current(self, is_async: bool) -> Pool:
        if self._custom is not None:
            if self._kind is httpx.AsyncClient and not is_async:
                raise TypeError("A blocking call cannot use an asynchronous http_client. Pass a Client.")
            is_async = self._kind is httpx.AsyncClient
        owner = current_owner(is_async)
        return self._pools.get(owner) or self._add(owner)

    def tls(self, is_needed: bool) -> ssl.SSLContext:
        """Trusts the system's authorities. Loading them is slow, so plain HTTP goes without."""
        if self._ssl_context is None and is_needed not in self._default_tls:
            self._default_tls[is_needed] = (
                ssl.create_default_context() if is_needed else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            )
        return self._ssl_context or self._default_tls[is_needed]

    async def close(self, is_async: bool) -> None:
        """Other loops of this process close their dropped pools themselves."""
        for owner in self._pools.copy():
            pool = self._pools.pop(owner, None) if owner.pid == os.getpid() else None
            if pool and owner.loop in (None, current_owner(is_async).loop):
                await pool.close()

    def _add(self, owner: Owner) -> Pool:
        for other in self._pools.copy():
            if other.loop and other.loop.is_closed():
                self._pools.pop(other, None)
        pool = Pool(owner, self._shared(owner), closes_shared=callable(self._custom))
        if owner.loop:
            pool.close_with_loop()
        return self._pools.setdefault(owner, pool)

    def _shared(self, owner: Owner) -> Http | None:
        if self._custom is None:
            return None
        if callable(self._custom):
            return self._check(self._custom())
        self._first_owner = self._first_owner or owner
        if owner != (self._pid, self._first_owner.loop):
            raise RuntimeError(
                "http_client belongs to another process or event loop. "
                f"Pass a function that creates it: http_client=lambda: httpx.{self._kind.__name__}(...)."
            )
        return self._custom

    def _check(self, http: Http) -> Http:
        if not isinstance(http, self._kind):
            raise TypeError(
                f"http_client must be an httpx.{self._kind.__name__} or a function that creates one, "
                f"not {type(http).__module__}.{type(http).__name__}."
            )
        return http


async def _closer(owner: Owner, clients: list[Http]) -> AsyncIterator[None]:
    try:
        yield
    finally:
        if owner.pid == os.getpid():
            await _close_all(clients)


async def _close_all(clients: list[Http]) -> None:
    with contextlib.suppress(IndexError):
        while http := clients.pop():
            if isinstance(http, httpx.Client):
                http.close()
            else:
                await http.aclose()

"""Timer of an open draft: renews it and polls for a stop while its writer is silent."""

import asyncio
import os
import time
from collections.abc import Callable, Mapping
from contextvars import copy_context
from threading import Thread
from typing import Any
from weakref import WeakMethod

from ._errors import FastpacaError, ends_draft
from ._net import run
from ._transport import Transport

TICK_MAX = 1.0
TTL_DEFAULT = 60
SILENCE_MAX = 15 * 60
"""Seconds without a chunk after which a draft is left to expire."""
EXPIRY_DELAY = 10
"""A node looks for expired drafts every 5 s."""


class KeepAlive:
    def __init__(self, transport: Transport, drafts: str, body: Mapping[str, Any]) -> None:
        """``body`` opened the draft. Sending it again renews the draft."""
        self._transport = transport
        self._drafts = drafts
        self._body = body
        self._ttl = body.get("ttl_seconds", TTL_DEFAULT)
        self._period = self._ttl / 3
        self._written_at = self._renewed_at = time.monotonic()
        self._pid = os.getpid()
        self._task: asyncio.Task[None] | None = None
        self._is_ended = False
        self._is_expiring = False
        """The draft is no longer renewed. It gets one more poll, when it should have expired."""

    def start(self, on_stop: WeakMethod[Callable[[], None]]) -> None:
        """The reference is weak, so that the timer ends when the draft is dropped."""
        ticks = self._run(on_stop)
        if self._transport.net.is_async:
            self._task = asyncio.create_task(ticks)
        else:
            Thread(target=run, args=[ticks], name="fastpaca-draft", daemon=True, context=copy_context()).start()

    def is_running(self) -> bool:
        return self._is_alive() and not self._is_expiring

    def _is_alive(self) -> bool:
        if self._task and self._task.get_loop().is_closed():
            return False
        return not self._is_ended and self._pid == os.getpid()

    def note_chunk(self) -> None:
        self._written_at = self._renewed_at = time.monotonic()

    def end(self) -> None:
        if self._task and self._is_alive():
            self._task.get_loop().call_soon_threadsafe(self._task.cancel)
        self._is_ended = True

    async def _run(self, on_stop: WeakMethod[Callable[[], None]]) -> None:
        try:
            while not self._is_ended and on_stop() and time.monotonic() - self._written_at < SILENCE_MAX:
                written_at = self._written_at
                await self._transport.net.sleep(min(TICK_MAX, self._period))
                if written_at == self._written_at and not self._is_ended:
                    await self._tick(on_stop)
            if not self._is_ended and on_stop():
                self._is_expiring = True
                await self._transport.net.sleep(self._ttl + EXPIRY_DELAY)
                if not self._is_ended:
                    await self._tick(on_stop)
        finally:
            self._is_ended = True

    async def _tick(self, on_stop: WeakMethod[Callable[[], None]]) -> None:
        try:
            drafts = (await self._transport.send("GET", self._drafts))["drafts"]
            own = next((each for each in drafts if each["draft"] == self._body["id"]), None)
            if self._is_ended:
                return
            if (own is None or own["stop"]) and (notify := on_stop()):
                notify()
            if own is None or self._is_expiring:
                self._is_ended = True
                return
            # Also after a stop: a blocking tool cannot be interrupted, and its writer must finish.
            if (now := time.monotonic()) - self._renewed_at >= self._period / 2:
                await self._transport.send("POST", self._drafts, body=self._body)
                self._renewed_at = now
        except FastpacaError as error:
            if ends_draft(error) and (notify := on_stop()):
                notify()
            # The writer's next call gets the same refusal.
            if 400 <= error.status < 500 and error.status != 429:
                self._is_ended = True

"""Drafts: answers that are stored while they are written, and read from any offset."""

from __future__ import annotations

import inspect
import json
import weakref
from collections.abc import Callable, Mapping
from typing import Any, overload

from ._append import append
from ._errors import FastpacaError
from ._keep_alive import KeepAlive
from ._stream import AsyncStream
from ._transport import Transport, segment
from ._types import Appended, AppendedList, NewMessage, NewMessages, WindowRequest

CHUNKS_MAX = 1000
"""Chunks of one call."""
LATEST = "latest"
"""Names the newest open draft of a context."""


class AsyncDraft:
    def __init__(
        self,
        transport: Transport,
        drafts: str,
        draft_id: str,
        settings: Mapping[str, Any],
        *,
        on_stop: Callable[[], object] | None = None,
    ) -> None:
        if on_stop is not None and (not callable(on_stop) or inspect.iscoroutinefunction(on_stop)):
            raise TypeError(f"on_stop is {on_stop!r}. Pass a plain function, such as the cancel of a task.")
        self.id = draft_id
        self.stopped = False
        """True after somebody has called ``stop``: end the model call, then finish the draft with what there is."""
        self._transport = transport
        self._drafts = drafts
        self._settings = settings
        self._path = f"{drafts}/{segment(draft_id)}"
        self._offset: int | None = None
        self._is_ended = False
        self._on_stop = [on_stop] if on_stop else []
        self._keep_alive: KeepAlive | None = None

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_keep_alive": None}

    async def open(self) -> None:
        """Opens the draft before its first chunk, so that readers find it while the model thinks. From then on
        it is kept alive, for up to 15 minutes without a chunk."""
        if self._offset is None:
            self._offset = (await self._transport.send("POST", self._drafts, body={"id": self.id, **self._settings}))[
                "offset"
            ]
        if not self._is_ended and not (self._keep_alive and self._keep_alive.is_running()):
            self._keep_alive = KeepAlive(self._transport, self._drafts, {"id": self.id, **self._settings})
            self._keep_alive.start(weakref.WeakMethod(self._note_stop))

    async def add(self, *chunks: Any) -> None:
        """Adds chunks, any JSON. Returns when they are stored."""
        await self.open()
        for first in range(0, len(chunks), CHUNKS_MAX):
            answer = await self._transport.send(
                "POST", self._path, body={"offset": self._offset, "chunks": chunks[first : first + CHUNKS_MAX]}
            )
            self._offset = answer["offset"]
            if self._keep_alive:
                self._keep_alive.note_chunk()
            if answer["stop"]:
                self._note_stop()

    @overload
    async def finish(
        self,
        message: NewMessage,
        *,
        if_version: int | None = None,
        idempotency_key: str | None = None,
        window: WindowRequest | None = None,
    ) -> Appended: ...
    @overload
    async def finish(
        self,
        message: NewMessages,
        *,
        if_version: int | None = None,
        idempotency_key: str | None = None,
        window: WindowRequest | None = None,
    ) -> AppendedList: ...
    async def finish(
        self,
        message: NewMessage | NewMessages,
        *,
        if_version: int | None = None,
        idempotency_key: str | None = None,
        window: WindowRequest | None = None,
    ) -> Appended | AppendedList:
        """Appends the final messages and ends the draft, both or neither."""
        # A late stop must not cancel the call that saves the answer.
        self._on_stop.clear()
        await self.open()
        appended = await append(
            self._transport, f"{self._path}/finish", message, idempotency_key, if_version=if_version, window=window
        )
        self._end()
        return appended

    async def stop(self) -> None:
        """Asks the writer to stop. Does nothing if the draft has ended."""
        draft_id = await find(self._transport, self._drafts, self.id)
        if draft_id is None:
            return
        try:
            await self._transport.send("POST", f"{self._drafts}/{segment(draft_id)}/stop")
        except FastpacaError as error:
            if error.code != "draft_ended":
                raise

    async def delete(self) -> None:
        """Ends the draft without a message."""
        self._end()
        await self._transport.send("DELETE", self._path)

    def stream(self, *, offset: int = 0) -> AsyncStream[Any]:
        """All chunks from ``offset`` on, as they are written. Ends with the draft; empty if there is none, or its
        message is in the log."""
        return AsyncStream(self._transport, DraftFeed(self._transport, self._drafts, self.id, offset))

    async def __aenter__(self) -> AsyncDraft:
        await self.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        """Deletes a draft that was not finished."""
        if not self._is_ended:
            await self.delete()

    def _end(self) -> None:
        self._is_ended = True
        if self._keep_alive:
            self._keep_alive.end()

    def _note_stop(self) -> None:
        self.stopped = True
        try:
            # pop is atomic: the writer and the timer may both see the stop.
            on_stop = self._on_stop.pop()
        except IndexError:
            return
        on_stop()


class DraftFeed:
    def __init__(self, transport: Transport, drafts: str, draft_id: str, offset: int) -> None:
        self.is_over = False
        self._transport = transport
        self._drafts = drafts
        self._id = draft_id
        self._offset = offset

    async def position(self) -> tuple[str, Mapping[str, Any]] | None:
        found = await find(self._transport, self._drafts, self._id)
        if found is None:
            return None
        self._id = found
        return f"{self._drafts}/{segment(found)}/stream", {"offset": self._offset}

    def take(self, event_id: str | None, data: str) -> list[Any]:
        self.is_over = data == "[DONE]"
        if self.is_over or event_id is None:
            return []
        self._offset = int(event_id) + 1
        return [json.loads(data)]


async def find(transport: Transport, drafts: str, draft_id: str) -> str | None:
    """The newest open draft for ``latest``; None if there is none."""
    if draft_id != LATEST:
        return draft_id
    found = (await transport.send("GET", drafts))["drafts"]
    return found[-1]["draft"] if found else None

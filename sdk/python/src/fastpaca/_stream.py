"""Streams that resume by themselves: server-sent events from any node, for ``async for``."""

import json
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Protocol

from ._http import Answer
from ._transport import Transport, backoff
from ._types import Change, ChangeBatch


class Feed[T](Protocol):
    """The state of one stream: where it continues, and what its events mean."""

    is_over: bool

    async def position(self) -> tuple[str, Mapping[str, Any]] | None:
        """Path and query of the next connection; None if there is nothing to read."""

    def take(self, event_id: str | None, data: str) -> Iterable[T]:
        """The items of an event that were not shown yet."""


class AsyncStream[T]:
    """An endless iterator. ``async with`` and ``aclose`` close its connection."""

    def __init__(self, transport: Transport, feed: Feed[T]) -> None:
        self._transport = transport
        self._feed = feed
        self._items: deque[T] = deque()
        self._answer: Answer | None = None
        self._abort: Callable[[], object] | None = None
        self._events = _Events()
        self._connections = 0
        self._failures = 0
        self._is_closed = False

    def __getstate__(self) -> dict[str, Any]:
        """A copy continues on a connection of its own."""
        return {**vars(self), "_answer": None, "_abort": None}

    def __aiter__(self) -> AsyncStream[T]:
        return self

    async def __anext__(self) -> T:
        while not self._items:
            if self._is_closed or self._feed.is_over:
                await self.aclose()
                raise StopAsyncIteration
            await (self._connect() if self._answer is None else self._read(self._answer))
        return self._items.popleft()

    async def __aenter__(self) -> AsyncStream[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        answer, self._is_closed = self._answer, True
        if answer is not None and answer.owner.is_current():
            await answer.close()
        self.close()

    def close(self) -> None:
        self._is_closed = True
        self._items.clear()
        self._disconnect()

    async def _connect(self) -> None:
        if self._connections > 0:
            await self._transport.net.sleep(backoff(self._failures))
            self._failures += 1
        position = await self._feed.position()
        if position is None:
            self.close()
            return
        # The first connection fails like any call. Later ones wait for as long as it takes.
        answer = await self._transport.open(*position, is_patient=self._connections > 0)
        self._connections += 1
        self._answer = answer
        # Also closes the connection of a stream that is dropped half read.
        self._abort = weakref.finalize(self, answer.abort)
        self._events = _Events()
        if answer.status == 204 or self._is_closed:
            self.close()

    async def _read(self, answer: Answer) -> None:
        # Another process or event loop needs a connection of its own.
        data = await answer.stream_part() if answer.owner.is_current() else b""
        if not data or self._is_closed:
            # The next connection continues after the last event.
            self._disconnect()
            return
        for event in self._events.parse(data):
            self._failures = 0
            self._items.extend(self._feed.take(*event))
            if self._feed.is_over:
                return

    def _disconnect(self) -> None:
        self._answer = None
        if self._abort is not None:
            self._abort()


class _Events:
    """Parses server-sent events (WHATWG HTML §9.2), with line feeds as the only line ends."""

    def __init__(self) -> None:
        self._rest = b""
        self._id: str | None = None
        self._data: list[str] = []

    def parse(self, data: bytes) -> Iterator[tuple[str | None, str]]:
        """Id and data of each event that is complete."""
        *lines, self._rest = (self._rest + data).split(b"\n")
        for line in lines:
            if line.startswith(b"data: "):
                self._data.append(line[6:].decode())
            elif line.startswith(b"id: "):
                self._id = line[4:].decode()
            elif not line and self._data:
                event = (self._id, "\n".join(self._data))
                self._id, self._data = None, []
                yield event


class ContextFeed:
    """The stream of one context: each change once, in order, over any number of connections."""

    def __init__(
        self, transport: Transport, path: str, cursor: int | None, *, include_messages: bool, drafts: bool
    ) -> None:
        self.is_over = False
        self._transport = transport
        self._path = path
        self._cursor = cursor
        self._options = {"include_messages": include_messages, "drafts": drafts}
        # Every connection begins with a ``context`` frame, and with the open drafts from their beginning.
        self._state = ""
        self._offsets: dict[str, int] = {}

    async def position(self) -> tuple[str, Mapping[str, Any]]:
        if self._cursor is None:
            # Changes would be missed if the first connection broke before its first frame.
            self._cursor = (await self._transport.send("GET", self._path))["version"]
        return f"{self._path}/stream", {"cursor": self._cursor, **self._options}

    def take(self, event_id: str | None, data: str) -> list[dict[str, Any]]:
        frame: dict[str, Any] = json.loads(data)
        if event_id is not None:
            self._cursor = int(event_id)
        kind = frame["type"]
        if kind == "context":
            is_new, self._state = data != self._state, data
            return [frame] if is_new else []
        if kind == "draft":
            return self._take_chunks(frame)
        if kind == "draft_ended":
            return [] if self._offsets.pop(frame["draft"], None) is None else [frame]
        if kind == "gap":
            self._cursor = frame["actual"] - 1
            return [frame]
        self._cursor = frame["version"]
        self.is_over = kind in ("tombstoned", "purged")
        return [frame]

    def _take_chunks(self, frame: dict[str, Any]) -> list[dict[str, Any]]:
        offset, chunks = frame["offset"], frame["chunks"]
        known = self._offsets.get(frame["draft"], 0)
        if offset + len(chunks) <= known:
            return []
        self._offsets[frame["draft"]] = offset + len(chunks)
        return [frame if known <= offset else {**frame, "offset": known, "chunks": chunks[known - offset :]}]


class ChangeFeed:
    """The stream of all contexts that match the filters, in whole batches."""

    def __init__(self, cursor: str | None, filters: Mapping[str, Any]) -> None:
        self.is_over = False
        self._cursor = cursor
        self._filters = filters
        self._changes: list[Change] = []
        self._is_reset = False

    async def position(self) -> tuple[str, Mapping[str, Any]]:
        # The next connection repeats a batch that was cut off before its cursor.
        self._begin_batch()
        return "/changes", {"cursor": self._cursor, **self._filters}

    def take(self, event_id: str | None, data: str) -> list[ChangeBatch]:
        frame = json.loads(data)
        kind = frame.pop("type")
        if kind == "reset":
            self._is_reset = True
        elif kind == "changed":
            self._changes.append(frame)
        elif kind == "cursor":
            self._cursor = cursor = frame["cursor"]
            batch = ChangeBatch(changes=self._changes, cursor=cursor, reset=self._is_reset, has_more=frame["has_more"])
            self._begin_batch()
            return [batch]
        return []

    def _begin_batch(self) -> None:
        self._changes = []
        self._is_reset = False

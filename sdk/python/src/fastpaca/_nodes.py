"""Chooses the node for a call: the leader of the context's group, if its address was configured.

All state is a hint, as any node answers any call. Threads therefore share it without a lock.
"""

from __future__ import annotations

import random
import time
import zlib
from collections.abc import Mapping, Sequence
from urllib.parse import unquote_to_bytes

GROUPS = 256
PAUSE = 5.0
"""Seconds without routing to a node that failed. Doubles with each failure in a row."""
PAUSE_MAX = 600.0


def group_of(path: str) -> int | None:
    if not path.startswith("/contexts/"):
        return None
    return zlib.crc32(unquote_to_bytes(path.split("/")[2])) % GROUPS


class Nodes:
    def __init__(self, urls: Sequence[str]) -> None:
        self._urls = urls
        # Any node at first, so that clients spread over the nodes.
        self._default = random.randrange(len(urls))
        self._ids: dict[str, str] = {}
        self._leaders: dict[int | None, str | None] = {}
        self._pauses: dict[str, tuple[float, float]] = {}

    def first(self, group: int | None) -> int:
        """Index of the address to ask first."""
        if leader := self._leaders.get(group):
            # A leader without a known address may be at one that has not answered yet.
            wanted = leader if leader in map(self._ids.get, self._urls) else None
            for index, url in enumerate(self._urls):
                if self._ids.get(url) == wanted and not self._is_paused(url):
                    return index
        return self._default

    def learn(self, url: str, group: int | None, headers: Mapping[str, str]) -> None:
        if group is None:
            return
        if node := headers.get("fastpaca-node"):
            self._ids[url] = node
            self._leaders[group] = headers.get("fastpaca-leader")
            self._pauses.pop(url, None)
        elif url not in self._ids:
            # An older node: look for the leader at the other addresses.
            self._pause(url)

    def forget(self, url: str, group: int | None, *, is_down: bool) -> None:
        self._leaders.pop(group, None)
        self._pause(url)
        if is_down and self._urls[self._default] == url:
            self._default = (self._default + 1) % len(self._urls)

    def _pause(self, url: str) -> None:
        if not self._is_paused(url):
            _, seconds = self._pauses.get(url, (0, 0))
            self._pauses[url] = (time.monotonic(), min(2 * seconds or PAUSE, PAUSE_MAX))

    def _is_paused(self, url: str) -> bool:
        since, seconds = self._pauses.get(url, (0, 0))
        return time.monotonic() < since + seconds

"""Chooses the node for a call: the leader of the context's group, if its address was configured.

The rules are those of sdk/src/client/routes.ts. All state is a hint, as any node answers any call. Threads therefore
share it without a lock.
"""

import random
import time
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import unquote_to_bytes

GROUPS = 256
PROBE = 2.0
PROBE_MAX = 300.0


def group_of(path: str) -> int | None:
    if not path.startswith("/contexts/"):
        return None
    return zlib.crc32(unquote_to_bytes(path.split("/")[2])) % GROUPS


@dataclass
class Address:
    node: str | None = None
    probe_at: float = 0
    """Earliest time at which a call may go here only to learn the name."""
    probe: float = PROBE


class Nodes:
    def __init__(self, length: int) -> None:
        self._addresses = [Address() for _ in range(length)]
        self._leaders: dict[int | None, str | None] = {}
        # Any node at first, so that clients spread over the nodes.
        self._usual = random.randrange(length)

    def first(self, group: int | None, *, may_probe: bool) -> int:
        """Index of the address to ask first. ``may_probe``: the call can be repeated if that address fails."""
        leader, nodes = self._leaders.get(group), [address.node for address in self._addresses]
        if leader and leader in nodes:
            return nodes.index(leader)
        for index, address in enumerate(self._addresses if leader and may_probe else []):
            if address.node is None and address.probe_at <= time.monotonic():
                # A silent address costs a timeout, so single calls probe it, at growing intervals.
                address.probe = min(PROBE_MAX, 2 * address.probe)
                address.probe_at = time.monotonic() + address.probe
                return index
        return self._usual

    def answered(self, index: int, group: int | None, headers: Mapping[str, str]) -> None:
        if group is not None:
            self._leaders[group] = headers.get("fastpaca-leader")
            if node := headers.get("fastpaca-node"):
                self._addresses[index] = Address(node)

    def failed(self, index: int) -> None:
        """Forgets the node for all groups: others go on naming a leader that only they can reach."""
        address = self._addresses[index]
        address.node, address.probe_at = None, time.monotonic() + address.probe
        if self._usual == index:
            self._usual = (index + 1) % len(self._addresses)

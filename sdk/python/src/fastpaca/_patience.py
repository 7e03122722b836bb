"""Failure detector for short calls: tells a dead connection from slow nodes by the other calls.

The rules are those of sdk/src/client/patience.ts. A blocking request cannot be interrupted, so it gets its limit
before it is sent. All state is a hint, which threads share without a lock.
"""

from __future__ import annotations

import time
from typing import Literal

Kind = Literal["read", "write"]
"""Counted apart: a node with a slow disk still reads quickly."""

PATIENCE = 0.75
FIRST_PATIENCE = 2.0
"""The first call also connects."""
SLOW = 300.0
"""A slow answer is remembered for this long."""
SILENCES_MAX = 64
"""Enough to replace every connection of a busy client."""
PROBE = 1.0
"""Beyond that bound, one call is repeated in this time."""
FIXED_SILENCES_MAX = 24
"""Lower for limits that are fixed in advance, as the requests in flight will run into theirs too."""
STALLED_PATIENCE = 11.0
"""The fixed limit beyond that bound. Above a node's own waits in its queue and for a leader."""


class Patience:
    def __init__(self) -> None:
        self.least = FIRST_PATIENCE
        """No attempt is given up sooner."""
        self._slow_until = 0.0
        self._busy = 0.0
        """The patience while slow answers keep arriving."""
        self._busy_until = 0.0
        self._silences: dict[Kind, int] = {"read": 0, "write": 0}
        """Attempts that were given up since the last answer."""
        self._probe_at = 0.0

    def fixed_limit(self, kind: Kind) -> float:
        """For an attempt that will not ask ``try_give_up``."""
        is_stalled = self._silences[kind] >= FIXED_SILENCES_MAX
        return max(self._current(), STALLED_PATIENCE if is_stalled else 0)

    def try_give_up(self, kind: Kind, silent: float) -> bool:
        """Whether to give up an attempt that has been silent for so long. Counts it if so."""
        if silent < self._current():
            return False
        if self._silences[kind] >= SILENCES_MAX and time.monotonic() < self._probe_at:
            return False
        self.gave_up(kind)
        return True

    def gave_up(self, kind: Kind) -> None:
        self._silences[kind] += 1
        self._probe_at = time.monotonic() + PROBE

    def answered(self, kind: Kind, seconds: float, *, was_hasty: bool) -> None:
        """``was_hasty``: the attempt could have been given up."""
        now = time.monotonic()
        self._silences[kind] = 0
        is_maximum = 2 * seconds >= self._busy or now >= self._busy_until
        if 2 * seconds > PATIENCE and is_maximum:
            self._busy = 2 * seconds
            self._busy_until = now + 2 * seconds
        if not was_hasty and seconds > self.least:
            # Repeating did not help this call, so the network or the call itself is slow.
            self.least = 2 * seconds
        if seconds > PATIENCE:
            self._slow_until = now + SLOW
        elif now >= self._slow_until:
            self.least = PATIENCE

    def _current(self) -> float:
        return max(self.least, self._busy if time.monotonic() < self._busy_until else 0)

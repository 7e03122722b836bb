"""Failure detector for short calls: tells a dead connection from slow nodes by the other calls.

The rules are those of sdk/src/client/give-up-silent-calls.ts. A blocking request cannot be interrupted, so it gets its limit
before it is sent. All state is a hint, which threads share without a lock.
"""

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
FORGIVEN_PER_SECOND = 1
FORGIVEN_PER_ANSWER = 0.2
FIXED_SILENCES_MAX = 24
"""Lower for limits that are fixed in advance, as the requests in flight will run into theirs too."""
STALLED_PATIENCE = 11.0
"""The fixed limit beyond that bound. Above a node's own waits in its queue and for a leader."""


class Silences:
    """Leaky bucket of the attempts that were given up, unless their repeat has helped."""

    def __init__(self) -> None:
        self._count = 0.0
        self._counted_at = 0.0

    @property
    def count(self) -> float:
        seconds = max(0, time.monotonic() - self._counted_at)
        return max(0, self._count - FORGIVEN_PER_SECOND * seconds)

    def add(self, change: float) -> None:
        self._count = min(SILENCES_MAX, self.count + change)
        self._counted_at = time.monotonic()


class Patience:
    def __init__(self) -> None:
        self.least = FIRST_PATIENCE
        """No attempt is given up sooner."""
        self._slow_until = 0.0
        self._busy = 0.0
        """The patience while slow answers keep arriving."""
        self._busy_until = 0.0
        self._was_last_slow = False
        self._stalled_until = 0.0
        self._silences: dict[Kind, Silences] = {"read": Silences(), "write": Silences()}

    def fixed_limit(self, kind: Kind) -> float:
        """For an attempt that will not ask ``try_give_up``."""
        now = time.monotonic()
        is_stalled = now < self._stalled_until and self._silences[kind].count + 1 > FIXED_SILENCES_MAX
        # Once answers are quick again, nothing will renew the busy patience: wait only until it ends.
        busy = self._current() if self._was_last_slow else self._busy_until - now
        return max(self.least, busy, STALLED_PATIENCE if is_stalled else 0)

    def try_give_up(self, kind: Kind, silent: float) -> bool:
        """Whether to give up an attempt that has been silent for so long. Counts it if so."""
        if silent < self._current():
            return False
        if self._silences[kind].count + 1 > SILENCES_MAX:
            return False
        self.gave_up(kind)
        return True

    def gave_up(self, kind: Kind) -> None:
        self._silences[kind].add(1)
        self._stalled_until = time.monotonic() + STALLED_PATIENCE

    def answered(self, kind: Kind, seconds: float, *, was_hasty: bool, silences: int = 0) -> None:
        """``was_hasty``: the attempt could have been given up. ``silences``: so many before it were, in a row."""
        now = time.monotonic()
        self._silences[kind].add(-FORGIVEN_PER_ANSWER)
        if seconds <= PATIENCE:
            # A quick answer shows that repeating has helped.
            self._silences[kind].add(-silences)
        is_maximum = 2 * seconds >= self._busy or now >= self._busy_until
        self._was_last_slow = 2 * seconds > PATIENCE
        if self._was_last_slow and is_maximum:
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

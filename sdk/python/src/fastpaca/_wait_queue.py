"""Queue of threads and tasks that wait for a permit.

The rules are those of sdk/src/client/wait-queue.ts.
"""

import threading
import time
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from ._net import Net, Wakeup

Order = Literal["fifo", "adaptive"]
"""``adaptive``: oldest first, but newest first while the queue stands."""

POLL = 0.05
"""Permits also appear as time passes. The oldest waiter polls for all."""
BACKUP_POLL = 1.0
"""For the other waiters, as the loop of the oldest may have stopped."""
STANDING = 1.0
"""The queue stands once its oldest call has waited this long."""
OLDEST_EVERY = 8
"""Without a share for the oldest, workers that call in a loop would starve each other."""


@dataclass(eq=False)
class Waiter[Permit]:
    since: float
    wakeup: Wakeup
    permit: Permit | None = None


class WaitQueue[Permit]:
    def __init__(self, take: Callable[[], Permit | None], give_back: Callable[[Permit], None], order: Order) -> None:
        self.lock = threading.RLock()
        """Also guards the state behind ``take``. Reentrant, as a signal handler may make a call."""
        self.progress_at = 0.0
        """When the holder of a permit last succeeded."""
        self._take = take
        self._give_back = give_back
        self._order = order
        self._waiters: OrderedDict[Waiter[Permit], None] = OrderedDict()
        self._served = 0

    def try_take(self) -> Permit | None:
        """None if the caller must wait."""
        with self.lock:
            self.serve()
            return None if self._waiters else self._take()

    async def wait(self, net: Net, timeout: float, *, is_patient: bool = False) -> Permit | None:
        """None after the timeout. ``is_patient``: progress restarts the timeout."""
        waiter: Waiter[Permit] = Waiter(time.monotonic(), net.wakeup())
        try:
            with self.lock:
                self._waiters[waiter] = None
            while True:
                with self.lock:
                    self.serve()
                    since = max(waiter.since, self.progress_at) if is_patient else waiter.since
                    left = since + timeout - time.monotonic()
                    if waiter.permit is not None or left <= 0:
                        self._remove(waiter)
                        return waiter.permit
                    is_oldest = waiter is self._oldest()
                await waiter.wakeup.wait(min(left, POLL if is_oldest else BACKUP_POLL))
        except BaseException:
            with self.lock:
                self._remove(waiter)
                if waiter.permit is not None:
                    self._give_back(waiter.permit)
            raise

    def serve(self) -> None:
        """Hands the available permits to waiting calls. The caller holds the lock."""
        while (oldest := self._oldest()) and (permit := self._take()) is not None:
            self._served += 1
            is_standing = time.monotonic() - oldest.since >= STANDING
            is_turn_of_oldest = self._order == "fifo" or self._served % OLDEST_EVERY == 0
            waiter = next(reversed(self._waiters)) if is_standing and not is_turn_of_oldest else oldest
            waiter.permit = permit
            waiter.wakeup.set()
            self._remove(waiter)

    def _oldest(self) -> Waiter[Permit] | None:
        return next(iter(self._waiters), None)

    def _remove(self, waiter: Waiter[Permit]) -> None:
        was_polling = waiter is self._oldest()
        self._waiters.pop(waiter, None)
        if was_polling and (successor := self._oldest()):
            successor.wakeup.set()

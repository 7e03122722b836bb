"""Limits on the load that a client causes: places for requests in flight, and a retry budget.

The rules are those of sdk/src/client/in-flight-and-retry-limits.ts and admission.ts. In addition, a
call that was never sent waits for as long as others succeed.
"""

import re
import time
from collections import Counter
from typing import NamedTuple

from ._errors import FastpacaError
from ._net import Net
from ._wait_queue import Order, WaitQueue

PLACES = 64
OPEN_MAX = 256
"""Bounds the sockets of a lane: it includes requests without a lease."""
CROWDED = (OPEN_MAX - PLACES) // 2
"""New calls avoid an address with this many open requests, so two hung nodes leave all places."""
UNLEASED = 0
"""The place of a request that has bypassed the queue."""
QUEUE_TIMEOUT_MIN = 30
"""A short timeout is meant for one attempt, and must not fail a burst."""
LONG_WAIT = 1.0
"""After a shorter wait, clock skew could date a write before an erasure that it followed."""
LEASE = 1.0
"""A request that waits for a model, a leader or a lost machine must not keep the others out."""
LEASE_MIN = 0.25
"""The lease once a later request has succeeded quickly, which shows that the nodes have capacity."""
TOKENS_MAX = 32.0
TOKENS_PER_SECOND = 2
TOKENS_PER_SUCCESS = 0.2
URGENT = re.compile(r"/v1/(contexts/[^/]+/(drafts|usage|compact)|drafts|cluster)([/?]|$)")
"""Drafts, usage and compactions belong to paid model calls. The cluster's routes are an operator's."""


class Places:
    """Semaphore with leases. Places are numbered in the order in which they were taken."""

    def __init__(self, order: Order) -> None:
        self.queue: WaitQueue[int] = WaitQueue(self._take, lambda place: self.release(place, False), order)
        self._taken_at: dict[int, float] = {}
        self._open = 0
        self._open_at: Counter[int] = Counter()
        """Open requests by the index of their address."""
        self._count = 0
        self._newest_success = 0
        self._overtaken_lease = LEASE
        """Twice the time of the last success, so that slow nodes get no more requests than there are places."""

    def try_bypass(self) -> int | None:
        with self.queue.lock:
            if self._open >= OPEN_MAX:
                return None
            self._open += 1
            return UNLEASED

    def uncrowded(self, preferred: int, addresses: int) -> int:
        """The preferred address, or the next one that is not crowded."""
        in_turn = ((preferred + step) % addresses for step in range(addresses))
        return next((address for address in in_turn if self._open_at[address] < CROWDED), preferred)

    def count_at(self, address: int, change: int) -> None:
        with self.queue.lock:
            self._open_at[address] += change

    def release(self, place: int, has_succeeded: bool) -> None:
        with self.queue.lock:
            if has_succeeded:
                now = time.monotonic()
                took = now - self._taken_at.get(place, now - LEASE)
                self._newest_success = max(self._newest_success, place)
                self._overtaken_lease = min(LEASE, max(LEASE_MIN, 2 * took))
                self.queue.progress_at = now
            self._open -= 1
            self._taken_at.pop(place, None)
            self.queue.serve()

    def _take(self) -> int | None:
        if self._open >= OPEN_MAX:
            return None
        now = time.monotonic()
        if len(self._taken_at) >= PLACES:
            oldest = next(iter(self._taken_at))
            lease = self._overtaken_lease if oldest < self._newest_success else LEASE
            if now - self._taken_at[oldest] < lease:
                return None
            del self._taken_at[oldest]
        self._open += 1
        self._count += 1
        self._taken_at[self._count] = now
        return self._count


class RetryBudget:
    """Token bucket for retries after ``overloaded``."""

    def __init__(self, order: Order) -> None:
        self.queue: WaitQueue[bool] = WaitQueue(self._take, lambda _: self._add(1), order)
        self._tokens = TOKENS_MAX
        self._refilled_at = 0.0

    def succeeded(self, had_token: bool) -> None:
        """A retry that succeeds returns its token, so a backlog drains as soon as the nodes recover."""
        with self.queue.lock:
            self._add(TOKENS_PER_SUCCESS + (1 if had_token else 0))
            self.queue.serve()

    def _take(self) -> bool | None:
        now = time.monotonic()
        self._add(TOKENS_PER_SECOND * max(0, now - self._refilled_at))
        self._refilled_at = now
        if self._tokens < 1:
            return None
        self._tokens -= 1
        return True

    def _add(self, tokens: float) -> None:
        self._tokens = min(TOKENS_MAX, self._tokens + tokens)


class Lane(NamedTuple):
    """The limits of one class of calls."""

    places: Places | None = None
    budget: RetryBudget | None = None


UNLIMITED = Lane()


class Limits:
    def __init__(self) -> None:
        self._ordinary = Lane(Places("adaptive"), RetryBudget("adaptive"))
        self._urgent = Lane(Places("fifo"), RetryBudget("fifo"))

    def lane_of(self, target: str) -> Lane:
        return self._urgent if URGENT.match(target) else self._ordinary


class Admission:
    """Takes the attempts of one call through the limits. The waits of its retries share one timeout."""

    def __init__(self, net: Net, lane: Lane, timeout: float, *, is_patient: bool) -> None:
        """Without ``is_patient``, no wait outlasts ``timeout``."""
        self.has_waited_long = False
        self._is_patient = is_patient
        self._net = net
        self._lane = lane
        self._timeout = max(timeout, QUEUE_TIMEOUT_MIN) if is_patient else timeout
        self._waited = 0.0
        self._place: int | None = None
        self._address: int | None = None
        self._has_token = False

    async def enter(self, failure: FastpacaError | None, *, was_silent: bool = False) -> FastpacaError | None:
        """``failure``: that of the previous attempt. Returns the call's error if its time is up."""
        places, budget = self._lane
        if budget and failure and failure.code == "overloaded":
            self._has_token = bool(budget.queue.try_take() or await self._wait(budget.queue))
            if not self._has_token:
                return failure
        if places is None:
            return None
        # A call that leaves a dead connection has had its turn.
        self._place = places.try_bypass() if was_silent else None
        if self._place is None:
            self._place = places.queue.try_take() or await self._wait(places.queue, is_first=failure is None)
        if self._place is not None:
            return None
        return failure or FastpacaError(
            f"The call waited {self._timeout} s behind other calls of this client. "
            "Make fewer calls at once, raise timeout, or add nodes.",
            code="overloaded",
            status=429,
        )

    def uncrowded(self, preferred: int, addresses: int) -> int:
        """The address for a first attempt. Any node passes a call on to its leader."""
        return self._lane.places.uncrowded(preferred, addresses) if self._lane.places else preferred

    def send_to(self, address: int) -> None:
        """Counts the attempt as open at this address, until ``leave``."""
        # Calls that leave a lost machine together must not make the next node look hung.
        if self._lane.places and self._place != UNLEASED:
            self._address = address
            self._lane.places.count_at(address, 1)

    def leave(self, has_succeeded: bool) -> None:
        """Every answer that is not transient is a success, also a 404 or 409."""
        places, budget = self._lane
        if places and self._address is not None:
            places.count_at(self._address, -1)
        if places and self._place is not None:
            places.release(self._place, has_succeeded)
        if budget and has_succeeded:
            budget.succeeded(self._has_token)
        self._place = None
        self._address = None
        self._has_token = False

    async def _wait[Permit](self, queue: WaitQueue[Permit], *, is_first: bool = False) -> Permit | None:
        since = time.monotonic()
        is_patient = is_first and self._is_patient
        permit = await queue.wait(self._net, self._timeout - self._waited, is_patient=is_patient)
        waited = time.monotonic() - since
        self.has_waited_long = waited >= LONG_WAIT
        if not is_patient:
            self._waited += waited
        return permit

"""Limits on the load that a client causes: places for requests in flight, and a retry budget.

The rules are those of sdk/src/client/limits.ts and admission.ts.
"""

from __future__ import annotations

import re
import time
from typing import NamedTuple

from ._errors import FastpacaError
from ._net import Net
from ._wait_queue import Order, Permit, WaitQueue

PLACES = 64
LEASE = 1.0
"""A request that waits for a model, a leader or a lost machine must not keep the others out."""
OVERTAKEN_LEASE = 0.25
"""Applies once a later request has succeeded, which shows that the nodes have room."""
TOKENS_MAX = 32.0
TOKENS_PER_SECOND = 2
TOKENS_PER_SUCCESS = 0.2
URGENT = re.compile(r"/v1/(contexts/[^/]+/(drafts|usage)|drafts|cluster)([/?]|$)")
"""Drafts and usage belong to model calls that are paid for. The cluster's routes are an operator's."""


class Places:
    """Semaphore with leases. Places are numbered in the order in which they were taken."""

    def __init__(self, order: Order) -> None:
        self.queue: WaitQueue[int] = WaitQueue(self._take, order)
        self._taken_at: dict[int, float] = {}
        self._count = 0
        self._newest_success = 0

    def release(self, place: int, has_succeeded: bool) -> None:
        with self.queue.lock:
            if has_succeeded:
                self._newest_success = max(self._newest_success, place)
            self._taken_at.pop(place, None)
            self.queue.serve()

    def _take(self) -> int | None:
        now = time.monotonic()
        if len(self._taken_at) >= PLACES:
            oldest = next(iter(self._taken_at))
            lease = OVERTAKEN_LEASE if oldest < self._newest_success else LEASE
            if now - self._taken_at[oldest] < lease:
                return None
            del self._taken_at[oldest]
        self._count += 1
        self._taken_at[self._count] = now
        return self._count


class RetryBudget:
    """Token bucket for retries after ``overloaded``."""

    def __init__(self) -> None:
        self.queue: WaitQueue[bool] = WaitQueue(self._take, "adaptive")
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
        self._ordinary = Lane(Places("adaptive"), RetryBudget())
        self._urgent = Lane(Places("fifo"))

    def lane_of(self, target: str) -> Lane:
        return self._urgent if URGENT.match(target) else self._ordinary


class Admission:
    """Takes the attempts of one call through the limits. All its waits share one timeout."""

    def __init__(self, net: Net, lane: Lane, timeout: float) -> None:
        self.has_waited = False
        self._net = net
        self._lane = lane
        self._timeout = timeout
        self._waited = 0.0
        self._place: int | None = None
        self._has_token = False

    async def enter(self, failure: FastpacaError | None) -> FastpacaError | None:
        """``failure``: that of the previous attempt. Returns the call's error if its time is up."""
        places, budget = self._lane
        if budget and failure and failure.code == "overloaded":
            self._has_token = bool(budget.queue.try_take() or await self._wait(budget.queue))
            if not self._has_token:
                return failure
        if places is None:
            return None
        self._place = places.queue.try_take() or await self._wait(places.queue)
        if self._place is not None:
            return None
        return failure or FastpacaError(
            f"The call waited {self._timeout} s behind other calls of this client. "
            "Make fewer calls at once, raise timeout, or add nodes.",
            code="overloaded",
            status=429,
        )

    def leave(self, has_succeeded: bool) -> None:
        places, budget = self._lane
        if places and self._place is not None:
            places.release(self._place, has_succeeded)
        if budget and has_succeeded:
            budget.succeeded(self._has_token)
        self._place = None
        self._has_token = False

    async def _wait(self, queue: WaitQueue[Permit]) -> Permit | None:
        since = time.monotonic()
        permit = await queue.wait(self._net, self._timeout - self._waited)
        self.has_waited = True
        self._waited += time.monotonic() - since
        return permit

"""Reports the model calls of a run of the OpenAI Agents SDK. They are bills only, as a prompt has the run's own
items beside the window.

The runner tells a session nothing of a run that fails, so the run's list of calls is watched. A reported call is
marked, and the mark travels in a ``RunState`` to the process that resumes it.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Iterable, Iterator, Mapping
from contextvars import ContextVar
from typing import Any

from .._context import AsyncContext
from .usage import report_usage

MARK = "fastpaca_reported"
"""Field of a call's ``output_tokens_details``."""
_current: ContextVar[RunBill | None] = ContextVar("run_bill", default=None)
"""Sub-agents share the list of calls, and may have sessions of their own."""


class RunBill:
    def __init__(self, context: AsyncContext, calls: _Calls) -> None:
        self.context, self.calls = context, calls
        self.loop = asyncio.get_running_loop()
        self._version: int | None = None
        # The event loop keeps only weak references to its tasks.
        self._sending: set[asyncio.Task[None]] = set()

    async def settle(self, version: int) -> None:
        """Follows a write. A resumed run may have made calls before it first used the session."""
        self._version = version
        for step in range(len(self.calls)):
            self.report(step, None)
        if self._sending:
            await asyncio.wait(self._sending)

    def report(self, step: int, model: str | None) -> None:
        call = self.calls[step]
        if getattr(call.output_tokens_details, MARK, False):
            return
        call.output_tokens_details = call.output_tokens_details.model_copy(update={MARK: True})
        task = asyncio.create_task(
            report_usage(
                self.context,
                version=self._version,
                step=step,
                model=model,
                input_tokens=call.input_tokens,
                output_tokens=call.output_tokens,
                cached_tokens=call.input_tokens_details.cached_tokens,
                cache_write_tokens=getattr(call.input_tokens_details, "cache_write_tokens", None),
                calibrate=False,
                # A failed run ends ``asyncio.run``, which cancels all tasks and waits for them.
                outlives_cancel=True,
            )
        )
        self._sending.add(task)
        task.add_done_callback(self._sending.discard)


class _Calls(list[Any]):
    """The ``request_usage_entries`` of a run. Copies are plain lists."""

    owner: RunBill | None = None

    def append(self, call: Any) -> None:
        self.extend([call])

    def extend(self, calls: Iterable[Any]) -> None:
        first = len(self)
        super().extend(calls)
        bill = _current.get()
        bill = bill if bill is not None and bill.calls is self else self.owner
        # A blocking tool may add calls in its thread. The next write reports them.
        if bill is not None and bill.loop is _running_loop():
            model = _model()
            for step in range(first, len(self)):
                bill.report(step, model)

    def __reduce_ex__(self, protocol: Any) -> Any:
        return list, (list(self),)


def bill_of(context: AsyncContext, wrapper: Any) -> RunBill | None:
    """The bill of the run that calls a session. ``wrapper``: its ``RunContextWrapper``."""
    if wrapper is None:
        # OpenAIResponsesCompactionSession does not pass it on.
        wrapper = next((names["wrapper"] for names in _callers() if hasattr(names.get("wrapper"), "usage")), None)
    if wrapper is None:
        return None
    calls = wrapper.usage.request_usage_entries
    if not isinstance(calls, _Calls):
        calls = wrapper.usage.request_usage_entries = _Calls(calls)
    known = (each for each in (_current.get(), calls.owner) if each and each.calls is calls)
    same = (each for each in known if each.context is context and each.loop is _running_loop())
    bill = next(same, None) or RunBill(context, calls)
    calls.owner = calls.owner or bill
    _current.set(bill)
    return bill


def _model() -> str | None:
    """The SDK passes the model to nothing that a session can reach. The function that counts a call has it."""
    found = (getattr(names.get(name), "model", None) for names in _callers() for name in ("model", "self"))
    return next((name for name in found if isinstance(name, str)), None)


def _callers() -> Iterator[Mapping[str, Any]]:
    """Local variables of the SDK's functions that called this package, up to the application's."""
    frame = inspect.currentframe()
    while frame is not None:
        package = frame.f_globals.get("__name__", "").partition(".")[0]
        if package == "agents":
            yield frame.f_locals
        elif package not in ("fastpaca", "contextlib"):
            return
        frame = frame.f_back


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None

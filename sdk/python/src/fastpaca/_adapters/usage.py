"""Reports the model calls of all adapters. A report never fails a run."""

from __future__ import annotations

import asyncio
import atexit
import logging
import threading
from typing import Any

from .._context import AsyncContext
from .._errors import FastpacaError
from .._net import run
from .._transport import TRANSIENT

WAIT_MAX = 1.0
"""Seconds that a run waits for a node. It waits at all because a script may end after its last call."""
REPEATS_MAX = 100
"""Reports that are repeated in the background; further failed ones are dropped."""
MODEL_CHARS_MAX = 256

# Each with its context. The event loop keeps only weak references to its tasks.
_repeats: dict[asyncio.Task[None] | threading.Thread, AsyncContext] = {}


async def report_usage(
    context: AsyncContext,
    *,
    version: int | None,
    input_tokens: int | None,
    output_tokens: int | None = None,
    cached_tokens: int | None = None,
    cache_write_tokens: int | None = None,
    model: str | None = None,
    at: str | None = None,
    step: int = 0,
    calibrate: bool = True,
    outlives_cancel: bool = False,
) -> None:
    """Takes the fields of ``usage``: ``input_tokens`` include cache reads and writes. Without them nothing is sent.

    ``context`` may be the inner one of a blocking client. Equal reports count once: give each call
    its own ``version`` or ``step``. ``version=None``: a bill for the newest version.
    ``outlives_cancel``: a cancellation waits for one more attempt.
    """
    if not input_tokens or input_tokens < 0:
        return
    cached_tokens = cached_tokens and min(max(0, cached_tokens), input_tokens)
    written = min(max(0, cache_write_tokens or 0), input_tokens - (cached_tokens or 0))
    report: dict[str, Any] = {
        "version": version,
        "input_tokens": input_tokens,
        "output_tokens": output_tokens and max(0, output_tokens),
        "cached_tokens": cached_tokens,
        "cache_write_tokens": written or None,
        "model": model[:MODEL_CHARS_MAX] if model else None,
        "at": at,
        "step": step or None,
        "calibrate": None if calibrate and version is not None else False,
    }
    try:
        await _send(AsyncContext(context._transport.without_retries(WAIT_MAX), context.id, {}), report)
    except asyncio.CancelledError:
        if outlives_cancel:
            await report_usage(context, **{**report, "step": step, "calibrate": calibrate})
        else:
            _log_loss(context, "its report was cancelled")
        raise
    except Exception as error:
        is_transient = isinstance(error, FastpacaError) and (error.code == "unreachable" or error.status in TRANSIENT)
        if is_transient and len(_repeats) < REPEATS_MAX:
            _repeat_in_background(context, report)
        else:
            _log_loss(context, error)


async def _send(context: AsyncContext, report: dict[str, Any]) -> None:
    if report["version"] is None:
        report["version"] = (await context.info())["version"]
    await context.usage(**report)


def _repeat_in_background(context: AsyncContext, report: dict[str, Any]) -> None:
    async def repeat() -> None:
        try:
            await _send(context, report)
        except Exception as error:
            _log_loss(context, error)

    def repeat_blocking() -> None:
        run(repeat())
        _repeats.pop(thread, None)

    def finish(task: asyncio.Task[None]) -> None:
        if _repeats.pop(task, None) and task.cancelled():
            _log_loss(context, "its report was cancelled")

    if context._transport.net.is_async:
        task = asyncio.create_task(repeat())
        _repeats[task] = context
        task.add_done_callback(finish)
    else:
        thread = threading.Thread(target=repeat_blocking, daemon=True)
        _repeats[thread] = context
        thread.start()


@atexit.register
def _log_unfinished() -> None:
    """Threads, and tasks of a loop that was never closed, end without a cancellation."""
    for context in _repeats.copy().values():
        _log_loss(context, "the program ended before a node took its report")


def _log_loss(context: AsyncContext, cause: Exception | str) -> None:
    logging.getLogger("fastpaca").warning("A model call of %r is missing from its costs: %s", context.id, cause)

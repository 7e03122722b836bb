"""Reports the model calls of all adapters. A report never fails a run."""

from __future__ import annotations

import asyncio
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
BASIC_FIELDS = ("version", "input_tokens", "output_tokens", "cached_tokens")

# The event loop keeps only weak references to its tasks.
_repeats: set[asyncio.Task[None] | threading.Thread] = set()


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
) -> None:
    """Takes the fields of ``usage``: ``input_tokens`` include cache reads and writes. Without them nothing is sent.

    ``context`` may be the inner one of a blocking client. Equal reports count once: give each call
    its own ``version`` or ``step``. ``version=None``: a bill for the newest version.
    """
    if not input_tokens:
        return
    report = {
        "version": version,
        "input_tokens": input_tokens,
        "output_tokens": output_tokens,
        "cached_tokens": cached_tokens,
        "cache_write_tokens": cache_write_tokens or None,
        "model": model or None,
        "at": at,
        "step": step or None,
        "calibrate": None if calibrate and version is not None else False,
    }
    try:
        await _send(AsyncContext(context._transport.without_retries(WAIT_MAX), context.id, {}), report)
    except Exception as error:
        is_transient = isinstance(error, FastpacaError) and (error.code == "unreachable" or error.status in TRANSIENT)
        if is_transient and len(_repeats) < REPEATS_MAX:
            _repeat_in_background(context, report)
        else:
            _log_loss(context, error)


async def _send(context: AsyncContext, report: dict[str, Any]) -> None:
    if report["version"] is None:
        report["version"] = (await context.info())["version"]
    try:
        await context.usage(**report)
    except FastpacaError as error:
        if error.code != "invalid_request" or report["step"] or report["calibrate"] is False:
            raise
        # Older nodes refuse the other fields. They calibrate with every report, so they get no mere bill.
        await context.usage(**{name: report[name] for name in BASIC_FIELDS})


def _repeat_in_background(context: AsyncContext, report: dict[str, Any]) -> None:
    async def repeat() -> None:
        try:
            await _send(context, report)
        except Exception as error:
            _log_loss(context, error)

    def repeat_blocking() -> None:
        run(repeat())
        _repeats.discard(thread)

    if context._transport.net.is_async:
        task = asyncio.create_task(repeat())
        _repeats.add(task)
        task.add_done_callback(_repeats.discard)
    else:
        thread = threading.Thread(target=repeat_blocking, daemon=True)
        _repeats.add(thread)
        thread.start()


def _log_loss(context: AsyncContext, error: Exception) -> None:
    logging.getLogger("fastpaca").warning("A model call of %r is missing from its costs: %s", context.id, error)

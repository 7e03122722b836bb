"""Reports the model calls of all adapters. A report never fails a run."""

import asyncio
import atexit
import logging
import time
from collections.abc import Iterable, Mapping
from threading import Thread
from typing import Any

from .._append import given
from .._context import AsyncContext
from .._errors import FastpacaError
from .._net import run
from .._transport import TRANSIENT

WAIT_MAX = 1.0
"""Seconds that a run waits for a node. It waits at all because a script may end after its last call."""
REPEATS_MAX = 100
"""Reports that are repeated in the background; further failed ones are dropped."""
CANCELLED = "its report was cancelled"
UNFINISHED = {"unfinished": True}
"""Marks the usage of a stream that has not ended. The store keeps its counts, and gives them no price."""

# Each with its context. The event loop keeps only weak references to its tasks.
_repeats: dict[object, AsyncContext] = {}


def called_tools(names: Iterable[object]) -> dict[str, list[str]]:
    """The member of a usage that names an answer's tools, which most omit. The store knows which have a fee."""
    distinct = sorted({str(name) for name in names})
    return {"called_tools": distinct} if distinct else {}


def price_modes(fields: Mapping[str, Any]) -> dict[str, str]:
    """The members of a usage that change Claude's price. Frameworks keep them elsewhere."""
    return {name: fields[name] for name in ("speed", "inference_geo") if isinstance(fields.get(name), str)}


async def report_usage(context: AsyncContext, *, outlives_cancel: bool = False, **report: Any) -> None:
    """Takes the fields of ``POST …/usage``. ``context`` may be the inner one of a blocking client.
    ``outlives_cancel``: a cancellation waits for one more attempt."""
    path, body = f"{context._path}/usage", given(**report)
    sent_at = time.monotonic()
    try:
        await context._transport.without_retries(WAIT_MAX).send("POST", path, body=body)
    except asyncio.CancelledError:
        if outlives_cancel:
            await report_usage(context, **report)
        else:
            _log_loss(context, CANCELLED)
        raise
    except Exception as error:
        is_transient = isinstance(error, FastpacaError) and (error.code == "unreachable" or error.status in TRANSIENT)
        if is_transient and len(_repeats) < REPEATS_MAX:
            _repeat_in_background(context, path, body, sent_at)
        else:
            _log_loss(context, error)


def _repeat_in_background(context: AsyncContext, path: str, body: dict[str, Any], sent_at: float) -> None:
    async def repeat() -> None:
        try:
            await context._transport.retrying(sent_at).send("POST", path, body=body)
        except Exception as error:
            _log_loss(context, error)
        _repeats.pop(worker, None)

    is_async = context._transport.net.is_async
    worker = asyncio.create_task(repeat()) if is_async else Thread(target=run, args=[repeat()], daemon=True)
    _repeats[worker] = context
    if isinstance(worker, Thread):
        worker.start()
    else:
        worker.add_done_callback(lambda _: _log_loss(context, CANCELLED) if _repeats.pop(worker, None) else None)


@atexit.register
def _log_unfinished() -> None:
    """Threads, and tasks of a loop that was never closed, end without a cancellation."""
    for context in _repeats.copy().values():
        _log_loss(context, "the program ended before a node took its report")


def _log_loss(context: AsyncContext, cause: Exception | str) -> None:
    logging.getLogger("fastpaca").warning("A model call of %r is missing from its costs: %s", context.id, cause)

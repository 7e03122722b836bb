"""Support for oracle tests: a seeded conversation is played with a framework's own store and with ours.

``ORACLE_RUNS`` is the number of conversations, ``ORACLE_SEED`` the seed of the first.
"""

import asyncio
import json
import os
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from fastpaca import AsyncClient


class Call(NamedTuple):
    """A line of a provider's ledger. ``input_tokens`` include cache reads and writes."""

    model: str | None
    input_tokens: int
    output_tokens: int
    cached_tokens: int = 0
    cache_write_tokens: int = 0


def seeds(sample: int) -> range:
    """``sample``: the number of conversations in CI."""
    first = int(os.environ.get("ORACLE_SEED", "1"))
    return range(first, first + int(os.environ.get("ORACLE_RUNS", sample)))


def assert_same_requests(seed: int, theirs: Sequence[Any], ours: Sequence[Any]) -> None:
    """Compares the JSON bodies that reached the provider."""
    assert theirs, f"seed {seed}: no request reached the provider"
    assert_same(seed, "requests", list(theirs), list(ours))


def assert_same(seed: int, name: str, theirs: Any, ours: Any) -> None:
    if difference := first_difference(name, theirs, ours):
        raise AssertionError(f"seed {seed}: {difference}\nRepeat it with ORACLE_SEED={seed} ORACLE_RUNS=1.")


def first_difference(path: str, theirs: Any, ours: Any) -> str | None:
    if theirs == ours:
        return None
    if isinstance(theirs, list) and isinstance(ours, list):
        left, right = dict(enumerate(theirs)), dict(enumerate(ours))
    elif isinstance(theirs, dict) and isinstance(ours, dict):
        left, right = theirs, ours
    else:
        return f"{path} differs\n  theirs: {_shown(theirs)}\n  ours:   {_shown(ours)}"
    key = next(key for key in left | right if left.get(key, ...) != right.get(key, ...))
    step = f"[{key}]" if isinstance(key, int) else f".{key}"
    return first_difference(path + step, left.get(key, ...), right.get(key, ...))


async def assert_billed(seed: int, ledger: Iterable[Call], client: AsyncClient, *context_ids: str) -> None:
    """The contexts have exactly the calls of the ledger, in any order. Waits for reports that are repeated."""
    billed = Counter(ledger)
    deadline = time.monotonic() + 30
    while (stored := Counter(await stored_calls(client, *context_ids))) != billed:
        if stored - billed or time.monotonic() > deadline:
            missing, extra = list((billed - stored).elements()), list((stored - billed).elements())
            raise AssertionError(f"seed {seed}: the store lacks the calls {missing}, and has in excess {extra}")
        await asyncio.sleep(0.1)


async def stored_calls(client: AsyncClient, *context_ids: str) -> list[Call]:
    calls: list[Any] = []
    for context_id in context_ids:
        page = await client.context(context_id).costs()
        calls += page["calls"]
        while cursor := page["next_cursor"]:
            page = await client.context(context_id).costs(cursor=cursor)
            calls += page["calls"]
    return [Call(call.get("model"), *(call.get(name) or 0 for name in Call._fields[1:])) for call in calls]


def _shown(value: Any) -> str:
    return "(absent)" if value is ... else json.dumps(value, default=repr)[:1500]

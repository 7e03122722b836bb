"""The compaction loop: claim, read the window, summarise its older part, replace it."""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from ._errors import FastpacaError
from ._types import Claim, ContextInfo, Window

Messages = list[dict[str, Any]]
Summarise = Callable[[Messages], Awaitable[str]]
FILE = re.compile(r"data:[^,]*;base64,|[\w+/=-]+\Z", re.ASCII)
"""A data URL, or base64 in either alphabet."""
FILE_CHARS_MIN = 1024
"""Shorter strings may be ids or hashes, and cost little."""


class Compactable(Protocol):
    """The calls of a context that a compaction makes."""

    async def info(self) -> ContextInfo: ...
    async def window(self, *, full: bool, turns: bool = ..., shorten: bool | None = ...) -> Window: ...
    async def claim(self, *, ttl_seconds: int, claim: str = ...) -> Claim: ...
    async def compact(self, replacement: Messages, *, keep_from_seq: int, claim: str) -> object: ...


async def compact_with(
    context: Compactable, summarise: Summarise, *, shorten: bool | None, keep_ratio: float, ttl_seconds: int
) -> bool:
    if not 0 <= keep_ratio < 1:
        raise ValueError(f"keep_ratio is {keep_ratio}. Pass a share of the budget from 0 to below 1.")
    if not 1 <= ttl_seconds <= 3600:
        raise ValueError(f"ttl_seconds is {ttl_seconds}. Pass 1 to 3600.")
    # A claim is a write, and most calls have nothing to do.
    if not (await context.info())["needs_compaction"]:
        return False
    try:
        claim = (await context.claim(ttl_seconds=ttl_seconds))["claim"]
    except FastpacaError as error:
        if error.code != "claim_held":
            raise
        return False
    is_compacted = False
    try:
        is_compacted = await _compact(context, summarise, claim=claim, shorten=shorten, keep_ratio=keep_ratio)
        return is_compacted
    finally:
        if not is_compacted:
            # A claim that cannot be returned expires.
            with contextlib.suppress(FastpacaError):
                await context.claim(ttl_seconds=0, claim=claim)


async def _compact(
    context: Compactable, summarise: Summarise, *, claim: str, shorten: bool | None, keep_ratio: float
) -> bool:
    window = await context.window(full=True, turns=True, shorten=shorten)
    messages = window["messages"]
    start = next((i for i, each in enumerate(messages) if each["role"] not in ("system", "developer")), len(messages))
    end = start + _first_kept(messages[start:], set(window["turns"]), window["token_budget"] * keep_ratio)
    # Summarising only the last summary again would gain nothing.
    if not window["needs_compaction"] or not any("seq" in each for each in messages[start:end]):
        return False
    summary = await summarise(_with_files(messages[start:end], shorten))
    if not isinstance(summary, str) or not summary.strip():
        raise ValueError(f"summarise returned {summary!r}. Return the text of the summary.")
    # The system prompt stays unchanged, so that the prompt cache still covers it.
    replacement = [{name: each[name] for name in ("role", "parts", "metadata")} for each in messages[:start]]
    parts = [{"type": "text", "text": f"Summary of the conversation so far: {summary}"}]
    replacement.append({"role": "user", "parts": parts})
    seq = messages[end]["seq"] if end < len(messages) else window["segments"][-1]["to_seq"] + 1
    try:
        await context.compact(replacement, keep_from_seq=seq, claim=claim)
    except FastpacaError as error:
        # An edit, another worker, or an attempt without an answer has ended the claim.
        if error.code not in ("conflict", "claim_held"):
            raise
        if error.outcome != "unknown":
            return False
        return any(each["parts"] == parts for each in (await context.window(full=True))["messages"])
    return True


def _first_kept(messages: Messages, turns: set[int], tokens: float) -> int:
    """Keeps whole turns from the end, up to ``tokens``, and always the last one."""
    first = len(messages)
    for index, message in reversed(list(enumerate(messages))):
        tokens -= message["token_count"]
        if "seq" not in message or (tokens < 0 and first < len(messages)):
            break
        if message["seq"] in turns:
            first = index
    return first


def _with_files(messages: Messages, shorten: bool | None) -> Messages:
    """Programs that do not choose may read the files, or may send them as text without knowing."""
    if shorten is False:
        return messages
    noted: Messages = _with_notes(messages)
    if shorten:
        return noted
    if noted != messages:
        logging.getLogger("fastpaca").warning(
            "compact_with passes files as base64, which can overflow a text prompt. "
            "Pass shorten=True for notes in their place, or shorten=False to keep them."
        )
    return messages


def _with_notes(value: Any) -> Any:
    if isinstance(value, list):
        return [_with_notes(each) for each in value]
    if isinstance(value, dict):
        # The model reads base64 in a text part as text.
        return {key: each if key == "text" else _with_notes(each) for key, each in value.items()}
    is_file = isinstance(value, str) and len(value) >= FILE_CHARS_MIN and FILE.match(value)
    return "[file not shown]" if is_file else value

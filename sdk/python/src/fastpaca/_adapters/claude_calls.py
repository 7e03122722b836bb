"""Finds the model calls in transcripts, each once. The JavaScript client has the same rules.

A call has one entry for each content block, possibly in several batches. Each repeats the usage,
which is final once ``stop_reason`` is set. A fork copies entries, with their usage.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Entry = Mapping[str, Any]

TRANSCRIPTS_MAX = 10_000
"""Transcripts whose newest call is remembered. The least recently written is evicted."""
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


@dataclass
class _Call:
    id: str
    is_final: bool
    report: dict[str, Any]
    is_reported: bool = False


class CallFinder:
    def __init__(self) -> None:
        self._newest: dict[str, _Call] = {}
        # The last seq before each batch whose append has not succeeded yet.
        self._starts: dict[str, int] = {}

    def begin(self, context: str, last_seq: int, version: int) -> Callable[[Mapping[str, Any]], int | None]:
        """Takes the context's state before an append. The result gives each place its version for ``due``.

        A failed append may have been applied, so its entries are still new when it is repeated.
        """
        start = self._starts.setdefault(context, last_seq)
        if len(self._starts) > TRANSCRIPTS_MAX:
            del self._starts[next(iter(self._starts))]

        def version_of(place: Mapping[str, Any]) -> int | None:
            seq: int = place["seq"]
            if seq > last_seq:
                return int(place["version"])
            # An unchanged entry has the newest version as its place. Each message added one.
            return version - (last_seq - seq) if seq > start else None

        return version_of

    def due(self, context: str, session_id: str, batch: Sequence[tuple[Entry, int | None]]) -> list[dict[str, Any]]:
        """The reports to send after a batch was stored in this context.

        Each entry comes with the version of the write that added it, or None if an earlier write did.
        """
        self._starts.pop(context, None)
        found = [(entry, version, _call_of(entry, session_id, version)) for entry, version in batch]
        known = {call.id for _, version, call in found if call and call.is_final and version is None}
        due: list[dict[str, Any]] = []
        newest = self._newest.pop(context, None)

        def close() -> None:
            if newest and not newest.is_reported:
                newest.is_reported = True
                due.append(newest.report)

        for entry, version, call in found:
            if version is None:
                continue
            if call is None:
                if _ends_turn(entry):
                    close()
                continue
            if newest and newest.id == call.id:
                call.is_reported = newest.is_reported
                call.report["version"] = newest.report["version"]
            else:
                close()
            call.is_reported |= call.id in known
            newest = call
        if newest:
            if newest.is_final:
                close()
            self._newest[context] = newest
        if len(self._newest) > TRANSCRIPTS_MAX:
            self.forget(next(iter(self._newest)))
        return due

    def forget(self, context: str) -> None:
        self._newest.pop(context, None)
        self._starts.pop(context, None)


def _call_of(entry: Entry, session_id: str, version: int | None) -> _Call | None:
    is_copy = "forkedFrom" in entry or entry.get("requestSessionId") not in (None, session_id)
    if entry.get("type") != "assistant" or is_copy:
        return None
    message = _fields(entry.get("message"))

    def count(name: str) -> int:
        tokens = _fields(message.get("usage")).get(name)
        return max(0, tokens) if type(tokens) is int else 0

    cached, written = count("cache_read_input_tokens"), count("cache_creation_input_tokens")
    total = count("input_tokens") + cached + written
    # The program's own notes, such as errors, have the form of answers.
    if total == 0:
        return None
    model, time = message.get("model"), str(entry.get("timestamp"))
    report = {
        # A call belongs to the version before its first block.
        "version": version and version - 1,
        "model": model if isinstance(model, str) else None,
        "at": time if TIME.fullmatch(time) else None,
        "input_tokens": total,
        "cached_tokens": cached,
        "cache_write_tokens": written,
        "output_tokens": count("output_tokens"),
    }
    call_id = str(message.get("id") or entry.get("uuid") or version)
    return _Call(call_id, message.get("stop_reason", "") is not None, report)


def _ends_turn(entry: Entry) -> bool:
    """An interrupted call never gets a ``stop_reason``. Results of tools can stand between its blocks."""
    if entry.get("type") != "user":
        return entry.get("type") == "cost-state"
    content = _fields(entry.get("message")).get("content")
    blocks = content if isinstance(content, list) else []
    return not entry.get("isMeta") and not any(_fields(block).get("type") == "tool_result" for block in blocks)


def _fields(value: object) -> Entry:
    return value if isinstance(value, dict) else {}

"""Saves the rest of a turn when one of its parts is too large to store."""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeVar

from ._errors import FastpacaError

T = TypeVar("T")
Place = tuple[int, int]
"""Index of a message and of its part; -1 for its metadata."""

PART_CHARS_MIN = 1024 * 1024
"""A part of at most this many characters is not why a request is too large."""
REQUEST_CHARS_MAX = 64 * 1024 * 1024
"""A node closes the connection of a larger request, and its refusal may get lost."""
NOTES_MAX = 32
"""Values that one write replaces."""
PART_PATH = re.compile(r"messages\[(\d+)\]\.(?:parts\[(\d+)\]|metadata)")
FILE_BLOCK = re.compile(r"(input_)?(image|file|audio|video)([_-](url|data))?|document|media")


async def save_rest(given: Sequence[Any], write: Callable[[list[Any]], Awaitable[T]]) -> T:
    """Calls ``write``, and again with a note in place of each value that is too large."""
    messages = list(given)
    lost: list[tuple[str, int, FastpacaError | None]] = []
    while True:
        sizes = {
            (index, part): chars_of(value)
            for index, message in enumerate(messages)
            for part, value in enumerate([message.get("metadata"), *message.get("parts", ())], -1)
            if len(lost) < NOTES_MAX
        }
        place = next((place for place, chars in sizes.items() if chars > REQUEST_CHARS_MAX), None)
        cause = None
        if place is None:
            try:
                written = await write(messages)
            except FastpacaError as error:
                if (place := _refused_place(error, sizes)) is None:
                    raise
                cause = error
            else:
                for loss in lost:
                    report(*loss)
                return written
        index, part = place
        message = messages[index] = dict(messages[index])
        if part == -1:
            message["metadata"] = with_note(message["metadata"])
        else:
            message["parts"] = [with_note(each) if i == part else each for i, each in enumerate(message["parts"])]
        lost.append((f"messages[{index}].{'metadata' if part == -1 else f'parts[{part}]'}", sizes[place], cause))


def report(path: str, chars: int, cause: FastpacaError | None = None) -> None:
    is_body = cause is not None and cause.path is None
    logging.getLogger("fastpaca").error(
        "%s has about %d characters, %s. A note was saved in place of its largest value. "
        "Store such content elsewhere, and refer to it.",
        path,
        chars,
        f'and the request body with it was refused ("{cause}")' if is_body else "too many to store",
    )


def _refused_place(error: FastpacaError, sizes: Mapping[Place, int]) -> Place | None:
    """The place that the error names. If it names none, the request is too large: the largest."""
    if error.status != 413 or error.outcome != "not_applied":
        return None
    large = [place for place, chars in sizes.items() if chars > PART_CHARS_MIN]
    if error.path is None:
        return max(large, key=sizes.__getitem__, default=None)
    match = PART_PATH.fullmatch(error.path)
    place = (int(match[1]), int(match[2] or -1)) if match else None
    return place if place in large else None


def chars_of(value: object) -> int:
    """Approximate length of the JSON text, without making it."""
    if isinstance(value, Mapping):
        return 2 + sum(len(str(name)) + 3 + chars_of(member) for name, member in value.items())
    if isinstance(value, list | tuple):
        return 2 + sum(map(chars_of, value))
    return 2 + len(str(value))


def with_note(part: Mapping[str, Any]) -> Any:
    """A copy with a note in place of its largest value. Ids stay, and values keep their JSON type."""
    note = f"[Not saved: about {chars_of(part)} characters, too large to store.]"
    if part.get("part_kind") == "file":
        return {"part_kind": "text", "content": note}
    return _text_block(part, note) if _is_file(part) else _replace_largest(part, note, 0)


def _replace_largest(holder: Any, note: str, chars_min: float) -> Any:
    """None if no member has more than ``chars_min``."""
    copy: Any = dict(holder) if isinstance(holder, Mapping) else list(holder)
    name = max(copy if isinstance(copy, dict) else range(len(copy)), key=lambda name: chars_of(copy[name]))
    if chars_of(copy[name]) <= chars_min:
        return None
    copy[name] = _noted(copy[name], note)
    return copy


def _noted(value: Any, note: str) -> Any:
    if not isinstance(value, Mapping | list | tuple):
        # Arguments of a call are JSON in a string.
        return json.dumps({"note": note}) if str(value).startswith("{") else note
    chars_min = min(chars_of(value) / 2, PART_CHARS_MIN)
    if isinstance(value, Mapping):
        if value.get("kind") == "binary":
            return note
        if _is_file(value):
            return _text_block(value, note)
        return _replace_largest(value, note, chars_min) or {"note": note}
    is_blocks = isinstance(value[0], Mapping) and "type" in value[0]
    return _replace_largest(value, note, chars_min) or [_text_block(value[0], note) if is_blocks else note]


def _is_file(value: Mapping[str, Any]) -> bool:
    return FILE_BLOCK.fullmatch(str(value.get("type"))) is not None


def _text_block(like: Mapping[str, Any], text: str) -> dict[str, Any]:
    return {"type": "input_text" if str(like["type"]).startswith("input_") else "text", "text": text}

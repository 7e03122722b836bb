"""Saves the rest of a turn when one of its parts is too large to store. A node may never see such a part, so the
clients replace it. Both are held to the notes of test/sdk/adapters/oversize.json."""

import base64
import json
import logging
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from ._errors import FastpacaError

REQUEST_CHARS_MAX = 64 * 1024 * 1024
"""A node closes the connection of a larger request, and its refusal may get lost."""
PART_CHARS_MIN = 64 * 1024
"""A smaller part is not why a request is too large."""
MEMBER_CHARS_MIN = 1024 * 1024
"""A list or object of many smaller members is replaced as a whole."""
NOTES_MAX = 1000
FILE_BLOCK = re.compile(r"(input_|reasoning-)?(image|file|audio|video)([_-](url|data))?|document|media")
BLANK_PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAAC0lEQVR4nGNgAAIAAAUAAXpeqz8AAAAASUVORK5CYII="
"""One transparent pixel, for places that take only an image."""


async def save_rest[T](given: Sequence[Any], write: Callable[[list[Any]], Awaitable[T]]) -> T:
    """Calls ``write``. After each refusal for size, notes replace the largest quarter of the content."""
    messages = [dict(message) for message in given]
    lost: list[tuple[str, Any, FastpacaError | None]] = []
    refusal = None
    while True:
        count, chars_max = len(lost), chars_of(messages) * 0.75 if refusal else REQUEST_CHARS_MAX
        while len(lost) < NOTES_MAX and chars_of(messages) > chars_max:
            index, message = _largest(messages)
            field, value = _largest(message)
            k, part = _largest(value) if isinstance(value, list | tuple) else (None, value)
            if chars_of(part) < PART_CHARS_MIN:
                break
            lost.append((f"messages[{index}].{field}{'' if k is None else [k]}", part, refusal))
            # Only items of the Responses API come with `content`.
            item_text = "output_text" if message["role"] == "assistant" else "input_text"
            noted = with_note(part, item_text if field == "content" else "text")
            message[field] = noted if k is None else [*value[:k], noted, *value[k + 1 :]]
        if refusal and len(lost) == count:
            raise refusal
        try:
            written = await write(messages)
        except FastpacaError as error:
            if error.status != 413 or error.outcome != "not_applied":
                raise
            refusal = error
        else:
            for loss in lost:
                report(*loss)
            return written


def report(path: str, value: object, cause: Exception | None = None) -> None:
    text = "%s has about %d characters, and a note was saved in place of its largest value. %s"
    remedy = cause or "Store such content elsewhere, and refer to it."
    logging.getLogger("fastpaca").error(text, path, chars_of(value), remedy)


def chars_of(value: object) -> int:
    """Approximate length of the JSON text, without making it."""
    if isinstance(value, Mapping):
        return 2 + sum(len(str(name)) + chars_of(member) for name, member in value.items())
    return 2 + (sum(map(chars_of, value)) if isinstance(value, list | tuple) else len(str(value)))


def with_note(part: Any, text_type: str = "text") -> Any:
    """A copy with a note in place of its largest value. The note has the form of that value."""
    note = f"[Not saved: about {chars_of(part)} characters, too large to store.]"

    def noted(value: Any) -> Any:
        if not isinstance(value, Mapping | list | tuple):
            # Arguments of a call are JSON in a string.
            return json.dumps({"note": note}, separators=(",", ":")) if str(value).startswith("{") else note
        name, member = _largest(value)
        is_crowd = chars_of(member) < min(chars_of(value) / 16, MEMBER_CHARS_MIN)
        if not isinstance(value, Mapping):
            return [noted(member)] if is_crowd else [*value[:name], noted(member), *value[name + 1 :]]
        # Pydantic AI takes text for a file, except in speech. Some of its models take no text files.
        if value.get("kind") == "binary" and "audio" not in part:
            return note
        kind = str(value.get("type"))
        if FILE_BLOCK.fullmatch(kind):
            return {"type": "input_text" if kind in ("input_image", "input_file") else text_type, "text": note}
        return {"note": note} if is_crowd else {**value, **(_small_file(value, name, note) or {name: noted(member)})}

    is_pydantic_file = isinstance(part, Mapping) and part.get("part_kind") == "file"
    return {"part_kind": "text", "content": note} if is_pydantic_file else noted(part)


def _small_file(holder: Mapping[str, Any], name: str, note: str) -> dict[str, str] | None:
    """Fields that turn the file in ``holder[name]`` into a small one. None if there is no file."""
    if not isinstance(file := holder.get(name), str):
        return None
    if "image_generation_call" in (holder.get("type"), holder.get("name")):
        return {name: BLANK_PNG}
    type_fields = [each for each in holder if re.fullmatch("(?i)(mime|media|content)_?type", each)]
    is_url = name.endswith(("data", "url")) and file.startswith("data:")
    if not is_url and not (name == "data" and type_fields):
        return None
    text = base64.b64encode(note.encode()).decode()
    kind, data = ("image/png", BLANK_PNG) if file.startswith("data:image") else ("text/plain", text)
    return {name: f"data:{kind};base64,{data}" if is_url else data, **dict.fromkeys(type_fields, kind)}


def _largest(holder: Any) -> tuple[Any, Any]:
    """Name and value of the largest member. A ``type`` always stays."""
    members = holder.items() if isinstance(holder, Mapping) else enumerate(holder)
    return max((each for each in members if each[0] != "type"), key=lambda each: chars_of(each[1]), default=(0, ""))

"""Codec between transcript entries of the Claude Agent SDK and stored messages. The JavaScript
client has the same layout."""

import base64
import gzip
import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from .._frameworks import LAYOUT, layout_of
from .._oversize import report, with_note

NAME = "claude"
Json = dict[str, Any]

BLOCKS_MAX = 1000
"""An entry with more blocks has no parts."""
PLAIN_BYTES_MAX = 512 * 1024
PLAIN_DEPTH_MAX = 48
"""A larger or deeper entry is compressed, and the server keeps it as a file."""
FILE_BYTES_MAX = 32 * 1024 * 1024
PREVIEW_CHARS = 16_000
BATCH_MESSAGES_MAX = 500
BATCH_PARTS_MAX = 4000
BATCH_BYTES_MAX = 8 * 1024 * 1024


def name_of(text: str) -> str:
    """A short name without separators, for ids."""
    return text if re.fullmatch(r"[A-Za-z0-9_.-]{1,64}", text) else _hashed(text)


def message_id_of(uuid: str) -> str:
    return _hashed(uuid) if uuid in (".", "..") else name_of(uuid)


def unique(entries: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """A repeated uuid has its first place and its last content."""
    return list({_uuid_of(entry) or index: entry for index, entry in enumerate(entries)}.values())


def encode(entry: Mapping[str, Any]) -> Json:
    message, uuid = _message_of(entry), _uuid_of(entry)
    if uuid:
        message["id"] = message_id_of(uuid)
    return message


def decode(message: Mapping[str, Any]) -> Json | None:
    """None for a message of another writer."""
    layout = layout_of(message, NAME)
    if layout is None:
        return None
    if "gzip" in layout:
        return json.loads(gzip.decompress(base64.b64decode(layout["gzip"])))
    entry, parts = layout["entry"], message["parts"]
    if "content" in layout:
        entry["message"]["content"] = parts[0]["text"] if layout["content"] == "text" else parts
    return entry


def batches(messages: list[Json]) -> Iterator[list[Json]]:
    """Lists that each fit one request."""
    batch: list[Json] = []
    parts = size = 0
    for message in messages:
        own_parts, own_size = len(message["parts"]), len(json.dumps(message))
        parts, size = parts + own_parts, size + own_size
        if batch and (len(batch) == BATCH_MESSAGES_MAX or parts > BATCH_PARTS_MAX or size > BATCH_BYTES_MAX):
            yield batch
            batch, parts, size = [], own_parts, own_size
        batch.append(message)
    if batch:
        yield batch


def _uuid_of(entry: Mapping[str, Any]) -> str:
    uuid = entry.get("uuid")
    return uuid if isinstance(uuid, str) else ""


def _message_of(entry: Mapping[str, Any]) -> Json:
    inner = entry.get("message") if entry.get("type") in ("user", "assistant") else None
    content = inner.get("content") if isinstance(inner, dict) else None
    blocks = [{"type": "text", "text": content}] if isinstance(content, str) else content
    role, parts = "entry", []
    layout: Json = {"entry": entry}
    if isinstance(blocks, list) and len(blocks) <= BLOCKS_MAX and all(map(_is_block, blocks)):
        role, parts = entry["type"], blocks
        rest = {name: value for name, value in entry["message"].items() if name != "content"}
        form = "text" if isinstance(content, str) else "blocks"
        layout = {"entry": {**entry, "message": rest}, "content": form}
    message = {"role": role, "parts": parts, "metadata": {LAYOUT: {NAME: layout}}}
    if _fits(message):
        return message
    packed = gzip.compress(json.dumps(entry, allow_nan=False).encode(), mtime=0)
    if len(packed) > FILE_BYTES_MAX:
        report(f"The entry {entry.get('uuid')!r}", entry)
        return _message_of(with_note(entry))
    preview = _shorten(parts, PLAIN_DEPTH_MAX // 2)
    metadata = {LAYOUT: {NAME: {"gzip": base64.b64encode(packed).decode()}}}
    return {"role": role, "parts": preview if _fits(preview) else [], "metadata": metadata}


def _is_block(block: object) -> bool:
    kind = block.get("type") if isinstance(block, dict) else None
    return isinstance(kind, str) and re.fullmatch(r"[A-Za-z0-9_-]{1,128}", kind) is not None


def _fits(value: object) -> bool:
    size = len(json.dumps(value, allow_nan=False))
    return size <= PLAIN_BYTES_MAX and not _is_deeper(value, PLAIN_DEPTH_MAX)


def _is_deeper(value: object, depth: int) -> bool:
    if not isinstance(value, dict | list):
        return False
    items = value.values() if isinstance(value, dict) else value
    return depth == 0 or any(_is_deeper(item, depth - 1) for item in items)


def _shorten(value: Any, depth: int) -> Any:
    """A preview for windows and the console, in which calls and results still pair."""
    if depth == 0:
        return None
    if isinstance(value, str) and len(value) > PREVIEW_CHARS:
        return value[:PREVIEW_CHARS] + "…"
    if isinstance(value, list):
        return [_shorten(item, depth - 1) for item in value]
    if not isinstance(value, dict):
        return value
    if value.get("type") in ("image", "document") and "source" in value:
        return {"type": "text", "text": f"[{value['type']} not shown]"}
    return {name: _shorten(item, depth - 1) for name, item in value.items()}


def _hashed(text: str) -> str:
    return "~" + hashlib.sha256(text.encode()).hexdigest()[:32]

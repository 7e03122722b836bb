"""Reads and conversions that the adapters for Pydantic AI, Google ADK and Claude's agents share."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from typing import Any, Literal

from ._context import AsyncContext
from ._errors import FastpacaError
from ._types import Message

History = Literal["window", "all"]

LAYOUT = "fastpaca"
"""Metadata field of a message: by the name of a framework, its fields beside role and parts."""
APPEND_MAX = 1000
"""Messages of one append."""
OPENING = "[The conversation shown begins with the assistant.]"
"""User text before a window whose question was cut. Providers want the user to speak first."""


def checked_history(history: History) -> History:
    if history not in ("window", "all"):
        raise ValueError(f"history is {history!r}. Pass 'window' or 'all'.")
    return history


@contextmanager
def ignore_missing() -> Iterator[None]:
    """Leaves the block if the context does not exist."""
    try:
        yield
    except FastpacaError as error:
        if error.code != "context_not_found":
            raise


async def read_log(context: AsyncContext) -> list[Message]:
    with ignore_missing():
        return [message async for message in context.messages()]
    return []


def layout_of(message: Mapping[str, Any], name: str) -> Any:
    """None for a message of another writer."""
    layouts = message.get("metadata", {}).get(LAYOUT)
    return layouts.get(name) if isinstance(layouts, dict) else None


def plain_text(part: Mapping[str, Any], framework: str) -> str:
    """Text of a part of another writer, such as a summary."""
    if part.get("type") != "text" or not isinstance(part.get("text"), str):
        raise ValueError(
            f"The context has a part of type {part.get('type')!r} that {framework} cannot read. "
            "Let other writers add only text, or use another context."
        )
    return part["text"]


def standard_base64(data: str) -> str:
    """Pydantic writes the URL-safe alphabet, which the server stores as text instead of a file."""
    return data.replace("-", "+").replace("_", "/")


def epoch_seconds(time: str) -> float:
    # Python 3.10 does not read "Z".
    return datetime.fromisoformat(time.replace("Z", "+00:00")).timestamp()

"""The loop of ``compact_with``: the server chooses each piece, and the application summarises it."""

import contextlib
import inspect
import logging
import secrets
from collections.abc import Awaitable, Callable
from typing import Any

from ._errors import FastpacaError
from ._transport import Transport

Summarise = Callable[..., Awaitable[str] | str]
PIECES_MAX = 100
"""Ends a call while appends keep coming. The next call goes on from there."""
FILES_WARNING = (
    "compact_with passes files as base64, which can overflow a text prompt. "
    "Pass shorten=True for notes in their place, or shorten=False to keep them."
)
log = logging.getLogger("fastpaca")


async def compact_with(transport: Transport, path: str, summarise: Summarise, options: dict[str, Any]) -> bool:
    if not 0 <= options["keep_ratio"] < 1:
        raise ValueError(f"keep_ratio is {options['keep_ratio']}. Pass a share of the budget from 0 to below 1.")
    if not 1 <= options["ttl_seconds"] <= 3600:
        raise ValueError(f"ttl_seconds is {options['ttl_seconds']}. Pass 1 to 3600.")
    try:
        answer = await transport.send("POST", path, body={**options, "claim": secrets.token_hex(16)})
    except FastpacaError as error:
        if error.code != "invalid_request" or error.path != "policy":
            raise
        if "policy" not in transport.warned:
            log.warning("compact_with does nothing. %s", error)
        transport.warned.add("policy")
        return False
    has_chosen = "shorten" in options
    try:
        for _ in range(PIECES_MAX):
            if answer["piece"] is None:
                break
            if answer["has_files"] and not has_chosen:
                log.warning(FILES_WARNING)
                has_chosen = True
            text = await _text_of(answer, summarise, is_async=transport.net.is_async)
            answer = await transport.send("POST", path, body={**options, "piece": answer["piece"], "text": text})
        return bool(answer["stored"])
    finally:
        if answer["piece"] is not None:
            # A piece that cannot be given back expires.
            with contextlib.suppress(FastpacaError):
                await transport.send("POST", path, body={"piece": answer["piece"]})


async def _text_of(answer: dict[str, Any], summarise: Summarise, *, is_async: bool) -> str:
    settings = {}
    # Some built-in functions have no signature. A parameter with a default is the application's own.
    with contextlib.suppress(ValueError):
        _, *others = inspect.signature(summarise, follow_wrapped=False).parameters.values()
        required = {each.name for each in others if each.default is each.empty}
        settings = {name: answer[name] for name in required & {"prompt", "instructions", "summary_tokens"}}
    text = summarise(answer["messages"], **settings)
    if inspect.isawaitable(text):
        if not is_async:
            raise TypeError("summarise is asynchronous. Use an AsyncClient, or a blocking function.")
        text = await text
    if not isinstance(text, str) or not text.strip():
        raise ValueError(f"summarise returned {text!r}. Return the text of the summary.")
    return text

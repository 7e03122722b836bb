"""Appends messages: to a context, or as the end of a draft."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from typing import Any

from ._errors import FastpacaError
from ._transport import Transport
from ._types import NewMessage, NewMessages


async def append(
    transport: Transport, path: str, message: NewMessage | NewMessages, idempotency_key: str | None, **options: Any
) -> Any:
    body = {"message": message} if isinstance(message, Mapping) else {"messages": list(message)}
    return await write(transport, path, {**body, **given(**options)}, headers=keyed(idempotency_key))


async def write(transport: Transport, path: str, body: dict[str, Any], **call: Any) -> Any:
    """If the body asks for the window, the answer has it, also from an older node."""
    window = body.pop("window", False)
    if window is False:
        return await transport.send("POST", path, body=body, **call)
    if not (window is True or isinstance(window, Mapping)):
        raise TypeError(f'window is {window!r}. Pass True, or options such as {{"for": "openai"}}.')
    query = {} if window is True else {name.rstrip("_"): value for name, value in given(**window).items()}
    try:
        written = await transport.send("POST", path, body={**body, "window": query}, **call)
    except FastpacaError as error:
        if error.path != "window":
            raise
        written = await transport.send("POST", path, body=body, **call)
    if "window" in written:
        return written
    written.pop("window_error", None)
    query["at_version"] = written["version"]
    try:
        return written | {"window": await transport.send("GET", f"/contexts/{path.split('/')[2]}/context", query=query)}
    except FastpacaError as error:
        raise FastpacaError(
            f"The write was applied, but its window could not be read: {error}",
            code=error.code,
            status=error.status,
            request_id=error.request_id,
            outcome="unknown",
            details={"written": written},
        ) from error


def keyed(key: str | None) -> dict[str, str]:
    """The same key for all attempts of a call."""
    return {"idempotency-key": key or secrets.token_hex(16)}


def given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}

"""Appends messages: to a context, or as the end of a draft."""

import base64
import secrets
from collections.abc import Mapping
from datetime import date
from typing import Any

from ._errors import FastpacaError
from ._transport import Transport
from ._types import Dumpable, NewMessage, NewMessages

HOLDERS = {"messages", "content", "image", "document", "video", "audio", "source"}
HOLDERS |= {"guardContent", "reasoningContent", "toolResult"}
"""Members on the way from a window of Bedrock to a binary value. Tool data is not among them."""


async def append(
    transport: Transport, path: str, message: NewMessage | NewMessages, idempotency_key: str | None, **options: Any
) -> Any:
    body = {"message": message} if isinstance(message, Mapping | Dumpable) else {"messages": list(message)}
    return await write(transport, path, {**body, **given(**options)}, headers=keyed(idempotency_key))


async def write(transport: Transport, path: str, body: dict[str, Any], **call: Any) -> Any:
    """If the body asks for the window, the answer has it."""
    window = body.pop("window", False)
    if window is False:
        return await transport.send("POST", path, body=body, **call)
    if not (window is True or isinstance(window, Mapping)):
        raise TypeError(f'window is {window!r}. Pass True, or options such as {{"for": "openai"}}.')
    query = {} if window is True else {name.rstrip("_"): value for name, value in given(**window).items()}
    written = await transport.send("POST", path, body={**body, "window": query}, **call)
    if "window" in written:
        return written | {"window": with_bytes(written["window"], query)}
    written.pop("window_error", None)
    query["at_version"] = written["version"]
    try:
        read = await transport.send("GET", f"/contexts/{path.split('/')[2]}/context", query=query)
        return written | {"window": with_bytes(read, query)}
    except FastpacaError as error:
        raise FastpacaError(
            f"The write was applied, but its window could not be read: {error}",
            code=error.code,
            status=error.status,
            request_id=error.request_id,
            outcome="unknown",
            details={"written": written},
        ) from error


def with_bytes(window: Any, query: Mapping[str, Any]) -> Any:
    """A window as the provider's SDK takes it: boto3 would encode base64 once more."""
    if query.get("for") == "bedrock" and query.get("attachments") != "links":
        _decode(window)
    return window


def _decode(value: Any) -> None:
    if isinstance(value, list):
        for each in value:
            _decode(each)
    elif isinstance(value, dict):
        for name, member in value.items():
            if name in ("bytes", "redactedContent"):
                # The server returns the alphabet that the writer used.
                value[name] = base64.urlsafe_b64decode(member.replace("+", "-").replace("/", "_"))
            elif name in HOLDERS:
                _decode(member)


def keyed(key: str | None) -> dict[str, str]:
    """The same key for all attempts of a call."""
    return {"idempotency-key": key or secrets.token_hex(16)}


def given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def arguments(parameters: Mapping[str, Any]) -> dict[str, Any]:
    """The given arguments of a method, by their names in the API. Pass ``locals()`` in its first statement."""
    return given(**{name.rstrip("_"): value for name, value in parameters.items() if name != "self"})


def time_text(time: str | date | None) -> str | None:
    return time.isoformat() if isinstance(time, date) else time

"""Codec between events of Google ADK and stored messages. The content becomes parts that windows
and the console read; the other fields of an event are in the metadata."""

import base64
import json
from collections.abc import Mapping
from typing import Any

from google.adk.events import Event
from google.adk.sessions import State

from .._frameworks import LAYOUT, epoch_seconds, layout_of, plain_text, standard_base64

NAME = "google-adk"
Json = dict[str, Any]


def encode(event: Event) -> Json:
    delta = event.actions.state_delta
    lasting = {key: value for key, value in delta.items() if not key.startswith(State.TEMP_PREFIX)}
    event = event.model_copy(update={"actions": event.actions.model_copy(update={"state_delta": lasting})})
    fields = json.loads(event.model_dump_json(by_alias=True, exclude_none=True))
    content = fields.get("content", {})
    parts = [_encode_part(part) for part in content.pop("parts")] if content.get("parts") else []
    if any("functionResponse" in part for part in parts):
        role = "tool"
    elif any("functionCall" in part for part in parts):
        # ADK gives its requests for credentials the user's role.
        role = "assistant"
    else:
        # A user message starts a turn, which a mere change of state does not.
        role = "user" if parts and content.get("role", event.author) == "user" else "assistant"
    return {"role": role, "parts": parts, "metadata": {LAYOUT: {NAME: fields}}}


def decode(message: Mapping[str, Any]) -> Event:
    fields = layout_of(message, NAME)
    if fields is None:
        return _foreign_event(message)
    parts = [_decode_part(part) for part in message["parts"]]
    content = {**fields.get("content", {}), "parts": parts} if parts else fields.get("content")
    return Event.model_validate_json(json.dumps({**fields, "content": content}))


def delta_of(message: Mapping[str, Any]) -> Json:
    return (layout_of(message, NAME) or {}).get("actions", {}).get("stateDelta", {})


def timestamp_of(message: Mapping[str, Any]) -> float:
    if fields := layout_of(message, NAME):
        return fields["timestamp"]
    inserted = message.get("inserted_at")
    return epoch_seconds(inserted) if inserted else 0


def _foreign_event(message: Mapping[str, Any]) -> Event:
    is_model = message["role"] == "assistant"
    parts = [{"text": plain_text(part, "Google ADK")} for part in message["parts"]]
    return Event.model_validate(
        {
            "id": f"fastpaca-{message['seq']}" if "seq" in message else "",
            "author": "assistant" if is_model else "user",
            "timestamp": timestamp_of(message),
            "content": {"role": "model" if is_model else "user", "parts": parts},
        }
    )


def _encode_part(part: Json) -> Json:
    if "functionCall" in part or "functionResponse" in part:
        for result in part.get("functionResponse", {}).get("parts", []):
            if "data" in (file := result.get("inlineData", {})):
                file["data"] = standard_base64(file["data"])
        return part
    if "text" in part:
        return {"type": "reasoning" if part.get("thought") else "text", **part}
    if "data" in (file := part.get("inlineData", {})):
        data = standard_base64(file.pop("data"))
        return {"type": "file", "mediaType": file.get("mimeType"), "data": data, **part}
    if "fileUri" in (file := part.get("fileData", {})):
        return {"type": "file", "mediaType": file.get("mimeType"), "url": file["fileUri"], **part}
    return {"type": next(iter(part), "data-empty"), **part}


def _decode_part(stored: Json) -> Json:
    part = {name: value for name, value in stored.items() if name not in ("type", "mediaType", "url")}
    for result in part.get("functionResponse", {}).get("parts", []):
        # Earlier clients saved the note for a file that was too large as plain text.
        if (note := result.get("inlineData", {}).get("data", "")).startswith("["):
            result["inlineData"] = {"mimeType": "text/plain", "data": base64.b64encode(note.encode()).decode()}
    if "data" in part:
        part["inlineData"] = {**part["inlineData"], "data": part.pop("data")}
    return part

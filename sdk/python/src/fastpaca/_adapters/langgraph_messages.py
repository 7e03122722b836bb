"""Finds the messages in the state of a LangGraph thread, and converts them for its transcript.

Its twin is ``adapters/langchain/state-messages.ts``.
"""

import base64
import hashlib
import json
import re
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from langchain_core.messages import AIMessage, BaseMessage, HumanMessage

ROLES = {"human": "user", "user": "user", "generic": "user", "chat": "user", "ai": "assistant"}
ROLES |= {"assistant": "assistant", "system": "system", "developer": "system", "tool": "tool", "function": "tool"}
INTERNAL_CHANNEL = re.compile(r"__(?!root__|previous__)")
"""LangGraph's own channels, but for the state of a ``MessageGraph`` or an ``entrypoint``."""
COMMON_ROLES: Mapping[type, str] = {HumanMessage: "user", AIMessage: "assistant"}
ID_CHARS_MAX = 200


class StateMessage(NamedTuple):
    """A snapshot of a message, which a node may change in place afterwards."""

    id: str | None
    """None if the reducer of its channel gives no ids."""
    role: str
    text: str
    """The content, if it is a string."""
    rest: str
    """JSON of the other fields. Empty for plain text, which is thus compared without being encoded."""

    def digest(self) -> int:
        """Valid only in this process."""
        return hash(self)

    def name(self) -> str:
        """Its id in the transcript. The prefix keeps a caller's id from naming a checkpoint."""
        return f"message:{self.id or _sha(json.dumps(self))}"


def message_channels(channels: Collection[str]) -> list[str]:
    """``messages``, or in a state without it, any channel."""
    return ["messages"] if "messages" in channels else [name for name in channels if not INTERNAL_CHANNEL.match(name)]


def messages_in_value(value: Any) -> list[StateMessage]:
    """The messages in a channel's list, or in the snapshot of a ``DeltaChannel``."""
    items = value.value if type(value).__name__ == "_DeltaSnapshot" else value
    if not isinstance(items, list | tuple):
        return []
    return [message for item in items if (message := _snapshot(item))]


def messages_in_write(value: Any) -> list[StateMessage]:
    """A write has one message or a list."""
    return messages_in_value(value if isinstance(value, list) else [value])


def new_message(name: str, message: StateMessage) -> dict[str, Any]:
    """Has the parts that the LangChain history of the JavaScript client stores."""
    # JSON has no NaN.
    rest = json.loads(message.rest or "{}", parse_constant=str)
    parts = [_typed(part) for part in rest.get("content") or [message.text]]
    if "tool_call_id" in rest:
        link = {field: rest[field] for field in ("tool_call_id", "status") if field in rest}
        parts = [part | link for part in parts]
    calls = rest.get("tool_calls", [])
    # Anthropic's content has the calls already.
    if not any(call["id"] and part.get("id") == call["id"] for call in calls for part in parts):
        parts += [{**call, "type": "tool_call"} for call in calls]
    metadata = {"name": rest["name"]} if "name" in rest else {}
    return {"id": name, "role": message.role, "parts": parts, "metadata": metadata, "token_count": 0}


def _snapshot(item: Any) -> StateMessage | None:
    """None for anything but a message of LangChain, or a dictionary or pair that stands for one."""
    # Each step compares the whole list, which is mostly plain text.
    role = COMMON_ROLES.get(type(item))
    if role and type(item.content) is str and not item.name and not vars(item).get("tool_calls"):
        return StateMessage(_usable_id(item.id), role, item.content, "")
    if isinstance(item, dict):
        fields = item
    elif isinstance(item, BaseMessage):
        fields = vars(item)
    elif isinstance(item, list | tuple) and len(item) == 2:
        fields = {"role": item[0], "content": item[1]}
    else:
        return None
    role = _role(fields.get("role")) or _role(fields.get("type"))
    content, calls = fields.get("content"), fields.get("tool_calls")
    if role is None or not (isinstance(content, str | list) or (content is None and calls)):
        return None
    rest = {name: fields[name] for name in ("name", "tool_call_id", "status") if fields.get(name)}
    if isinstance(content, list):
        rest["content"] = content
    if calls and isinstance(calls, list):
        rest["tool_calls"] = [_call(call) for call in calls if isinstance(call, dict)]
    try:
        encoded = json.dumps(rest, default=_json_value, skipkeys=True) if rest else ""
    except ValueError, RecursionError:
        return None
    return StateMessage(_usable_id(fields.get("id")), role, content if isinstance(content, str) else "", encoded)


def _role(name: object) -> str | None:
    return ROLES.get(name.removesuffix("MessageChunk").lower()) if isinstance(name, str) else None


def _call(call: Mapping[str, Any]) -> dict[str, Any]:
    """Of LangChain's call, or OpenAI's."""
    if isinstance(called := call.get("function"), dict):
        return {"id": call.get("id"), "name": called.get("name"), "args": called.get("arguments")}
    return {"id": call.get("id"), "name": call.get("name"), "args": call.get("args")}


def _typed(part: Any) -> dict[str, Any]:
    if not isinstance(part, dict):
        return {"type": "text", "text": str(part)}
    # Only Python's blocks call a file's content ``base64``.
    fields = {"data" if name == "base64" else name: value for name, value in part.items()}
    return {"type": "text" if "text" in part else "data", **fields}


def _usable_id(given: object) -> str | None:
    if not given or not isinstance(given, str):
        return None
    is_plain = len(given) <= ID_CHARS_MAX and given.isascii() and given.isprintable() and " " not in given
    return given if is_plain else _sha(json.dumps(given))


def _json_value(value: object) -> str:
    return base64.b64encode(value).decode() if isinstance(value, bytes | bytearray) else str(value)


def _sha(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]

"""The events of a session as a run gets them: the window, and the invocations that can be resumed.

An event outside the window keeps its actions, from which ADK's rewind computes the state. Its
content depends on its invocation:

- Finished: no content.
- Paused once or interrupted: content without a role. ADK finds its calls, but sends it to no model.
- Of those, the newest that still wait for an answer or reach into the window: whole.
"""

from collections.abc import Mapping
from itertools import pairwise
from typing import Any

from google.adk.events import Event

from .._frameworks import OPENING, is_recalled, layout_of
from .adk_events import NAME, Json, decode

PENDING_SHARE = 4
"""Invocations that stay whole add at most this share (1/4) of the budget."""
RECALLED_ID = "fastpaca-recalled"


def decode_window(log: list[Any], window: Mapping[str, Any], running: str | None = None) -> list[Event]:
    """``running``: the invocation whose next step this is. Only the window limits its events."""
    # The window also has the session's header, and may be newer than the log.
    seqs = {message["seq"] for message in log}
    live = {message["seq"]: message for message in window["messages"] if message.get("seq") in seqs}
    resumable = [messages for messages in _invocations(log) if _is_resumable(messages)]
    hidden = {message["seq"]: message for messages in resumable for message in messages}
    # A policy may have taken calls out of a message of the window.
    live = {seq: kept for seq, kept in live.items() if _count_links(kept) >= _count_links(hidden.get(seq, kept))}
    waiting = [each for each in resumable if _fields(each[0])["invocationId"] != running]
    shown = live | _pending(waiting, live, window["token_budget"] // PENDING_SHARE)

    opening = [m for m in window["messages"] if "seq" not in m and m["parts"] and not is_recalled(m)]
    opening_seq = min(live, default=None)
    visible = [message for message in log if shown.get(message["seq"], {}).get("parts")]
    is_cut = any(message["seq"] not in shown for message in log)
    first = next(iter(opening or visible), None)
    if is_cut and first is not None and (first["role"] == "assistant" or _count_links(first)):
        opening.insert(0, {"role": "user", "parts": [{"type": "text", "text": OPENING}]})

    events: list[Event] = []
    for message in log:
        seq = message["seq"]
        if seq == opening_seq:
            events += map(decode, opening)
        events.append(decode(shown[seq]) if seq in shown else _outside(message, keeps_parts=seq in hidden))
    return events if live else [*events, *map(decode, opening)]


def may_recall(log: list[Any], window: Mapping[str, Any]) -> bool:
    """Whether the window lacks content, which that of the next question may recall."""
    shown = {message.get("seq"): message["parts"] for message in window["messages"]}
    return any(shown.get(message["seq"]) != message["parts"] for message in log)


def exceeds(events: list[Event], written: Mapping[str, Any]) -> bool:
    """Whether the events have content that the window lacks. ``written``: the answer to the newest one's append."""
    messages = written["window"]["messages"]
    shown = {_fields(message).get("id") for message in messages}
    if any(event.id not in shown for event in events if event.invocation_id and event.content and not is_hidden(event)):
        return True
    return bool(messages[-1]["token_count"] < written["messages"][0]["token_estimate"])


def show_recalled(events: list[Event], window: Mapping[str, Any]) -> None:
    """Puts the window's passages before their question, in place of earlier ones."""
    events[:] = [event for event in events if event.id != RECALLED_ID]
    for passages, question in pairwise(window["messages"]):
        if not is_recalled(passages):
            continue
        ids = [event.id for event in events]
        question_id = _fields(question).get("id", f"fastpaca-{question['seq']}")
        if question_id in ids:
            events.insert(ids.index(question_id), decode(passages).model_copy(update={"id": RECALLED_ID}))


def is_hidden(event: Event) -> bool:
    return event.content is not None and event.content.role is None


def _outside(message: Json, *, keeps_parts: bool) -> Event:
    event = decode(message if keeps_parts else {**message, "parts": []})
    event.content = event.content.model_copy(update={"role": None}) if keeps_parts and event.content else None
    return event


def _invocations(log: list[Json]) -> list[list[Json]]:
    """The messages of each invocation, the one with the newest message first."""
    invocations: dict[str, list[Json]] = {}
    for message in reversed(log):
        if invocation := _fields(message).get("invocationId"):
            invocations.setdefault(invocation, []).append(message)
    return [messages[::-1] for messages in invocations.values()]


def _is_resumable(messages: list[Json]) -> bool:
    # An answered call counts too: a long-running tool may report several times.
    for fields in map(_fields, messages):
        if fields.get("longRunningToolIds") or "isolationScope" in fields or "agentState" in fields["actions"]:
            return True
    last = next((message for message in reversed(messages) if message["parts"]), None)
    return last is not None and (last["role"] != "assistant" or _count_links(last) > 0)


def _pending(resumable: list[list[Json]], live: dict[int, Json], room: int) -> dict[int, Json]:
    """By seq, the messages that complete the newest open invocations."""
    first_live = min(live, default=float("inf"))
    pending: dict[int, Json] = {}
    for messages in resumable:
        missing = {message["seq"]: message for message in messages if message["seq"] not in live}
        tokens = sum(message["token_count"] for message in missing.values())
        if tokens <= room and (messages[-1]["seq"] >= first_live or _awaits_answer(messages)):
            room -= tokens
            pending |= missing
    return pending


def _awaits_answer(messages: list[Json]) -> bool:
    waiting: set[str] = set()
    for message in messages:
        fields = _fields(message)
        waiting.update(fields.get("longRunningToolIds", ()))
        if fields["author"] == "user":
            waiting.difference_update(part.get("functionResponse", {}).get("id") for part in message["parts"])
    return bool(waiting)


def _count_links(message: Json) -> int:
    return sum("functionCall" in part or "functionResponse" in part for part in message["parts"])


def _fields(message: Json) -> Json:
    return layout_of(message, NAME) or {}

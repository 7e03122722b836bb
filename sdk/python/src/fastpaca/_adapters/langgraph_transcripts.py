"""The transcript of a LangGraph thread: each message of the root graph's state, stored once as an ordinary message in
the append of the first checkpoint that has it. Its twin is ``adapters/langchain/transcripts.ts``.

A checkpoint is flagged if the transcript has all its messages. A run loads its checkpoint first, so the saver knows
without another read which messages are new. After an unflagged or forgotten checkpoint it sends them all, and their ids
prevent duplicates.
"""

import contextlib
import threading
from collections import OrderedDict
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from langgraph.checkpoint.base import Checkpoint, PendingWrite

from .._context import AsyncContext
from .._errors import FastpacaError
from .._oversize import chars_of
from .langgraph_messages import StateMessage, message_channels, messages_in_value, messages_in_write, new_message

WEIGHT_MAX = 200_000
"""Remembered messages of one saver. The least recently used checkpoints are evicted."""
CHARS_PER_WEIGHT = 100
"""A message that is kept whole weighs one more for so many characters."""
APPEND_CHARS_MAX = 40 * 1024 * 1024
"""A node closes the connection of a much larger request."""
REFUSED_NOTE = "[Not shown: only the checkpoint has this message.]"

Listed = dict[str, StateMessage]
"""Messages by their ids in the transcript."""


@dataclass(frozen=True)
class _Output:
    order: tuple[str, ...]
    writes: list[tuple[str, StateMessage]]
    """Each message with its channel."""


@dataclass
class _Known:
    """The saver's knowledge of one checkpoint."""

    origin: Literal["loaded", "stored", "unseen"] = "unseen"
    """``unseen``: it is not loaded or stored yet, or was evicted."""
    is_flagged: bool = False
    channels: list[str] | None = None
    """Its message channels, once it is loaded."""
    digests: dict[str, int] = field(default_factory=dict)
    """Digests of the transcript's messages by id. The checkpoints of a run share it."""
    backlog: Listed = field(default_factory=dict)
    """The messages of delta channels, if it is not flagged."""
    tasks: dict[str, _Output] = field(default_factory=dict)
    """Outputs of its tasks. The next checkpoint has no value for a delta channel, only these."""
    weight: int = 0


@dataclass(frozen=True)
class Step:
    context_id: str
    parent: str | None
    checkpoint: Checkpoint
    changed: Collection[str]
    """Channels with a new version."""
    has_deltas: bool


@dataclass(frozen=True)
class Addition:
    step: Step
    before: _Known
    added: Listed
    is_flagged: bool

    def messages(self) -> list[dict[str, Any]]:
        return [new_message(name, message) for name, message in self.added.items()]


class Transcripts:
    """LRU cache of checkpoints, from which it follows what a step adds to its transcript."""

    def __init__(self) -> None:
        self._known: OrderedDict[tuple[str, str | None], _Known] = OrderedDict()
        self._weight = 0
        # LangGraph calls a saver from several threads.
        self._lock = threading.RLock()

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy of a saver begins with an empty cache, because a lock cannot be copied."""
        return Transcripts, ()

    def loaded(self, context_id: str, checkpoint: Checkpoint, *, is_flagged: bool) -> None:
        digests = _digests(messages_of_state(checkpoint)) if is_flagged else {}
        with self._update(context_id, checkpoint["id"]) as known:
            known.origin, known.is_flagged, known.digests = "loaded", is_flagged, digests
            known.channels = message_channels(checkpoint["channel_versions"])

    def replayed(self, context_id: str, checkpoint_id: str, history: Mapping[str, Any]) -> None:
        """Notes the writes from which LangGraph rebuilds the delta channels of a loaded checkpoint."""
        with self._update(context_id, checkpoint_id) as known:
            found: Listed = {}
            for channel in known.channels or message_channels(history):
                found |= _listed(history.get(channel, {}).get("seed"))
                for _, _, value in history.get(channel, {}).get("writes", ()):
                    _add_written(found, messages_in_write(value), ())
            # Reading a long history may have evicted the checkpoint.
            known.origin = "loaded"
            if known.is_flagged:
                known.digests |= _digests(found)
            else:
                known.backlog = found

    def wrote(self, context_id: str, checkpoint_id: str, writes: Iterable[PendingWrite], path: str) -> None:
        """``path``: of the task, or empty for loaded writes, which are in order."""
        tasks: dict[str, list[tuple[str, StateMessage]]] = {}
        for task, channel, value in writes:
            for message in messages_in_write(value):
                tasks.setdefault(task, []).append((channel, message))
        if not tasks:
            return
        with self._update(context_id, checkpoint_id) as known:
            for task, own in tasks.items():
                order = (path, task) if path else ()
                known.tasks[task] = _Output(known.tasks[task].order if task in known.tasks else order, own)

    def next(self, step: Step) -> Addition:
        with self._lock:
            before = self._known.get((step.context_id, step.parent)) or _Known()
            outputs = sorted(before.tasks.values(), key=lambda output: output.order)
        found, values = dict(before.backlog), step.checkpoint["channel_values"]
        for channel in message_channels(step.checkpoint["channel_versions"]):
            if values.get(channel) is not None and (channel in step.changed or not before.is_flagged):
                found |= _listed(values[channel])
            elif channel in step.changed:
                written = [message for output in outputs for name, message in output.writes if name == channel]
                _add_written(found, written, before.digests)
        added = {name: message for name, message in found.items() if before.digests.get(name) != message.digest()}
        # Only a load replays the earlier messages of a delta channel.
        is_flagged = not step.has_deltas or step.parent is None or before.is_flagged or before.origin == "loaded"
        return Addition(step, before, added, is_flagged)

    def confirm(self, addition: Addition) -> None:
        """Call it once the messages and the checkpoint are stored."""
        step, before = addition.step, addition.before
        with self._update(step.context_id, step.checkpoint["id"]) as known:
            before.digests |= _digests(addition.added)
            known.origin, known.is_flagged, known.digests = "stored", addition.is_flagged, before.digests
            # Another run may begin at a loaded checkpoint.
            if before.origin != "loaded":
                self._forget((step.context_id, step.parent))

    @contextlib.contextmanager
    def _update(self, context_id: str, checkpoint_id: str) -> Iterator[_Known]:
        key = (context_id, checkpoint_id)
        with self._lock:
            known = self._forget(key) or _Known()
            yield known
            while self._weight > WEIGHT_MAX:
                self._forget(next(iter(self._known)))
            whole = [*known.backlog.values(), *(each for output in known.tasks.values() for _, each in output.writes)]
            chars = sum(len(message.text) + len(message.rest) for message in whole)
            known.weight = 4 + len(known.digests) + len(whole) + chars // CHARS_PER_WEIGHT
            self._weight += known.weight
            self._known[key] = known

    def _forget(self, key: tuple[str, str | None]) -> _Known | None:
        known = self._known.pop(key, None)
        self._weight -= known.weight if known else 0
        return known


def messages_of_state(checkpoint: Checkpoint) -> Listed:
    """Without those of delta channels since their snapshot."""
    found: Listed = {}
    for channel in message_channels(checkpoint["channel_versions"]):
        found |= _listed(checkpoint["channel_values"].get(channel))
    return found


async def append_with_transcript(context: AsyncContext, messages: Sequence[Any], rows: Sequence[Any]) -> None:
    """Stores ``messages`` and a checkpoint's ``rows`` in one append. If that is too large or invalid, the messages go
    ahead in parts: a transcript never makes a checkpoint fail."""
    if messages:
        if await _is_accepted(context, [*rows, *messages]):
            return
        await append_in_parts(context, messages)
    await context.append(rows, upsert=True)


async def append_in_parts(context: AsyncContext, messages: Sequence[Any]) -> None:
    if await _is_accepted(context, messages):
        return
    if len(messages) == 1:
        note = {**messages[0], "parts": [{"type": "text", "text": REFUSED_NOTE}], "metadata": {}}
        await context.append([note], upsert=True)
        return
    half = len(messages) // 2
    await append_in_parts(context, messages[:half])
    await append_in_parts(context, messages[half:])


async def _is_accepted(context: AsyncContext, messages: Sequence[Any]) -> bool:
    if chars_of(messages) > APPEND_CHARS_MAX:
        return False
    try:
        await context.append(messages, upsert=True)
    except FastpacaError as error:
        if error.status in (400, 413):
            return False
        raise
    return True


def _listed(value: Any) -> Listed:
    """A list may repeat an id, or a message without one. Repetitions are numbered."""
    found: Listed = {}
    counts: dict[str, int] = {}
    for message in messages_in_value(value):
        name = message.name()
        if name in found:
            counts[name] = counts.get(name, 1) + 1
            name = _numbered(name, counts[name])
        found[name] = message
    return found


def _add_written(found: Listed, messages: Iterable[StateMessage], earlier: Container[str]) -> None:
    """A written message replaces the one with its id. Without an id, it is a further message."""
    for message in messages:
        name, count = message.name(), 1
        while message.id is None and any(_numbered(name, count) in taken for taken in (found, earlier)):
            count += 1
        found[_numbered(name, count)] = message


def _numbered(name: str, count: int) -> str:
    return name if count == 1 else f"{name} {count}"


def _digests(messages: Listed) -> dict[str, int]:
    return {name: message.digest() for name, message in messages.items()}

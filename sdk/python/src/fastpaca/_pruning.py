"""Erases checkpoints of a LangGraph thread, with the writes, values and messages that only they use.

A checkpoint is first replaced by a marker that names these. Readers therefore find no checkpoint
without its values, and the next call completes an interrupted one.
"""

import secrets
from dataclasses import dataclass
from typing import Any

from ._adapters.langgraph_messages import new_message
from ._adapters.langgraph_transcripts import Listed, append_in_parts
from ._context import AsyncContext
from ._errors import FastpacaError, ignore, is_erased
from ._frameworks import as_user
from ._types import Message

Key = tuple[str, str]
"""Namespace and id of a checkpoint."""
ATTEMPTS = 20


@dataclass(frozen=True)
class Entry:
    """A checkpoint without its content."""

    seq: int
    parent: Key
    run_id: str | None
    latest_id: str
    """Id of the message that names the newest checkpoint of the namespace."""
    value_ids: list[str]
    absent_channels: set[str]
    """Channels with a version but without a value."""
    delta_channels: set[str]


@dataclass(frozen=True)
class ThreadIndex:
    context: AsyncContext
    messages: list[Message]
    """Without their parts."""
    checkpoints: dict[Key, Entry]

    def outdated(self) -> set[Key]:
        """All but the latest checkpoints, and the ancestors that their delta channels replay."""
        latest = {m["id"]: m["metadata"]["checkpoint"] for m in self.messages if m["role"] == "latest"}
        heads = {namespace: (namespace, name) for namespace, name in sorted(self.checkpoints)}
        named = [key for key, entry in self.checkpoints.items() if latest.get(entry.latest_id) == key[1]]
        outdated, deltas = set(self.checkpoints), self._delta_channels()
        for key in {*heads.values(), *named}:
            outdated.discard(key)
            missing = deltas
            while (entry := self.checkpoints.get(key)) and (missing := missing & entry.absent_channels):
                key = entry.parent
                outdated.discard(key)
        return outdated

    def of_runs(self, run_ids: set[str]) -> set[Key]:
        keys = {key for key, entry in self.checkpoints.items() if entry.run_id in run_ids}
        deltas = self._delta_channels()
        for key, entry in self.checkpoints.items():
            if key not in keys and entry.parent in keys and deltas & entry.absent_channels:
                raise ValueError(
                    f"A DeltaChannel of {self.context.id} needs run {self.checkpoints[entry.parent].run_id}. "
                    "Delete the later runs with it, or use prune."
                )
        return keys

    def markers(self) -> dict[int, dict[str, Any]]:
        return {m["seq"]: m["metadata"] for m in self.messages if m["role"] == "deleted"}

    def transcript(self) -> list[dict[str, Any]]:
        """Its messages, oldest first. A marker stands for a message that is being moved, and for its copy."""
        moving = [{**marker["message"], "seq": seq} for seq, marker in self.markers().items() if "message" in marker]
        names = {row["id"] for row in moving}
        rows = [dict(m) for m in self.messages if m.get("id", "").startswith("message:") and m["id"] not in names]
        return sorted([*moving, *rows], key=lambda row: row["seq"])

    async def erase(self, keys: set[Key], kept_messages: Listed) -> None:
        kept = {key: entry for key, entry in self.checkpoints.items() if key not in keys}
        for namespace, latest_id in {(key[0], self.checkpoints[key].latest_id) for key in keys}:
            await self._move_latest(namespace, latest_id, keys)
        markers = self.markers()
        for key in sorted(keys, reverse=True):
            entry = self.checkpoints[key]
            markers[entry.seq] = {"checkpoint": key, "values": entry.value_ids}
            await self._delete(entry.seq, markers[entry.seq])
        await self._erase_messages(kept_messages, markers)
        gone = {tuple(marker.get("checkpoint", ())) for marker in markers.values()} - kept.keys()
        values = {name for marker in markers.values() for name in marker.get("values", ())}
        values -= {name for entry in kept.values() for name in entry.value_ids}
        unused = [
            m["seq"]
            for m in self.messages
            if m.get("id") in values or (m["role"] == "writes" and tuple(m["metadata"]["checkpoint"]) in gone)
        ]
        for seq in [*unused, *sorted(markers, reverse=True)]:
            await self._delete(seq, None)

    async def _erase_messages(self, kept: Listed, markers: dict[int, dict[str, Any]]) -> None:
        """A former content is erased only with its message. So an edited message moves to the end of the log, and the
        later ones follow it. Their markers are added to ``markers``."""
        moved: list[tuple[dict[str, Any], dict[str, Any]]] = []
        for row in self.transcript():
            # The writes of a delta channel do not tell which repetition they are.
            message = kept.get(row["id"]) or kept.get(row["id"].partition(" ")[0])
            if message is None:
                await self._delete(row["seq"], None)
            elif moved or "edited_at" in row or row["seq"] in markers:
                facts = {name: row[name] for name in ("id", "metadata", "inserted_at", "author") if name in row}
                markers[row["seq"]] = {"message": facts}
                await self._delete(row["seq"], markers[row["seq"]])
                moved.append((row, new_message(row["id"], message)))
        for row, copy in moved:
            copy |= {"metadata": row["metadata"], "inserted_at": row["inserted_at"]}
            await append_in_parts(as_user(self.context, row.get("author")), [copy])

    def _delta_channels(self) -> set[str]:
        return {name for entry in self.checkpoints.values() for name in entry.delta_channels}

    async def _move_latest(self, namespace: str, latest_id: str, keys: set[Key]) -> None:
        """Leaves the pointer alone if a running graph has moved it."""
        others = [key[1] for key in self.checkpoints.keys() - keys if key[0] == namespace]
        for left in reversed(range(ATTEMPTS)):
            version = (await self.context.info())["version"]
            try:
                latest = await self.context.get(latest_id)
                if (namespace, latest["metadata"]["checkpoint"]) in keys:
                    by = {**latest, "metadata": {"checkpoint": max(others)}} if others else _marker({})
                    await self.context.replace(latest_id, by, if_version=version)
                return
            except FastpacaError as error:
                if error.code == "message_not_found":
                    return
                if error.code != "conflict" or is_erased(error) or left == 0:
                    raise

    async def _delete(self, seq: int, marker: dict[str, Any] | None) -> None:
        with ignore("message_not_found"):
            if marker is None:
                await self.context.remove(seq, erase=True)
            else:
                await self.context.replace(seq, _marker(marker))


def _marker(metadata: dict[str, Any]) -> dict[str, Any]:
    """A replacement without an id would keep the former one."""
    return {"role": "deleted", "parts": [], "id": secrets.token_hex(16), "metadata": metadata}

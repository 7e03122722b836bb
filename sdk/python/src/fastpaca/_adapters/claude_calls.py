"""Finds the model calls in entries of a transcript. The JavaScript client has the same rules."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from .._client import AsyncClient
from .._frameworks import find_message
from .claude_entries import message_id_of
from .usage import UNFINISHED

Entry = Mapping[str, Any]
Call = tuple[str, dict[str, Any]]
"""The uuid of an entry, and its report."""

TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


def calls_of(added: Sequence[tuple[Entry, int]], session_id: str) -> list[Call]:
    """A call has an entry for each block, and the last has its final usage. Each comes with the version before it."""
    calls: dict[str, Call] = {}
    for entry, version in added:
        message, time = entry.get("message"), str(entry.get("timestamp"))
        is_copy = "forkedFrom" in entry or entry.get("requestSessionId") not in (None, session_id)
        if entry.get("type") != "assistant" or is_copy or not isinstance(message, dict):
            continue
        # The program's own notes, such as errors, have the form of answers.
        if message.get("usage") is None or message.get("model") == "<synthetic>":
            continue
        call_id = str(message.get("id") or entry.get("uuid") or f"version-{version}")
        report = calls[call_id][1] if call_id in calls else {"id": call_id, "version": version}
        usage = message["usage"]
        # The call goes on, or was stopped.
        if isinstance(usage, dict) and message.get("stop_reason", "") is None:
            usage = usage | UNFINISHED
        report.update(model=message.get("model"), usage=usage, at=time if TIME.fullmatch(time) else None)
        calls[call_id] = str(entry.get("uuid")), report
    return list(calls.values())


async def without_copies(
    client: AsyncClient, prefix: str, info: Mapping[str, Any], added: Sequence[Entry], calls: list[Call]
) -> list[Call]:
    """Drops the calls that a fork has copied, which some versions of the program do not mark. A fork begins with the
    same root entry as its original, so the metadata names each transcript's root."""
    roots = [entry["uuid"] for entry in added if entry.get("uuid") and entry.get("parentUuid", "") is None]
    known = [info["metadata"].get("claude_root")] if calls and info["metadata"].get("claude_fork") else []
    is_fork = None
    for root in known + roots:
        async for other in client.contexts(prefix=prefix, metadata={"claude_root": str(root)}):
            is_fork = is_fork or other["id"] != info["id"] or None
            # Copies come first.
            while calls and other["id"] != info["id"]:
                if not await find_message(client.context(other["id"]), message_id_of(calls[0][0])):
                    break
                calls = calls[1:]
    if roots:
        await client.context(info["id"]).patch_metadata({"claude_root": roots[-1], "claude_fork": is_fork})
    return calls

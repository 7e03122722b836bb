"""A session store of the Claude Agent SDK: a context for each transcript, a message for each entry."""

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any, cast
from weakref import WeakValueDictionary

from claude_agent_sdk import SessionKey, SessionListSubkeysKey, SessionStore, SessionStoreEntry, SessionStoreListEntry

from ._adapters.claude_calls import calls_of, without_copies
from ._adapters.claude_entries import NAME, batches, decode, encode, name_of, unique
from ._adapters.usage import report_usage
from ._blocking import Client
from ._client import AsyncClient
from ._errors import FastpacaError, ignore
from ._frameworks import async_client, epoch_seconds, read_log
from ._types import ContextInfo

FAILURES_MAX = 10_000


class FastpacaSessionStore(SessionStore):
    """Without ``client``: that of ``FASTPACA_URL``. ``prefix`` begins the id of each context.

    ``settings``, or a function of the ``SessionKey``, apply when a transcript gets its first entry.
    With ``report_usage``, each model call of a transcript is added to the costs of its context.
    """

    def __init__(
        self,
        client: Client | AsyncClient | None = None,
        *,
        settings: Mapping[str, Any] | Callable[[SessionKey], Mapping[str, Any]] | None = None,
        prefix: str = "claude:",
        report_usage: bool = True,
    ) -> None:
        self._client = async_client(client)
        self._settings = settings or {}
        self._prefix = prefix
        self._reports_usage = report_usage
        # The last seq before each append that failed. It may have been applied, so its entries are still new.
        self._starts: dict[str, int] = {}
        self._locks: WeakValueDictionary[object, asyncio.Lock] = WeakValueDictionary()

    async def append(self, key: SessionKey, entries: list[SessionStoreEntry]) -> None:
        context_id, distinct = self._id(key), unique(entries)
        messages = [encode(entry) for entry in distinct]
        if not messages:
            return
        settings = dict(self._settings(key) if callable(self._settings) else self._settings)
        settings["metadata"] = {**settings.get("metadata", {}), **_metadata(key)}
        context = self._client.context(context_id, **settings)
        async with self._lock(context_id):
            info = None
            with ignore("context_not_found"):
                info = await context.info()
            # A deleted session may have had another owner.
            if info is None or info["message_count"] == 0:
                info = await context.update(**settings)
            if len(self._starts) > FAILURES_MAX:
                self._starts.clear()
            start = self._starts.setdefault(context_id, info["last_seq"])
            seqs: list[int] = []
            for batch in batches(messages):
                seqs += [place["seq"] for place in (await context.append(batch, upsert=True))["messages"]]
            self._starts.pop(context_id, None)
            if not self._reports_usage:
                return
            # Each message adds one to the version.
            offset = info["version"] - info["last_seq"] - 1
            added = [(entry, seq + offset) for entry, seq in zip(distinct, seqs, strict=True) if seq > start]
            calls = calls_of(added, key["session_id"])
            try:
                calls = await without_copies(self._client, self._prefix, info, [entry for entry, _ in added], calls)
            except FastpacaError as error:
                logging.getLogger("fastpaca").warning("Cannot tell whether %r is a fork: %s", context_id, error)
            for _, report in calls:
                # The program chooses the prompt.
                await report_usage(context, **report, calibrate=False)

    async def load(self, key: SessionKey) -> list[SessionStoreEntry] | None:
        entries = map(decode, await read_log(self._client.context(self._id(key))))
        return [cast(SessionStoreEntry, entry) for entry in entries if entry is not None] or None

    async def list_sessions(self, project_key: str) -> list[SessionStoreListEntry]:
        return [
            {
                "session_id": info["metadata"][NAME]["sessionId"],
                "mtime": round(epoch_seconds(info["updated_at"]) * 1000),
            }
            for info in await self._transcripts(self._mains(project_key))
        ]

    # The SDK takes its own method for "not implemented", and loads the sessions instead. Merely
    # inherited, it would make this class abstract for type checkers.
    list_session_summaries = SessionStore.list_session_summaries

    async def list_subkeys(self, key: SessionListSubkeysKey) -> list[str]:
        return [info["metadata"][NAME]["subpath"] for info in await self._transcripts(self._subs(key))]

    async def delete(self, key: SessionKey) -> None:
        """Erases a transcript, and with a session those of its subagents. The key stays usable."""
        if key.get("subpath") is None:
            for subpath in await self.list_subkeys(key):
                await self.delete({**key, "subpath": subpath})
        context = self._client.context(self._id(key))
        async with self._lock(context.id):
            with ignore("context_not_found"):
                await context.rewind(0, erase=True)
                await context.update(metadata=_metadata(key))

    async def _transcripts(self, prefix: str) -> list[ContextInfo]:
        found = self._client.contexts(prefix=prefix, status="active")
        return [info async for info in found if info["message_count"] > 0 and NAME in info["metadata"]]

    def _lock(self, context_id: str) -> asyncio.Lock:
        """Keeps the order of calls. A lock belongs to one event loop."""
        return self._locks.setdefault((asyncio.get_running_loop(), context_id), asyncio.Lock())

    def _id(self, key: SessionKey) -> str:
        subpath = key.get("subpath")
        if subpath is None:
            return self._mains(key["project_key"]) + name_of(key["session_id"])
        if subpath == "":
            raise ValueError("subpath is ''. Leave it out for the main transcript.")
        return self._subs(key) + name_of(subpath)

    def _mains(self, project_key: str) -> str:
        return f"{self._prefix}{name_of(project_key)}:main:"

    def _subs(self, key: SessionListSubkeysKey) -> str:
        return f"{self._prefix}{name_of(key['project_key'])}:sub:{name_of(key['session_id'])}:"


def _metadata(key: SessionKey) -> dict[str, Any]:
    sub = {"subpath": key["subpath"]} if key.get("subpath") else {}
    return {NAME: {"projectKey": key["project_key"], "sessionId": key["session_id"], **sub}}

"""A checkpointer of LangGraph.

A thread is one context. Its messages have ids, so that each is found by one read, however long the thread is:

- a checkpoint, with its small channel values; - a value: one version of one channel; - ``latest``: names the newest
checkpoint of a namespace, and is replaced in the same step in which that is appended; - writes of a task. Those of
one checkpoint have no common id. They are near each other in the log: the first is found by its id, the others
follow within ``REGION`` messages. A write further away begins another region, with the next id.

Between them stands the thread's transcript: see ``_adapters/langgraph_transcripts.py``.

Messages with the role ``call`` are left by earlier versions, and nothing reads them.
"""

import base64
import contextlib
import hashlib
import itertools
import json
import math
import random
import re
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from typing import Any

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    PendingWrite,
    get_checkpoint_id,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer

from ._adapters.langgraph_messages import message_channels, messages_in_write
from ._adapters.langgraph_transcripts import Listed, Step, Transcripts, append_with_transcript, messages_of_state
from ._adapters.langgraph_usage import KnownAnswers, UsageHandler
from ._adapters.usage import report_usage
from ._blocking import Client, client_over
from ._client import AsyncClient
from ._context import AsyncContext
from ._errors import FastpacaError, ignore
from ._frameworks import as_user, find_message
from ._net import AsyncioNet, BlockingNet, iterate, run
from ._pruning import Entry, Key, ThreadIndex
from ._types import Message

REGION = 32
"""Messages of a region. Reads of old checkpoints get so many, whatever they are."""
REGIONS_MAX = 1000
"""Regions that a saver remembers. Others cost one more call."""
SMALL_TEXT_MAX = 1000
BODY_BYTES_MAX = 24 * 1024 * 1024
PAGE = 100
PASSED_MAX = 5 * PAGE
"""Messages that a listing keeps."""
TASK_PATH = re.compile(r"__pregel_pu(ll|sh)")
"""In the paths of nodes and tasks. Other writes are input or the application's updates."""
USER_KEYS = ("user_id", "userId", "langgraph_auth_user_id")
"""Keys of ``configurable`` that name the person of a run. The first that is set counts."""
# Messages of the window stay on the nodes. Others may be only in the archive, which is slower and can be down.
SETTINGS: Mapping[str, Any] = {"policy": {"strategy": "manual"}}


class FastpacaSaver(BaseCheckpointSaver[str]):
    """Works with ``invoke`` and ``ainvoke``. Without ``client``: that of ``FASTPACA_URL``. Contexts are named
    ``prefix`` + thread id, and created with ``settings``: those of ``client.context``, or a function of the thread id
    that returns them. With ``report_usage``, each answer of a model is added to the costs of its thread. With a
    ``serde``, which may encrypt, threads get no readable transcript."""

    def __init__(
        self,
        client: Client | AsyncClient | None = None,
        *,
        prefix: str = "langgraph:",
        serde: SerializerProtocol | None = None,
        settings: Mapping[str, Any] | Callable[[str], Mapping[str, Any]] | None = None,
        report_usage: bool = True,
    ) -> None:
        super().__init__(serde=serde)
        self._prefix = prefix
        self._settings = settings or {}
        self._blocking = client_over(BlockingNet(), client)
        self._asyncio = client_over(AsyncioNet(), client)
        self._regions: dict[str, tuple[int, int]] = {}
        self._known = KnownAnswers(is_on=report_usage)
        self._transcripts = Transcripts() if serde is None else None

    def usage_handler(self, config: RunnableConfig) -> BaseCallbackHandler:
        """For the ``callbacks`` of a run in this thread: also reports calls that are stopped or never stored."""
        return UsageHandler(self._context_to_write(self._blocking, config["configurable"]), self._known)

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return run(self._get(self._blocking, config))

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await self._get(self._asyncio, config)

    def get_delta_channel_history(self, *, config: RunnableConfig, channels: Sequence[str]) -> Mapping[str, Any]:
        return self._replayed(config, super().get_delta_channel_history(config=config, channels=channels))

    async def aget_delta_channel_history(self, *, config: RunnableConfig, channels: Sequence[str]) -> Mapping[str, Any]:
        return self._replayed(config, await super().aget_delta_channel_history(config=config, channels=channels))

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        yield from iterate(self._list(self._blocking, config, filter or {}, before, limit))

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        async for item in self._list(self._asyncio, config, filter or {}, before, limit):
            yield item

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return run(self._put(self._blocking, config, checkpoint, metadata, new_versions))

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return await self._put(self._asyncio, config, checkpoint, metadata, new_versions)

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        run(self._put_writes(self._blocking, config, writes, task_id, task_path))

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await self._put_writes(self._asyncio, config, writes, task_id, task_path)

    def delete_thread(self, thread_id: str) -> None:
        """Erases the thread from all disks. Its id can be used again."""
        run(self._delete(self._blocking, thread_id))

    async def adelete_thread(self, thread_id: str) -> None:
        """Erases the thread from all disks. Its id can be used again."""
        await self._delete(self._asyncio, thread_id)

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        """Copies a thread to an id that was not used before."""
        run(self._copy(self._blocking, source_thread_id, target_thread_id))

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        """Copies a thread to an id that was not used before."""
        await self._copy(self._asyncio, source_thread_id, target_thread_id)

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        """Erases all checkpoints but the latest of each namespace, or with ``"delete"`` all. Ancestors that a
        ``DeltaChannel`` needs stay."""
        run(self._prune(self._blocking, thread_ids, strategy))

    async def aprune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        """Erases all checkpoints but the latest of each namespace, or with ``"delete"`` all. Ancestors that a
        ``DeltaChannel`` needs stay."""
        await self._prune(self._asyncio, thread_ids, strategy)

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        """Erases the checkpoints and writes of runs. Reads all threads to find them."""
        run(self._delete_runs(self._blocking, run_ids))

    async def adelete_for_runs(self, run_ids: Sequence[str]) -> None:
        """Erases the checkpoints and writes of runs. Reads all threads to find them."""
        await self._delete_runs(self._asyncio, run_ids)

    def get_next_version(self, current: str | None, channel: None) -> str:
        """The random part keeps the values of branches apart, which begin with the same version."""
        number = 0 if current is None else int(str(current).split(".")[0])
        return f"{number + 1:032}.{random.random():016}"

    def _context(self, client: AsyncClient, thread_id: str) -> AsyncContext:
        return client.context(f"{self._prefix}{thread_id}")

    def _context_to_write(self, client: AsyncClient, place: Mapping[str, Any]) -> AsyncContext:
        context = client.context(f"{self._prefix}{place['thread_id']}", **self._settings_of(place["thread_id"]))
        return as_user(context, next((place[key] for key in USER_KEYS if place.get(key) is not None), None))

    def _settings_of(self, thread_id: str) -> Mapping[str, Any]:
        return {**SETTINGS, **(self._settings(thread_id) if callable(self._settings) else self._settings)}

    def _transcripts_in(self, namespace: str) -> Transcripts | None:
        """The messages of a subgraph count once it returns them to the root graph."""
        return self._transcripts if not namespace and type(self.serde) is JsonPlusSerializer else None

    def _replayed(self, config: RunnableConfig, history: Mapping[str, Any]) -> Mapping[str, Any]:
        place, checkpoint_id = config["configurable"], get_checkpoint_id(config)
        if checkpoint_id and (transcripts := self._transcripts_in(place.get("checkpoint_ns", ""))):
            transcripts.replayed(self._context(self._blocking, place["thread_id"]).id, checkpoint_id, history)
        return history

    async def _copy(self, client: AsyncClient, source: str, target: str) -> None:
        metadata = self._settings_of(target).get("metadata")
        await self._context(client, source).fork(f"{self._prefix}{target}", metadata=metadata)

    async def _prune(self, client: AsyncClient, thread_ids: Sequence[str], strategy: str) -> None:
        if strategy not in ("keep_latest", "delete"):
            raise ValueError(f"strategy is {strategy!r}. Pass 'keep_latest' or 'delete'.")
        for thread_id in _id_set(thread_ids):
            if strategy == "delete":
                await self._delete(client, thread_id)
            else:
                index = await self._index(self._context(client, thread_id))
                await self._erase(client, index, index.outdated())
        self._regions.clear()

    async def _delete_runs(self, client: AsyncClient, run_ids: Sequence[str]) -> None:
        if not (runs := _id_set(run_ids)):
            return
        # All threads are checked before the first is changed.
        affected = []
        async for info in client.contexts(prefix=self._prefix, status="active"):
            index = await self._index(client.context(info["id"]))
            if index.of_runs(runs) or any(index.markers().values()):
                affected.append(index.context)
        for context in affected:
            index = await self._index(context)
            await self._erase(client, index, index.of_runs(runs))
        self._regions.clear()

    async def _erase(self, client: AsyncClient, index: ThreadIndex, keys: set[Key]) -> None:
        if keys or index.markers():
            await index.erase(keys, await self._kept_messages(client, index, keys))

    async def _kept_messages(self, client: AsyncClient, index: ThreadIndex, erased: set[Key]) -> Listed:
        """The messages that the other checkpoints have, each with its newest content."""
        log, wanted = _Log(index.context), {row["id"] for row in index.transcript()}
        found: Listed = {}
        replayed: set[tuple[str, str]] = set()
        for namespace, name in sorted(index.checkpoints.keys() - erased, reverse=True):
            if namespace or wanted <= found.keys():
                continue
            entry = index.checkpoints[namespace, name]
            saved = await self._load(client, log, index.context.id.removeprefix(self._prefix), await log.at(entry.seq))
            # The messages of a delta channel are in the writes of the parent.
            deltas = entry.absent_channels.intersection(message_channels(saved.checkpoint["channel_versions"]))
            replayed |= {(entry.parent[1], channel) for channel in deltas}
            writes = [value for _, channel, value in saved.pending_writes or () if (name, channel) in replayed]
            written = {message.name(): message for value in writes for message in messages_in_write(value)}
            found = messages_of_state(saved.checkpoint) | written | found
        return found

    async def _index(self, context: AsyncContext) -> ThreadIndex:
        log, index = _Log(context), ThreadIndex(context, [], {})
        async for message in log.backwards():
            facts = message["metadata"]
            index.messages.append({**message, "parts": []})
            if message["role"] == "checkpoint" and "apart" in facts:
                index.checkpoints[facts["namespace"], facts["checkpoint"]] = self._entry(await log.whole(message))
        return index

    def _entry(self, message: Message) -> Entry:
        facts = message["metadata"]
        checkpoint, metadata = map(self._unpack, message["parts"])
        namespace, versions = facts["namespace"], checkpoint["channel_versions"]
        return Entry(
            seq=message["seq"],
            parent=(namespace, facts["parent"]),
            run_id=str(metadata["run_id"]) if metadata.get("run_id") else None,
            latest_id=_id(namespace),
            value_ids=[_id(namespace, channel, versions.get(channel)) for channel in facts["apart"]],
            absent_channels=set(versions) - {*checkpoint["channel_values"], *facts["apart"]},
            delta_channels=set(metadata.get("counters_since_delta_snapshot") or ()),
        )

    async def _put(
        self,
        client: AsyncClient,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        place = config["configurable"]
        namespace, checkpoint_id = place.get("checkpoint_ns", ""), checkpoint["id"]
        context = self._context_to_write(client, place)
        values = dict(checkpoint["channel_values"])
        reports = self._known.take(context.id, [values.get(channel) for channel in new_versions])
        for channel in new_versions:
            if type(values.get(channel)).__name__ == "_TranscriptWrite":
                values[channel] = await self._whole_list(_Log(context), config, channel, values[channel])
        apart = [channel for channel, value in values.items() if not _is_small(value)]
        small = {channel: value for channel, value in values.items() if channel not in apart}
        transcripts, addition = self._transcripts_in(namespace), None
        if transcripts:
            has_deltas = bool(metadata.get("counters_since_delta_snapshot"))
            whole: Checkpoint = {**checkpoint, "channel_values": values}
            addition = transcripts.next(Step(context.id, place.get("checkpoint_id"), whole, new_versions, has_deltas))
        facts = {
            "namespace": namespace,
            "checkpoint": checkpoint_id,
            "parent": place.get("checkpoint_id"),
            "apart": apart,
            **({"transcript": True} if addition and addition.is_flagged else {}),
        }
        content = [
            self._pack({**checkpoint, "channel_values": small}),
            self._pack(get_checkpoint_metadata(config, metadata)),
        ]
        messages = [
            _message("value", [self._pack(values[channel])], _id(namespace, channel, new_versions[channel]))
            for channel in apart
            if channel in new_versions
        ]
        if sum(len(message["parts"][0]["data"]) for message in messages) > BODY_BYTES_MAX:
            for message in messages:
                await context.append([message], upsert=True)
            messages = []
        messages.append(_message("checkpoint", content, _id(namespace, checkpoint_id), facts))
        messages.append(_message("latest", [], _id(namespace), {"checkpoint": checkpoint_id}))
        await append_with_transcript(context, addition.messages() if addition else [], messages)
        if transcripts and addition:
            transcripts.confirm(addition)
        # The input of a subgraph may have an answer that its node has just got.
        if metadata.get("source") == "loop" or (metadata.get("source") == "input" and namespace):
            await client.net.gather(report_usage(context, **report) for report in reports)
        return _config(place["thread_id"], namespace, checkpoint_id)

    async def _whole_list(self, log: _Log, parent: RunnableConfig, channel: str, write: Any) -> Sequence[Any]:
        """The whole list of a ``TranscriptChannel``, which writes only new messages until it has loaded a list."""
        added = [entry.value for entry in write.entries]
        if write.base == 0:
            return added
        namespace, parent_id = parent["configurable"].get("checkpoint_ns", ""), get_checkpoint_id(parent)
        message = await log.find(_id(namespace, parent_id))
        versions = self._unpack(message["parts"][0])["channel_versions"] if message else {}
        stored = await log.find(_id(namespace, channel, versions.get(channel)))
        if stored is None:
            raise ValueError(f"Channel {channel} continues checkpoint {parent_id}, which is not stored. Run again.")
        return [*self._unpack(stored["parts"][0])[: write.base], *added]

    async def _put_writes(
        self,
        client: AsyncClient,
        config: RunnableConfig,
        writes: Sequence[tuple[str, Any]],
        task_id: str,
        task_path: str,
    ) -> None:
        if not writes:
            return
        place = config["configurable"]
        checkpoint = [place.get("checkpoint_ns", ""), place["checkpoint_id"]]
        context = self._context_to_write(client, place)
        reports = self._known.take(context.id, writes)
        if transcripts := self._transcripts_in(checkpoint[0]):
            transcripts.wrote(context.id, checkpoint[1], [(task_id, *write) for write in writes], task_path)
        parts = [
            {**self._pack(value), "channel": channel, "index": WRITES_IDX_MAP.get(channel, index)}
            for index, (channel, value) in enumerate(writes)
        ]
        facts = {"checkpoint": checkpoint, "task": task_id, "path": task_path}
        await self._append_writes(context, parts, facts)
        if TASK_PATH.search(task_path) and (checkpoint[0] or not task_path.endswith(", __start__")):
            await client.net.gather(report_usage(context, **report) for report in reports)

    async def _append_writes(
        self, context: AsyncContext, parts: Sequence[Mapping[str, Any]], facts: Mapping[str, Any]
    ) -> None:
        checkpoint = facts["checkpoint"]
        name = _id(context.id, *checkpoint)
        region, first = self._regions.get(name, (-1, -REGION))
        while True:
            if region >= 0:
                written = await context.append(_message("writes", parts, None, facts))
                if written["seq"] < first + REGION:
                    return
            region += 1
            try:
                written = await context.append(_message("writes", parts, _id(*checkpoint, region), facts))
            except FastpacaError as error:
                if error.code != "message_exists":
                    raise
                first = error.details["seq"]
                self._remember(name, region, first)
                continue
            self._remember(name, region, written["seq"])
            return

    def _remember(self, name: str, region: int, first: int) -> None:
        self._regions[name] = (region, first)
        if len(self._regions) > REGIONS_MAX:
            # Another thread may change the dictionary meanwhile.
            with contextlib.suppress(RuntimeError, StopIteration):
                self._regions.pop(next(iter(self._regions)), None)

    async def _delete(self, client: AsyncClient, thread_id: str) -> None:
        self._regions.clear()
        with ignore("context_not_found"):
            await client.delete_context(f"{self._prefix}{thread_id}", purge=True, keep_id=True)

    async def _get(self, client: AsyncClient, config: RunnableConfig) -> CheckpointTuple | None:
        place = config["configurable"]
        context = self._context(client, place["thread_id"])
        log = _Log(context)
        namespace, checkpoint_id = place.get("checkpoint_ns", ""), get_checkpoint_id(config)
        if checkpoint_id is None:
            latest = await log.find(_id(namespace))
            if latest is None:
                return None
            checkpoint_id = latest["metadata"]["checkpoint"]
        message = await log.find(_id(namespace, checkpoint_id))
        if message is None:
            return None
        saved = await self._load(client, log, place["thread_id"], message)
        if transcripts := self._transcripts_in(namespace):
            transcripts.loaded(context.id, saved.checkpoint, is_flagged="transcript" in message["metadata"])
            transcripts.wrote(context.id, checkpoint_id, saved.pending_writes or (), "")
        return saved

    async def _list(
        self,
        client: AsyncClient,
        config: RunnableConfig | None,
        filter: Mapping[str, Any],
        before: RunnableConfig | None,
        limit: int | None,
    ) -> AsyncIterator[CheckpointTuple]:
        """Newest first."""
        place = config["configurable"] if config else {}
        wanted = {"namespace": place.get("checkpoint_ns"), "checkpoint": place.get("checkpoint_id") or None}
        end = get_checkpoint_id(before) if before else None
        left = math.inf if limit is None else limit
        async for thread_id in self._threads(client, config):
            log = _Log(self._context(client, thread_id))
            async for message in log.backwards():
                if left <= 0:
                    return
                facts = message["metadata"]
                if message["role"] != "checkpoint" or (end and facts["checkpoint"] >= end):
                    continue
                if any(value not in (None, facts[name]) for name, value in wanted.items()):
                    continue
                metadata = self._unpack((await log.whole(message))["parts"][1])
                if any(metadata.get(name) != value for name, value in filter.items()):
                    continue
                left -= 1
                yield await self._load(client, log, thread_id, message)

    async def _threads(self, client: AsyncClient, config: RunnableConfig | None) -> AsyncIterator[str]:
        if config is not None:
            yield config["configurable"]["thread_id"]
            return
        async for context in client.contexts(prefix=self._prefix):
            yield context["id"].removeprefix(self._prefix)

    async def _load(self, client: AsyncClient, log: _Log, thread_id: str, message: Message) -> CheckpointTuple:
        facts = message["metadata"]
        namespace, checkpoint_id, apart = facts["namespace"], facts["checkpoint"], facts["apart"]
        checkpoint, metadata = [self._unpack(part) for part in (await log.whole(message))["parts"]]

        async def value(channel: str) -> dict[str, Any]:
            found = await log.find(_id(namespace, channel, checkpoint["channel_versions"].get(channel)))
            return {} if found is None else {channel: self._unpack(found["parts"][0])}

        reads: Sequence[Any] = [self._writes(log, [namespace, checkpoint_id]), *map(value, apart)]
        writes, *values = await client.net.gather(reads)
        for found in values:
            checkpoint["channel_values"].update(found)
        self._known.take(self._context(client, thread_id).id, [checkpoint["channel_values"], writes])
        parent = facts["parent"]
        return CheckpointTuple(
            config=_config(thread_id, namespace, checkpoint_id),
            checkpoint=checkpoint,
            metadata=metadata,
            parent_config=_config(thread_id, namespace, parent) if parent else None,
            pending_writes=writes,
        )

    async def _writes(self, log: _Log, checkpoint: Sequence[str]) -> Sequence[PendingWrite]:
        """In the order in which tasks apply."""
        found: dict[tuple[str, int], tuple[str, Any]] = {}
        for region in itertools.count():
            first = await log.find(_id(*checkpoint, region))
            if first is None:
                break
            last = seq = first["seq"] + REGION - 1
            for message in await log.span(first["seq"], last):
                seq, facts = message["seq"], message["metadata"]
                if seq > last or message["role"] != "writes" or facts["checkpoint"] != checkpoint:
                    continue
                for part in (await log.whole(message))["parts"]:
                    name, write = (facts["task"], part["index"]), (facts["path"], part)
                    # A task that runs again keeps its first results, but may be interrupted or fail again.
                    found[name] = found.get(name, write) if part["index"] >= 0 else write
            if seq < last:
                break
        order = sorted(found.items(), key=lambda entry: (entry[1][0], *entry[0]))
        return [(task, part["channel"], self._unpack(part)) for (task, _), (_, part) in order]

    def _pack(self, value: Any) -> dict[str, Any]:
        kind, data = self.serde.dumps_typed(value)
        # Large files are stored apart from messages, and none is counted as text.
        return {"type": "file", "format": kind, "data": base64.b64encode(data).decode()}

    def _unpack(self, part: Mapping[str, Any]) -> Any:
        return self.serde.loads_typed((part["format"], base64.b64decode(part["data"])))


class _Log:
    """Reads the messages of a thread. A listing goes backwards and keeps what it has passed: a checkpoint refers to
    little else."""

    def __init__(self, context: AsyncContext) -> None:
        self._context = context
        self._passed: dict[int, Message] = {}
        self._by_id: dict[str, Message] = {}
        self._end = 0

    async def find(self, message_id: str) -> Message | None:
        if message_id in self._by_id:
            return await self.whole(self._by_id[message_id])
        return await find_message(self._context, message_id)

    async def at(self, seq: int) -> Message:
        return await self._context.get(seq)

    async def span(self, first: int, last: int) -> Sequence[Message]:
        """If ``last`` is erased, the next message takes its place, so that a gap is not taken for the log's end."""
        seqs = range(first, min(last, self._end) + 1)
        if seqs and all(seq in self._passed for seq in seqs):
            return [self._passed[seq] for seq in seqs]
        found = []
        async for message in self._context.messages(from_seq=first, limit=last - first + 1, attachments="links"):
            found.append(message)
            if message["seq"] >= last:
                break
        return found

    async def backwards(self) -> AsyncIterator[Message]:
        last = 0
        with ignore("context_not_found"):
            last = self._end = (await self._context.info())["last_seq"]
        while last > 0:
            page = [each for each in await self.span(max(1, last - PAGE + 1), last) if each["seq"] <= last]
            for message in reversed(page):
                self._passed[message["seq"]] = self._by_id[message.get("id", "")] = message
            while len(self._passed) > PASSED_MAX:
                passed = self._passed.pop(next(iter(self._passed)))
                self._by_id.pop(passed.get("id", ""), None)
            for message in reversed(page):
                yield message
            last -= PAGE

    async def whole(self, message: Message) -> Message:
        """Pages have links in place of long values."""
        is_whole = not any(part["data"].startswith("/v1/contexts/") for part in message["parts"])
        return message if is_whole else await self._context.get(message["seq"])


def _message(
    role: str, parts: Sequence[Mapping[str, Any]], message_id: str | None, metadata: Mapping[str, Any] | None = None
) -> dict[str, Any]:
    return {"role": role, "parts": parts, "id": message_id or "", "metadata": metadata or {}, "token_count": 0}


def _id(*names: str | int | float | None) -> str:
    """Namespaces of nested graphs are longer than an id may be."""
    return hashlib.sha256(json.dumps(names).encode()).hexdigest()


def _id_set(ids: Sequence[str]) -> set[str]:
    if isinstance(ids, str):
        raise TypeError(f"{ids!r} is one id. Pass a list of ids.")
    return set(map(str, ids))


def _config(thread_id: str, namespace: str, checkpoint_id: str) -> RunnableConfig:
    return {"configurable": {"thread_id": thread_id, "checkpoint_ns": namespace, "checkpoint_id": checkpoint_id}}


def _is_small(value: Any) -> bool:
    return (
        value is None
        or isinstance(value, (bool, int, float))
        or (isinstance(value, str) and len(value) <= SMALL_TEXT_MAX)
    )

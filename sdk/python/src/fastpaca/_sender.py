"""Stores the chunks of ``draft.write`` in the background, those of many drafts in one call.

A node accepts a repeated add only with the same chunks at the same offset. So a batch never changes once it may have
been sent, and anybody may send it again: its own route after a shared call, or a copy of the draft in another process.
"""

import asyncio
import logging
import os
import threading
import time
from collections.abc import Coroutine, Sequence
from contextvars import Context
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from ._errors import FastpacaError, ends_draft
from ._net import run
from ._pools import current_owner
from ._transport import Encoded, Transport

INTERVAL = 0.1
CHUNKS_MAX = 1000
"""Chunks of one call, and chunks of one draft that may wait."""
BATCH_BYTES_MAX = 64 * 1024
"""Collecting must not make a call too large. A larger chunk goes alone."""
SHARED_BATCH_BYTES_MAX = 16_000
SHARED_ADDS_MAX = 256
SHARED_BYTES_MAX = 1_000_000
SHARED_TIMEOUT = 2.0

Job = asyncio.Task[None] | threading.Thread


class Writer(Protocol):
    """The draft of a batch."""

    _offset: int | None

    def _encode(self, batch: Batch, *, is_shared: bool) -> Encoded: ...

    async def _store(self, batch: Batch) -> Any:
        """Sends a batch by the draft's own route."""

    def _note_stored(self, answer: Any) -> bool:
        """True if the answer is the first to ask for a stop."""

    def _note_stop(self) -> None: ...


class Caller(NamedTuple):
    """Captured in ``write``, as key functions and hooks of httpx may depend on who calls."""

    draft: Writer
    transport: Transport
    group: int | None
    variables: Context


@dataclass
class Batch:
    caller: Caller
    first: int
    """Chunks that were written before this batch."""
    chunks: list[bytes] = field(default_factory=list)
    size: int = 0

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "caller": None, "chunks": self.chunks.copy()}


class Outbox:
    """Queue of one draft. Only its first batch can be under way, and only its last can grow."""

    def __init__(self, sender: Sender | None = None) -> None:
        self.sender = sender
        self.batches: list[Batch] = []
        self.written = 0
        self.first_pid: int | None = None
        """The process of the first write; None in a pickled copy."""
        self.failure: Exception | None = None
        self.is_collecting = False
        self.is_sending = False
        self.needs_key = False
        """The key of the first batch was refused. The writer's next call brings the current one."""
        self.was_refused = False
        self.waiters: list[asyncio.Event | threading.Event] = []

    def __reduce__(self) -> tuple[Any, ...]:
        return Outbox, (), {"batches": self.batches.copy(), "written": self.written, "failure": self.failure}

    def moved(self, sender: Sender, caller: Caller) -> Outbox:
        """A copy for this process and event loop. The former sender may go on or not."""
        outbox = Outbox(sender)
        outbox.batches = [Batch(caller, each.first, each.chunks.copy(), each.size) for each in self.batches.copy()]
        outbox.written, outbox.failure, outbox.was_refused = self.written, self.failure, self.was_refused
        outbox.first_pid = self.first_pid if self.written else os.getpid()
        return outbox

    def put(self, caller: Caller, chunk: bytes) -> None:
        last = self.batches[-1] if self.is_collecting else None
        if last is None or len(last.chunks) == CHUNKS_MAX or last.size + len(chunk) > BATCH_BYTES_MAX:
            self.batches.append(last := Batch(caller, self.written))
            self.is_collecting = True
        last.chunks.append(chunk)
        last.size += len(chunk) + 1
        self.written += 1


class Sender:
    """One for each client, process and event loop. It has tasks or threads only while chunks wait."""

    def __init__(self, *, is_async: bool) -> None:
        self.lock = threading.RLock()
        """Guards the sender and its outboxes. A forked child has a new sender, so it inherits no held lock."""
        self._is_async = is_async
        self._busy: dict[Outbox, None] = {}
        self._jobs: set[Job] = set()
        self._timer: Job | None = None
        self._idle = threading.Event()
        """Wakes the timer's thread when nothing is left to send."""
        self._due_at = 0.0

    def put(self, outbox: Outbox, caller: Caller, chunks: Sequence[bytes]) -> None:
        """Needs the lock."""
        is_first = outbox.written == 0
        if outbox.failure is None:
            for chunk in chunks:
                outbox.put(caller, chunk)
        self._schedule(outbox, is_urgent=is_first)

    async def wait(self, outbox: Outbox, *, left: int = 0) -> None:
        """Sends without delay, until all but the last ``left`` chunks are stored, or one was refused."""
        end = outbox.written - left
        while True:
            with self.lock:
                if not outbox.batches or outbox.needs_key or outbox.batches[0].first >= end:
                    return
                settled = asyncio.Event() if self._is_async else threading.Event()
                outbox.waiters.append(settled)
                self._schedule(outbox, is_urgent=True)
            if isinstance(settled, asyncio.Event):
                await settled.wait()
            else:
                settled.wait()

    async def close(self) -> None:
        """Sends what waits, and waits for the tasks or threads."""
        with self.lock:
            outboxes = list(self._busy)
            for outbox in outboxes:
                self._schedule(outbox, is_urgent=True)
        for outbox in outboxes:
            await self.wait(outbox)
        with self.lock:
            jobs = list(self._jobs)
        for job in jobs:
            if isinstance(job, asyncio.Task):
                await asyncio.wait([job])
            elif job is not threading.current_thread():
                job.join()

    def _schedule(self, outbox: Outbox, *, is_urgent: bool) -> None:
        if outbox.is_sending or outbox.needs_key or not outbox.batches:
            return
        self._busy[outbox] = None
        if is_urgent or len(outbox.batches) > 1:
            if self._due_at <= (now := time.monotonic()):
                self._due_at = now + INTERVAL
            self._send_alone(outbox)
        elif self._timer is None:
            self._idle.clear()
            self._timer = self._start(self._tick(self._due_at), Context())

    async def _tick(self, due_at: float) -> None:
        delay = max(0, due_at - time.monotonic())
        if self._is_async:
            await asyncio.sleep(delay)
        else:
            self._idle.wait(delay)
        with self.lock:
            self._timer = None
            groups: dict[object, list[Outbox]] = {}
            for outbox in self._busy:
                if not outbox.is_sending:
                    groups.setdefault(self._destination(outbox.batches[0]) or outbox, []).append(outbox)
            if groups:
                self._due_at = time.monotonic() + INTERVAL
            for outboxes in groups.values():
                self._send_together(outboxes)

    def _destination(self, batch: Batch) -> object:
        """Equal for batches that may share a call; None for one that may not."""
        draft, transport, group, _ = batch.caller
        if draft._offset is None or batch.size > SHARED_BATCH_BYTES_MAX:
            return None
        credential = transport.credential()
        return credential and (credential, transport.node_of(group))

    def _send_together(self, outboxes: list[Outbox]) -> None:
        calls: list[dict[Outbox, bytes]] = [{}]
        size = 0
        for outbox in outboxes if len(outboxes) > 1 else ():
            batch = self._seal(outbox)
            add = batch.caller.draft._encode(batch, is_shared=True)
            if len(calls[-1]) == SHARED_ADDS_MAX or size + len(add) > SHARED_BYTES_MAX:
                calls.append({})
                size = 0
            calls[-1][outbox] = add
            size += len(add)
        for adds in calls:
            if len(adds) > 1:
                self._start(self._share(adds), Context(), list(adds))
            else:
                self._send_alone(outboxes[-1])

    def _send_alone(self, outbox: Outbox) -> None:
        outbox.is_sending = True
        self._start(self._store(outbox), outbox.batches[0].caller.variables, [outbox])

    def _seal(self, outbox: Outbox) -> Batch:
        outbox.is_sending = True
        outbox.is_collecting &= len(outbox.batches) > 1
        return outbox.batches[0]

    async def _store(self, outbox: Outbox) -> None:
        with self.lock:
            batch = self._seal(outbox)
        try:
            self._accept(outbox, await batch.caller.draft._store(batch))
        except Exception as error:
            with self.lock:
                outbox.needs_key = isinstance(error, FastpacaError) and error.status == 401 and not outbox.was_refused
                outbox.was_refused = True
                if ends_draft(error):
                    self._start(_notify(batch.caller.draft), batch.caller.variables)
                self._release(outbox, None if outbox.needs_key else error)

    async def _share(self, adds: dict[Outbox, bytes]) -> None:
        """Only saves calls. Retries and errors are those of each draft's own route."""
        _, transport, group, _ = next(iter(adds)).batches[0].caller
        body = Encoded(b'{"adds":[%b]}' % b",".join(adds.values()))
        try:
            results = (await transport.send_once("/drafts", body, group=group, timeout=SHARED_TIMEOUT))["results"]
            stored = {outbox: result for outbox, result in zip(adds, results, strict=True) if "stop" in result}
        except Exception:
            stored = {}
        with self.lock:
            for outbox in adds:
                if outbox in stored:
                    self._accept(outbox, stored[outbox])
                else:
                    self._send_alone(outbox)

    def _accept(self, outbox: Outbox, answer: Any) -> None:
        with self.lock:
            caller, outbox.was_refused = outbox.batches.pop(0).caller, False
            if caller.draft._note_stored(answer):
                # A job of its own: ``on_stop`` may block, or finish the draft.
                self._start(_notify(caller.draft), caller.variables)
            is_awaited = bool(outbox.waiters)
            self._release(outbox)
            self._schedule(outbox, is_urgent=is_awaited)

    def _release(self, outbox: Outbox, failure: Exception | None = None) -> None:
        """Ends an attempt. Chunks after a failure are dropped, as they would leave a gap."""
        with self.lock:
            outbox.is_sending = False
            outbox.is_collecting &= failure is None and not outbox.needs_key
            if failure is not None:
                outbox.failure = failure
                outbox.batches.clear()
            if not outbox.batches or outbox.needs_key:
                self._busy.pop(outbox, None)
            if not self._busy:
                self._idle.set()
                if isinstance(self._timer, asyncio.Task):
                    self._timer.cancel()
                    self._timer = None
            while outbox.waiters:
                outbox.waiters.pop().set()

    def _start(self, work: Coroutine[Any, Any, None], variables: Context, sends: Sequence[Outbox] = ()) -> Job | None:
        """Needs the lock. If the job is cancelled, the next call of each draft in ``sends`` repeats its batch."""

        def end_task(task: asyncio.Task[None]) -> None:
            self._jobs.discard(task)
            if self._timer is task:
                self._timer = None
            for outbox in sends if task.cancelled() else ():
                self._release(outbox)

        def run_thread() -> None:
            try:
                variables.copy().run(run, work)
            finally:
                with self.lock:
                    self._jobs.discard(job)

        job: Job
        if self._is_async:
            job = task = variables.copy().run(asyncio.create_task, work)
            task.add_done_callback(end_task)
        else:
            job = thread = threading.Thread(target=run_thread, name="fastpaca-write", daemon=True)
            try:
                thread.start()
            except RuntimeError as error:
                work.close()
                for outbox in sends:
                    self._release(outbox, error)
                return None
        self._jobs.add(job)
        return job


def sender_of(transport: Transport) -> Sender:
    senders, owner = transport.senders, current_owner(transport.net.is_async)
    if sender := senders.get(owner):
        return sender
    for other in senders.copy():
        if other.loop and other.loop.is_closed():
            senders.pop(other, None)
    return senders.setdefault(owner, Sender(is_async=transport.net.is_async))


async def _notify(draft: Writer) -> None:
    try:
        draft._note_stop()
    except Exception:
        logging.getLogger("fastpaca").exception("on_stop of a draft failed")

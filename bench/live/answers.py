"""Live answers in Python, on the store and on Redis. Turn mirrors turn.ts."""

import asyncio
import json
import os
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

QUESTION = {"role": "user", "content": "Tell me more."}
TOKENS_A_SECOND = 50
SPREAD_SECONDS = 1
CONNECT_SECONDS = 10
DRAFT_SECONDS = 60
CONNECTIONS_MAX = 20_000

Json = dict[str, Any]


class Turn:
    def __init__(self, name: str, tokens: int, waits: list[float]) -> None:
        self.id = name
        self._tokens = tokens
        self._waits = waits
        self._written_at: list[float] = []
        self._count = 0
        self._fault: str | None = None
        self._started = asyncio.Event()

    async def generate(self) -> AsyncIterator[Json]:
        """Tokens queue up at a model's pace, so the time of a slow write counts as their wait."""
        loop = asyncio.get_running_loop()
        start = loop.time()
        queue: asyncio.Queue[Json] = asyncio.Queue()

        def emit(index: int) -> None:
            self._written_at.append(time.perf_counter())
            queue.put_nowait({"type": "text-delta", "id": "t", "delta": f"{index} "})
            if index + 1 < self._tokens:
                loop.call_at(start + (index + 1) / TOKENS_A_SECOND, emit, index + 1)

        emit(0)
        for _ in range(self._tokens):
            yield await queue.get()
        # A short answer could end before its reader connects, and then has nothing to stream.
        await asyncio.wait_for(self._started.wait(), CONNECT_SECONDS)

    def message(self) -> Json:
        return {"role": "assistant", "content": "".join(f"{i} " for i in range(self._tokens))}

    def read(self, chunk: Json) -> None:
        self._started.set()
        if self._count < len(self._written_at) and chunk["delta"] == f"{self._count} ":
            self._waits.append((time.perf_counter() - self._written_at[self._count]) * 1000)
            self._count += 1
        elif self._fault is None:
            self._fault = f"read {chunk['delta']!r} in place of token {self._count}"

    def check(self) -> None:
        if self._fault or self._count != self._tokens:
            raise RuntimeError(self._fault or f"read {self._count} of {self._tokens} tokens")


Application = Callable[[Turn], Awaitable[None]]


async def on_store(connection: Json) -> Application:
    sys.path.insert(0, os.path.join(connection["root"], "sdk/python/src"))
    from fastpaca import AsyncClient

    client = AsyncClient(base_url=connection["urls"])

    async def perform(turn: Turn) -> None:
        chat = client.context(turn.id)
        await chat.append(QUESTION, window={"for": "openai"})

        async def read() -> None:
            async for chunk in chat.draft(draft.id).stream():
                turn.read(chunk)

        async def write() -> None:
            async for chunk in turn.generate():
                await draft.write(chunk)
            await draft.finish(turn.message())

        async with chat.draft() as draft:
            await asyncio.gather(read(), write())

    return perform


async def on_redis(connection: Json) -> Application:
    from redis.asyncio import Redis

    redis = Redis.from_url(
        connection["urls"][0], max_connections=CONNECTIONS_MAX, socket_timeout=None
    )
    # All readers share a connection. It listens only while it has a channel.
    subscriber = redis.pubsub()
    await subscriber.subscribe("idle")
    readers: dict[str, tuple[Turn, asyncio.Queue[None]]] = {}

    async def listen() -> None:
        async for event in subscriber.listen():
            if reader := readers.get(event["channel"].decode()):
                turn, confirmations = reader
                if event["type"] == "message":
                    turn.read(json.loads(event["data"]))
                else:
                    confirmations.put_nowait(None)

    listening = asyncio.create_task(listen())

    async def perform(turn: Turn) -> None:
        if listening.done():
            listening.result()
        draft = f"{turn.id}:draft"
        pipeline = redis.pipeline(transaction=False)
        pipeline.rpush(turn.id, json.dumps(QUESTION)).lrange(turn.id, 0, -1)
        for entry in (await pipeline.execute())[1]:
            json.loads(entry)
        confirmations: asyncio.Queue[None] = asyncio.Queue()
        readers[turn.id] = (turn, confirmations)
        await subscriber.subscribe(turn.id)
        await confirmations.get()
        async for chunk in turn.generate():
            text = json.dumps(chunk)
            await pipeline.xadd(draft, {"text": text}).publish(turn.id, text).execute()
        pipeline.rpush(turn.id, json.dumps(turn.message())).expire(draft, DRAFT_SECONDS)
        await pipeline.execute()
        # The confirmation comes after all that was published.
        await subscriber.unsubscribe(turn.id)
        await confirmations.get()
        del readers[turn.id]

    return perform


class Answers:
    def __init__(self, connect: Callable[[Json], Awaitable[Application]]) -> None:
        self._connect = connect

    async def open(self, connection: Json) -> None:
        self._application = await self._connect(connection)

    async def answer(self, command: Json) -> Json:
        waits: list[float] = []

        async def perform(index: int) -> None:
            await asyncio.sleep(index * SPREAD_SECONDS / command["answers"])
            turn = Turn(f"{command['prefix']}-{index}", command["tokens"], waits)
            await self._application(turn)
            turn.check()

        turns = map(perform, range(command["answers"]))
        outcomes = await asyncio.gather(*turns, return_exceptions=True)
        return {"waits": waits, "errors": [repr(error) for error in outcomes if error is not None]}

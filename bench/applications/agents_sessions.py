"""Application on sessions of the OpenAI Agents SDK."""

import asyncio
import itertools
import json
import random
import time
import uuid
from typing import Any

LIMIT = 80  # About 8,000 tokens. Sessions cut by the number of items only.
WORDS = (
    "the agent asked for a summary of last quarter and we found that several invoices were "
    "missing so please check the ledger again"
).split()

Json = dict[str, Any]


def text(length: int) -> str:
    return " ".join(random.choices(WORDS, k=length // 4))[:length]


def question(size: int) -> list[Json]:
    return [{"role": "user", "content": text(size)}]


def answer(size: int) -> list[Json]:
    call = f"call_{uuid.uuid4().hex[:12]}"
    arguments = json.dumps({"query": text(size - 40)})
    content = [{"type": "output_text", "text": text(size), "annotations": []}]
    return [
        {"type": "function_call", "call_id": call, "name": "search", "arguments": arguments},
        {"type": "function_call_output", "call_id": call, "output": text(size)},
        {"type": "message", "role": "assistant", "id": f"msg_{call}", "status": "completed",
         "content": content},
    ]


class Sessions:
    async def open(self, command: Json) -> None:
        random.seed(1)
        url = command["urls"][0]
        self.size = command["messageBytes"]
        if url.startswith("redis:"):
            from agents.extensions.memory import RedisSession
            from redis.asyncio import Redis

            client = Redis.from_url(url)
            self.session = lambda name: RedisSession(name, redis_client=client)
        else:
            from agents.extensions.memory import SQLAlchemySession
            from sqlalchemy.ext.asyncio import create_async_engine

            url = url.replace("postgres://", "postgresql+asyncpg://")
            engine = create_async_engine(url, pool_size=command["workers"])
            await SQLAlchemySession("first", engine=engine, create_tables=True).get_items()
            self.session = lambda name: SQLAlchemySession(name, engine=engine)

    async def fill(self, command: Json) -> None:
        async def work(plan: list[str]) -> None:
            items: list[Json] = []
            while len(items) < command["length"]:
                items += question(self.size) + answer(self.size)
            for name in plan:
                for at in range(0, len(items), 1000):
                    await self.session(name).add_items(items[at : at + 1000])

        await asyncio.gather(*map(work, command["plans"]))

    async def load(self, command: Json) -> Json:
        latencies: list[float] = []
        window_sizes: list[int] = []
        start = time.perf_counter()

        async def work(plan: list[str]) -> None:
            for name in itertools.cycle(plan):
                began = time.perf_counter()
                if began - start >= command["seconds"]:
                    return
                session = self.session(name)
                window_sizes.append(len(await session.get_items(limit=LIMIT)))
                await session.add_items(question(self.size))
                await session.add_items(answer(self.size))
                latencies.append((time.perf_counter() - began) * 1000)

        await asyncio.gather(*map(work, command["plans"]))
        # An error ends the process.
        return {"waits": latencies, "messagesRead": sum(window_sizes), "errors": []}

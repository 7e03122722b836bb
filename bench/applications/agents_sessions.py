"""Application on sessions of the OpenAI Agents SDK. types.ts describes commands and replies."""

import asyncio
import itertools
import json
import os
import random
import sys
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


class Application:
    async def open(self, command: Json) -> Json:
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
        return {"note": ""}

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
        start, cpu = time.perf_counter(), time.process_time()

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
        return {
            "seconds": time.perf_counter() - start,
            "cpuSeconds": time.process_time() - cpu,
            "latencies": latencies,
            "messagesRead": sum(window_sizes),
            "errorKinds": {},  # An error ends the process.
        }


async def main() -> None:
    random.seed(1)
    application = Application()
    with os.fdopen(3, "w") as replies:
        while line := await asyncio.to_thread(sys.stdin.readline):
            command = json.loads(line)
            reply = await getattr(application, command["kind"])(command)
            print(json.dumps(reply), file=replies, flush=True)


asyncio.run(main())

"""Turns through AsyncClient: `turns.py MESSAGES BUDGET URL...`.

Each input line "NUMBER CONTEXT" starts a turn. At its end, "NUMBER STATUS" is printed.
"""

import asyncio
import json
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../sdk/python/src"))

from fastpaca import AsyncClient, FastpacaError

MESSAGES = json.loads(sys.argv[1])
BUDGET = int(sys.argv[2])
URLS = sys.argv[3:]


async def turn(client: AsyncClient, number: str, context: str) -> None:
    status = 201
    try:
        await client.context(context, budget=BUDGET).append(MESSAGES, window={"for": "openai"})
    except FastpacaError as error:
        status = error.status
    print(number, status, flush=True)


async def main() -> None:
    lines = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with AsyncClient(URLS) as client, asyncio.TaskGroup() as turns:
        async for line in lines:
            turns.create_task(turn(client, *line.decode().split()))


asyncio.run(main())

"""Process of one Python application: `worker.py PROGRAM`. types.ts has commands and replies."""

import asyncio
import json
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../live"))

from agents_sessions import Sessions
from answers import Answers, on_redis, on_store

PROGRAMS = {
    "agents.py": Sessions,
    "drafts.py": lambda: Answers(on_store),
    "redis-streams.py": lambda: Answers(on_redis),
}


async def main() -> None:
    application = PROGRAMS[sys.argv[1]]()
    with os.fdopen(3, "w") as replies:
        while line := await asyncio.to_thread(sys.stdin.readline):
            command = json.loads(line)
            start, cpu = time.perf_counter(), time.process_time()
            reply = await getattr(application, command["kind"])(command) or {}
            reply["seconds"] = time.perf_counter() - start
            reply["cpuSeconds"] = time.process_time() - cpu
            waits = sorted(reply.pop("waits", []))
            shares = {"p50": 0.5, "p99": 0.99} if waits else {}
            reply["latency"] = {p: waits[int(len(waits) * at)] for p, at in shares.items()} or None
            reply["count"] = len(waits)
            print(json.dumps(reply), file=replies, flush=True)


asyncio.run(main())

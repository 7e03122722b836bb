"""One request and its answer, over a blocking or an asynchronous httpx client."""

import asyncio
import contextlib
import os
import socket
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, Literal

import httpx

from ._net import Net, run
from ._pools import Http, Pool

NETWORK_ERRORS = (httpx.RequestError, OSError)
NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)
SILENCE_CHECK = 0.1


async def exchange(net: Net, pool: Pool, http: Http, request: httpx.Request) -> Answer:
    """Sends a request and reads the head of the answer, which the caller must close."""
    try:
        if isinstance(http, httpx.Client):
            response = await net.call(
                lambda: http.send(request, stream=True, follow_redirects=False),
                discard=httpx.Response.close,
            )
        else:
            response = await http.send(request, stream=True, follow_redirects=False)
    except BaseException:
        await pool.release(http, is_reusable=False)
        raise
    return Answer(net, pool, http, response)


class Trace:
    """Follows the events of httpcore. Without any, a request may have been sent."""

    def __init__(self) -> None:
        self._phase: Literal["unknown", "connecting", "sent", "abandoned"] = "unknown"

    async def record(self, event: str, _info: object) -> None:
        if event.endswith(".connect_tcp.started") and self._phase == "unknown":
            self._phase = "connecting"
        elif event.endswith(".send_request_headers.started"):
            # A cancellation can be lost just as the connection is made.
            if self._phase == "abandoned":
                raise httpx.ConnectTimeout("timed out")
            self._phase = "sent"

    def give_up(self) -> httpx.TimeoutException:
        if self._phase != "connecting":
            return httpx.ReadTimeout("timed out")
        self._phase = "abandoned"
        return httpx.ConnectTimeout("timed out")


async def watch(
    request: httpx.Request, exchanging: Coroutine[Any, Any, Answer], gives_up: Callable[[float], bool]
) -> Answer:
    """Cancels an asynchronous exchange once ``gives_up`` says so. It gets the seconds without an answer."""

    def discard(task: asyncio.Task[Answer]) -> None:
        if not task.cancelled() and task.exception() is None:
            task.result().abort()

    trace = Trace()
    request.extensions["trace"] = trace.record
    sent_at = time.monotonic()
    task = asyncio.create_task(exchanging)
    try:
        while not task.done():
            if gives_up(time.monotonic() - sent_at):
                raise trace.give_up()
            await asyncio.wait([task], timeout=SILENCE_CHECK)
    except BaseException:
        task.cancel()
        task.add_done_callback(discard)
        raise
    return task.result()


class Answer:
    def __init__(self, net: Net, pool: Pool, http: Http, response: httpx.Response) -> None:
        self.status = response.status_code
        self.headers = response.headers
        self.owner = pool.owner
        self._net = net
        self._pool = pool
        self._http = http
        self._response = response
        self._parts = response.aiter_bytes() if self.owner.loop else response.iter_bytes()
        self._reading: asyncio.Task[bytes] | None = None

    async def stream_part(self) -> bytes:
        """As ``part``, but also empty after a failure. A cancelled wait keeps the connection."""

        async def read() -> bytes:
            try:
                return await self.part()
            except (*NETWORK_ERRORS, httpx.StreamClosed):
                return b""

        if not self._net.is_async:
            return await read()
        reading = self._reading = self._reading or asyncio.create_task(read())
        await asyncio.wait([reading])
        self._reading = None
        return b"" if reading.cancelled() else reading.result()

    async def part(self) -> bytes:
        """The next part of the body; empty at its end."""
        parts = self._parts
        if isinstance(parts, AsyncIterator):
            return await anext(parts, b"")
        return await self._net.call(lambda: next(parts, b""))

    async def body(self, deadline: float) -> bytes:
        """Reads to the end and releases the connection. A half-read one is never reused."""
        parts = []
        try:
            while part := await self.part():
                parts.append(part)
                if time.monotonic() > deadline:
                    raise TimeoutError("timed out")
        except BaseException:
            await self.close()
            raise
        await self._pool.release(self._http, is_reusable=True)
        return b"".join(parts)

    async def close(self) -> None:
        if self.owner.loop:
            if self._reading:
                self._reading.cancel()
            await self._response.aclose()
        else:
            self._wake_reader()
            self._response.close()
        await self._pool.release(self._http, is_reusable=False)

    def abort(self) -> None:
        """Closes from any thread or loop, without waiting. Does nothing in a forked child."""
        pid, loop = self.owner
        if pid != os.getpid():
            return
        if loop is None:
            run(self.close())
        elif not loop.is_closed():
            loop.call_soon_threadsafe(lambda: asyncio.ensure_future(self.close()))

    def _wake_reader(self) -> None:
        response = self._response
        stream = response.extensions.get("network_stream")
        # Other calls use the socket of a complete answer, and that of HTTP/2.
        if stream and not response.is_closed and response.http_version != "HTTP/2":
            with contextlib.suppress(OSError):
                stream.get_extra_info("socket").shutdown(socket.SHUT_RDWR)

"""Waiting and concurrency, for threads and for asyncio.

The package is written once, as coroutines over ``Net``. With ``BlockingNet`` they never suspend, so ``run`` needs no
event loop.
"""

import asyncio
import contextlib
import threading
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator
from typing import Any


def run(call: Any) -> Any:
    """The result of a coroutine that never suspends."""
    try:
        call.send(None)
    except StopIteration as end:
        return end.value
    raise RuntimeError("a blocking call was suspended")


def iterate[T](items: AsyncIterator[T]) -> Iterator[T]:
    """The items of an iterator that never suspends."""
    with contextlib.suppress(StopAsyncIteration):
        while True:
            yield run(items.__anext__())


class ThreadWakeup:
    """Ends the current or the next wait of one thread."""

    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        self._event.wait(min(seconds, threading.TIMEOUT_MAX))
        self._event.clear()


class TaskWakeup:
    """Ends the current or the next wait of one task, from any thread."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._event = asyncio.Event()

    def set(self) -> None:
        # The loop may be closed.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._event.set)

    async def wait(self, seconds: float) -> None:
        timer = self._loop.call_later(seconds, self._event.set)
        try:
            await self._event.wait()
        finally:
            timer.cancel()
        self._event.clear()


class BlockingNet:
    is_async = False
    wakeup = ThreadWakeup

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def call[T](self, function: Callable[[], T], discard: Callable[[T], None] | None = None) -> T:
        return function()

    async def within[T](self, seconds: float, call: Coroutine[Any, Any, T]) -> T:
        """A blocking call must limit its own waits."""
        return await call

    async def gather[T](self, calls: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
        return [await call for call in calls]


class AsyncioNet:
    is_async = True
    wakeup = TaskWakeup

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def call[T](self, function: Callable[[], T], discard: Callable[[T], None] | None = None) -> T:
        """Calls a blocking function. ``discard`` gets a result that arrives after a cancellation."""

        def clean_up(task: asyncio.Task[T]) -> None:
            if not task.cancelled() and task.exception() is None and discard:
                discard(task.result())

        task = asyncio.create_task(asyncio.to_thread(function))
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            task.add_done_callback(clean_up)
            raise

    async def within[T](self, seconds: float, call: Coroutine[Any, Any, T]) -> T:
        """Raises ``TimeoutError`` for a late call."""
        async with asyncio.timeout(seconds):
            return await call

    async def gather[T](self, calls: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
        return await asyncio.gather(*calls)


Net = BlockingNet | AsyncioNet
Wakeup = ThreadWakeup | TaskWakeup

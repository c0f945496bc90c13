"""Helpers for the client's event loop."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import queue
import random
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from typing import Any, TypeVar

T = TypeVar("T")


class Backoff:
    """Delays that double, with random jitter."""

    def __init__(self, first: float = 0.1, longest: float = 2.0) -> None:
        self._first = self._next = first
        self._longest = longest

    def next(self) -> float:
        delay, self._next = self._next, min(self._next * 2, self._longest)
        return delay * random.uniform(0.5, 1.0)

    def reset(self) -> None:
        self._next = self._first


class Tasks:
    """Holds background tasks, to which the event loop has only weak references."""

    def __init__(self) -> None:
        self.running: set[asyncio.Task[Any]] = set()

    def start(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self.running.add(task)
        task.add_done_callback(self.running.discard)
        return task

    async def wait(self) -> None:
        while self.running:
            await asyncio.wait(self.running)

    def cancel(self) -> None:
        for task in self.running:
            task.cancel()


class Line:
    """Lets the tasks of each event loop take turns, in the order in which they arrive."""

    def __init__(self) -> None:
        self.waiting: dict[asyncio.AbstractEventLoop, tuple[asyncio.Lock, int]] = {}
        """The lock of each loop that has tasks in line, and their number."""

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        loop = asyncio.get_running_loop()
        lock, count = self.waiting.get(loop) or (asyncio.Lock(), 0)
        self.waiting[loop] = lock, count + 1
        try:
            async with lock:
                yield
        finally:
            _, count = self.waiting.pop(loop)
            if count > 1:
                self.waiting[loop] = lock, count - 1


class Stopped(Exception):
    """The work was interrupted by `until`."""


async def until(stop: asyncio.Future[Any], work: Awaitable[T]) -> T:
    """Await `work`, but cancel it and raise Stopped once `stop` is done."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait((task, stop), return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            return task.result()
        raise Stopped
    finally:
        task.cancel()


async def gather(works: Iterable[Awaitable[T]]) -> list[T]:
    """Like asyncio.gather, but the first failure cancels the rest."""
    tasks = [asyncio.ensure_future(work) for work in works]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


def _for_asyncio(error: Exception) -> Exception:
    """A future cannot hold StopIteration, and CancelledError would cancel the task that waits."""
    if not isinstance(error, StopIteration | concurrent.futures.CancelledError):
        return error
    wrapper = RuntimeError(f"the function has raised {type(error).__name__}")
    wrapper.__cause__ = error
    return wrapper


class Threads:
    """Runs a program's blocking functions, each on an idle thread or a new one.

    A ThreadPoolExecutor would refuse work once the main thread has ended, and would keep the
    process alive for a handler that the program has abandoned.
    """

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)

    def run(self, function: Callable[[], T]) -> asyncio.Future[T]:
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        def job() -> None:
            try:
                result = function()
            except Exception as error:
                self._idle.release()
                future.set_exception(_for_asyncio(error))
            else:
                self._idle.release()
                future.set_result(result)

        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._serve, name="proglog-handler", daemon=True).start()
        self._jobs.put(job)
        return asyncio.wrap_future(future)

    def close(self) -> None:
        self._jobs.put(None)

    def _serve(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
        self._jobs.put(None)

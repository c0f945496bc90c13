"""Helpers for the client's event loop."""

import asyncio
import concurrent.futures
import contextlib
import queue
import random
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from typing import Any


class Backoff:
    """Delays that double, with random jitter."""

    def __init__(self, first: float = 0.1, longest: float = 2.0) -> None:
        self._first = self._next = first
        self._longest = longest

    def next(self) -> float:
        delay, self._next = self._next, min(self._next * 2, self._longest)
        return delay * random.uniform(0.5, 1.0)

    def relax(self) -> None:
        """Undo one failure."""
        self._next = max(self._next / 2, self._first)

    def reset(self) -> None:
        self._next = self._first


class Tasks:
    """Holds background tasks, to which the event loop has only weak references."""

    def __init__(self) -> None:
        self.running: set[asyncio.Task[Any]] = set()

    def start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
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


async def until[T](stop: asyncio.Future[Any], work: Awaitable[T]) -> T:
    """Await `work`, but cancel it and raise Stopped once `stop` is done."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait((task, stop), return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            return task.result()
        raise Stopped
    finally:
        task.cancel()


async def poll(condition: Callable[[], bool]) -> None:
    """Wait for something that another thread or a signal handler sets."""
    while not condition():
        await asyncio.sleep(0.1)


async def until_true[T](condition: Callable[[], bool], work: Awaitable[T]) -> T:
    """Await `work`, but cancel it and raise Stopped once `condition` holds."""
    stopped = asyncio.create_task(poll(condition))
    try:
        return await until(stopped, work)
    finally:
        stopped.cancel()


async def gather[T](works: Iterable[Awaitable[T]]) -> list[T]:
    """Like asyncio.gather, but the first failure cancels the rest."""
    tasks = [asyncio.ensure_future(work) for work in works]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


def for_asyncio(error: Exception) -> Exception:
    """A future cannot hold StopIteration, and CancelledError would cancel the task that waits."""
    if not isinstance(error, StopIteration | concurrent.futures.CancelledError):
        return error
    wrapper = RuntimeError(f"the function has raised {type(error).__name__}")
    wrapper.__cause__ = error
    return wrapper


def wrap[T](source: concurrent.futures.Future[T]) -> asyncio.Future[T]:
    """Unlike asyncio.wrap_future, this keeps the cause and the traceback of a TimeoutError."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def copy() -> None:
        if future.done():
            return
        if (error := source.exception()) is None:
            future.set_result(source.result())
        else:
            future.set_exception(error)

    source.add_done_callback(lambda _: post(loop, copy))
    return future


def post(loop: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
    """Call a function on a loop, unless that has ended. It takes no lock."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(function)


def event_of[T](future: concurrent.futures.Future[T]) -> asyncio.Event:
    """Return an event for the end of the future. Canceling a wait for it cancels nothing else."""
    loop, event = asyncio.get_running_loop(), asyncio.Event()
    future.add_done_callback(lambda _: post(loop, event.set))
    return event


def wait_for_end[T](future: concurrent.futures.Future[T]) -> None:
    # On Windows, Ctrl-C does not interrupt a wait without a timeout.
    while not future.done():
        concurrent.futures.wait([future], 1)


class Threads:
    """Runs blocking functions, each on an idle thread or a new one.

    A ThreadPoolExecutor would refuse work once the main thread has ended, and would keep the
    process alive for a handler that the program has abandoned.
    """

    def __init__(self, name: str = "proglog-handler") -> None:
        self._name = name
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)

    def run[T](self, function: Callable[[], T]) -> asyncio.Future[T]:
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        def job() -> None:
            try:
                result = function()
            except Exception as error:
                self._idle.release()
                future.set_exception(for_asyncio(error))
            else:
                self._idle.release()
                future.set_result(result)

        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._serve, name=self._name, daemon=True).start()
        self._jobs.put(job)
        return wrap(future)

    def close(self) -> None:
        self._jobs.put(None)

    def _serve(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
            # An idle thread must not keep the program's objects, and so its client, alive.
            del job
        self._jobs.put(None)

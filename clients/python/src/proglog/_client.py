"""The core that both APIs share: an event loop on a thread of its own.

Because no code of the program runs there, a handler that blocks delays no lease renewal. The
methods of Client are for the program's threads, and return futures that either API can wait for.
"""

import asyncio
import atexit
import os
import threading
import weakref
from collections.abc import Coroutine
from concurrent.futures import Future
from contextvars import Context, ContextVar, copy_context
from typing import Any

from ._appender import Appender
from ._errors import closed
from ._gevent import new_event_loop
from ._look_ups import LookUps
from ._reader import Source
from ._tasks import Stopped, Tasks, Threads, post, until
from ._transport import Options, Transport
from ._worker import Worker

_HANDLING: ContextVar[Client | None] = ContextVar("proglog_handling", default=None)
"""The client whose handler is running."""

# Topics that are used again within this many others keep their producers without a handle.
_RECENT_TOPICS_MAX = 1_000


class Client:
    def __init__(self, options: Options) -> None:
        self.threads = Threads()
        self.transport = Transport(options, self.threads)
        self.pid = os.getpid()
        self._lock = threading.RLock()
        self._appenders: weakref.WeakValueDictionary[str, Appender] = weakref.WeakValueDictionary()
        self._recent: dict[str, Appender] = {}
        self._failed: set[Appender] = set()
        self._workers: dict[Worker, Future[None]] = {}
        self._calls = Tasks()
        self._closing: Future[None] | None = None
        self._is_closed = False
        self._is_dropped = False
        self._loop = new_event_loop()
        self.look_ups = LookUps(self._loop, self._calls, options.timeout)
        self._ended: asyncio.Future[None] = self._loop.create_future()
        self._thread = threading.Thread(target=self._run_loop, name="proglog", daemon=True)
        self._thread.start()
        # This also keeps a child process from finalizing the loop, which it shares with its parent.
        atexit.register(self._at_exit)

    @property
    def is_closing(self) -> bool:
        return self._closing is not None

    def handler_context(self) -> Context:
        """Return a copy of the caller's context, for the handlers of a worker."""
        context = copy_context()
        context.run(_HANDLING.set, self)
        return context

    def appender(self, topic: str) -> Appender:
        """All handles of a topic share one appender, so that their records stay in order."""
        with self._lock:
            appender = self._appenders.get(topic)
            if appender is None:
                appender = Appender(self.transport, self._loop, topic, self._failed.add)
                appender.is_closed = self._is_closed
                self._appenders[topic] = self._recent[topic] = appender
                if len(self._recent) > _RECENT_TOPICS_MAX:
                    del self._recent[next(iter(self._recent))]
            return appender

    def check_caller(self) -> None:
        if threading.current_thread() is self._thread:
            raise RuntimeError("A client cannot be used on its own event loop")

    def call[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Run `work` on the loop. Closing waits for it, and canceling the future cancels it."""
        try:
            self.check_caller()
            with self._lock:
                if self._is_closed:
                    raise closed()
                return asyncio.run_coroutine_threadsafe(self._track(work), self._loop)
        except BaseException:
            work.close()
            raise

    def call_async[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        return asyncio.wrap_future(self.call(work))

    def next_page(self, read: Source) -> Future[list[Any]]:
        """Closing the client ends a follower normally, and any other read with an error."""
        if os.getpid() != self.pid:
            raise RuntimeError("A read cannot continue after fork(); call read() in the child")

        async def fetch() -> list[Any]:
            try:
                return await until(self._ended, until(read.stopped(), read.next_page()))
            except Stopped:
                if read.follows or read.is_closed:
                    return []
                raise closed() from None

        if self._is_closed and read.follows and read.is_open:
            ended: Future[list[Any]] = Future()
            ended.set_result([])
            return ended
        return self.call(fetch())

    def close_read(self, read: Source) -> None:
        read.is_closed = True
        if os.getpid() == self.pid:
            post(self._loop, read.close)

    def run(self, worker: Worker) -> Future[None]:
        with self._lock:
            if self._closing is not None:
                raise closed()
            future = self._workers[worker] = self.call(worker.run())
        future.add_done_callback(lambda _: self._workers.pop(worker))
        return future

    def abort_workers(self) -> list[Future[None]]:
        workers = dict(self._workers)
        for worker in workers:
            worker.abort()
        return list(workers.values())

    def flush(self) -> Future[None]:
        return self.call(self._flush())

    def close(self) -> Future[None]:
        """Only the first caller gets the failures of appends."""
        self.check_caller()
        if _HANDLING.get() is self:
            raise RuntimeError("close() would wait for the handler that calls it; use stop instead")
        return self._request_close()

    def drop(self) -> None:
        """Close in the background. The garbage collector calls this anywhere, so it has no lock."""
        if os.getpid() == self.pid:
            self._is_dropped = True
            post(self._loop, self._request_close)

    def _request_close(self) -> Future[None]:
        done: Future[None] = Future()
        done.set_running_or_notify_cancel()
        with self._lock:
            if self._closing is None:
                self._closing = done
                self._loop.call_soon_threadsafe(self._begin_closing, done)
            else:
                self._closing.add_done_callback(lambda _: done.set_result(None))
        return done

    def _run_loop(self) -> None:
        self._loop.run_forever()
        self._loop.close()

    async def _track[T](self, work: Coroutine[Any, Any, T]) -> T:
        return await self._calls.start(work)

    async def _flush(self) -> None:
        with self._lock:
            appenders = list(self._appenders.values())
        for appender in appenders:
            await appender.flush()
        failed = list(self._failed)
        self._failed.clear()
        errors = [error for appender in failed if (error := appender.take_unseen())]
        if errors:
            errors[0].may_be_done = any(error.may_be_done for error in errors)
            raise errors[0]

    def _begin_closing(self, done: Future[None]) -> None:
        def on_closed(task: asyncio.Task[None]) -> None:
            self._loop.stop()
            if (error := task.exception()) is None:
                done.set_result(None)
            else:
                done.set_exception(error)

        self._closer = self._loop.create_task(self._close())
        self._closer.add_done_callback(on_closed)

    async def _close(self) -> None:
        # Handlers in progress may still use the client.
        with self._lock:
            workers = dict(self._workers)
        for worker in workers:
            worker.stop()
        await asyncio.gather(*map(asyncio.wrap_future, workers.values()), return_exceptions=True)
        with self._lock:
            self._is_closed = True
            for appender in self._appenders.values():
                appender.close()
        self.look_ups.close()
        self._ended.set_result(None)
        try:
            # A call that was accepted a moment ago takes two turns of the loop to begin.
            for _ in range(2):
                await asyncio.sleep(0)
            await self._calls.wait()
            await self._flush()
        finally:
            await asyncio.sleep(0)
            rest = asyncio.all_tasks() - {asyncio.current_task()}
            for task in rest:
                task.cancel()
            await asyncio.gather(*rest, return_exceptions=True)
            self.transport.close()
            self.threads.close()
            atexit.unregister(self._at_exit)

    def _at_exit(self) -> None:
        """Send the pending appends of a client that the program has not closed."""
        if os.getpid() != self.pid:
            return
        if self._is_dropped:
            self._request_close().result()
        elif not self._is_closed:
            self.flush().result()

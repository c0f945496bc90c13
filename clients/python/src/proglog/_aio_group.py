"""Consumer groups in the API for asyncio."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Unpack

from ._admin import GroupInfo, GroupSettings
from ._arguments import Start, check_handler, to_count
from ._attempt import Handler, OnLoop
from ._cursor import Positioned
from ._delivery import Delivery
from ._handles import GroupHandle
from ._job import AsyncJob
from ._tasks import event_of
from ._waiting import DeadLetter, Letters, RetryingRecord, to_selection
from ._worker import BATCH_SIZE_MAX, Worker, WorkerOptions


class Group[V = Any](GroupHandle[V]):
    """A handle to a consumer group. See `proglog.Group`."""

    async def run(
        self, handler: Callable[[Delivery[V]], Awaitable[object]], **options: Unpack[WorkerOptions]
    ) -> None:
        """Await `handler` on this event loop for each record, at least once and in order per key.

        The worker stops when `stop` is set, when the client is closed, and when its task is
        canceled, as by Ctrl-C. It first waits for the handlers in progress. At `shutdown_timeout`
        or a second cancellation, it cancels them and releases their records.
        """
        check_handler(handler)
        await self._run(lambda records: handler(records[0]), None, options)

    async def run_batches(
        self,
        handler: Callable[[list[Delivery[V]]], Awaitable[object]],
        *,
        size: int = 100,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Like `run`, with up to `size` records of one partition at a time, in offset order."""
        check_handler(handler)
        await self._run(handler, to_count(size, "size", 1, BATCH_SIZE_MAX), options)

    def job(self, job: Positioned | str) -> AsyncJob:
        """Return a handle to a result of `append` or a listing, or to the job with this ID."""
        return AsyncJob(self, job)

    async def pause(self) -> None:
        """Stop deliveries to all workers, which finish the jobs that they hold."""
        await self.update(paused=True)

    async def resume(self) -> None:
        await self.update(paused=False)

    async def info(self) -> GroupInfo:
        return await self._client.call_async(self._admin.info())

    async def update(self, **settings: Unpack[GroupSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        await self._client.call_async(self._admin.update(settings))

    async def delete(self) -> None:
        """Delete the group and its progress."""
        await self._client.call_async(self._admin.delete())

    async def seek(
        self, start: Start, *, partition: int | None = None, skip_unfinished: bool = False
    ) -> int | None:
        """Move the group, to replay or skip records, once its records in flight are settled.

        A move back keeps the unfinished jobs before the new position, unless `skip_unfinished` is
        set. In a partitioned topic, an offset or a number of last records needs `partition`.

        Return the number of unfinished jobs that the move skips, or None if it is unknown.
        """
        return await self._client.call_async(self._admin.seek(start, partition, skip_unfinished))

    async def list_dead_letters(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[DeadLetter[V]]:
        """Return the dead letters with their records, by partition and offset."""
        return await self._client.call_async(self._waiting.dead_letters(limit, partition))

    async def retry_dead_letters(self, letters: Letters) -> int:
        """Deliver these dead letters or "all" again, from attempt 1. Return their number."""
        return await self._client.call_async(self._waiting.retry(to_selection(letters)))

    async def skip_dead_letters(self, letters: Letters) -> int:
        """Mark these dead letters or "all" as done, and unblock their keys. Return their number."""
        return await self._client.call_async(self._waiting.skip(to_selection(letters)))

    async def list_retrying(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[RetryingRecord[V]]:
        """Return the records that wait for their next attempt, by partition and offset."""
        return await self._client.call_async(self._waiting.retrying(limit, partition))

    async def _run(self, handler: Handler, size: int | None, options: WorkerOptions) -> None:
        client, context = self._client, self._client.handler_context()
        calls = OnLoop(handler, self._root.middleware, context, lambda: worker.is_stopping())
        worker: Worker = Worker(
            client.transport, self._admin, self._codec, calls.start, size, **options
        )
        running = client.run(worker)
        ended = event_of(running)
        try:
            await ended.wait()
        except asyncio.CancelledError:
            worker.stop()
            with contextlib.suppress(asyncio.CancelledError):
                await ended.wait()
            worker.abort()
            await ended.wait()
            raise
        finally:
            worker.abort()
        running.result()

"""Consumer groups in the synchronous API."""

from collections.abc import Callable
from typing import Any, Unpack

from ._admin import GroupInfo, GroupSettings
from ._arguments import Start, check_handler, check_synchronous, to_count
from ._attempt import Handler, OnThreads
from ._cursor import Positioned
from ._delivery import Delivery
from ._handles import GroupHandle
from ._job import Job
from ._tasks import wait_for_end
from ._waiting import DeadLetter, Letters, RetryingRecord, to_selection
from ._worker import BATCH_SIZE_MAX, Worker, WorkerOptions


class Group[V = Any](GroupHandle[V]):
    """A handle to a consumer group: workers that share the records of a topic."""

    def run(
        self, handler: Callable[[Delivery[V]], object], **options: Unpack[WorkerOptions]
    ) -> None:
        """Call `handler` on other threads for each record, at least once and in order per key.

        A record is acknowledged when the handler returns. If the handler raises an exception, the
        record is retried, and dead-lettered after the last attempt. Leases are renewed meanwhile.
        Each call starts with a copy of the context variables that the caller of `run` has.

        The worker stops when `stop` is set, when the client is closed, and on KeyboardInterrupt or
        SystemExit, which it raises again. It first waits for the handlers in progress. At
        `shutdown_timeout` or a second interrupt, it cancels them and releases their records.
        """
        check_handler(handler)
        check_synchronous(handler, "handler")
        self._run(lambda records: handler(records[0]), None, options)

    def run_batches(
        self,
        handler: Callable[[list[Delivery[V]]], object],
        *,
        size: int = 100,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Like `run`, with up to `size` records of one partition at a time, in offset order.

        It does not wait for a batch to fill. After an exception, the handler is called again with
        smaller parts of the batch, and only a job that fails alone uses an attempt. `Delivery.fail`
        fails one job. The later records of its key are then delivered again, so skip them.
        """
        check_handler(handler)
        check_synchronous(handler, "handler")
        self._run(handler, to_count(size, "size", 1, BATCH_SIZE_MAX), options)

    def job(self, job: Positioned | str) -> Job:
        """Return a handle to a result of `append` or a listing, or to the job with this ID."""
        return Job(self, job)

    def pause(self) -> None:
        """Stop deliveries to all workers, which finish the jobs that they hold."""
        self.update(paused=True)

    def resume(self) -> None:
        self.update(paused=False)

    def info(self) -> GroupInfo:
        return self._client.call(self._admin.info()).result()

    def update(self, **settings: Unpack[GroupSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        self._client.call(self._admin.update(settings)).result()

    def delete(self) -> None:
        """Delete the group and its progress."""
        self._client.call(self._admin.delete()).result()

    def seek(
        self, start: Start, *, partition: int | None = None, skip_unfinished: bool = False
    ) -> int | None:
        """Move the group, to replay or skip records, once its records in flight are settled.

        A move back keeps the unfinished jobs before the new position, unless `skip_unfinished` is
        set. In a partitioned topic, an offset or a number of last records needs `partition`.

        Return the number of unfinished jobs that the move skips, or None if it is unknown.
        """
        return self._client.call(self._admin.seek(start, partition, skip_unfinished)).result()

    def list_dead_letters(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[DeadLetter[V]]:
        """Return the dead letters with their records, by partition and offset."""
        return self._client.call(self._waiting.dead_letters(limit, partition)).result()

    def retry_dead_letters(self, letters: Letters) -> int:
        """Deliver these dead letters or "all" again, from attempt 1. Return their number."""
        return self._client.call(self._waiting.retry(to_selection(letters))).result()

    def skip_dead_letters(self, letters: Letters) -> int:
        """Mark these dead letters or "all" as done, and unblock their keys. Return their number."""
        return self._client.call(self._waiting.skip(to_selection(letters))).result()

    def list_retrying(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[RetryingRecord[V]]:
        """Return the records that wait for their next attempt, by partition and offset."""
        return self._client.call(self._waiting.retrying(limit, partition)).result()

    def _run(self, handler: Handler, size: int | None, options: WorkerOptions) -> None:
        client, context = self._client, self._client.handler_context()
        calls = OnThreads(handler, self._root.middleware, context, client.threads)
        worker = Worker(client.transport, self._admin, self._codec, calls.start, size, **options)
        running = client.run(worker)
        try:
            wait_for_end(running)
        finally:
            try:
                worker.stop()
                wait_for_end(running)
            finally:
                worker.abort()
                running.result()
        if calls.exit is not None:
            raise calls.exit

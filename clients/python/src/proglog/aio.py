"""The API for asyncio. Its methods match those of the synchronous API, which documents them.

Requests and lease renewals run on a thread of the client, so they continue while the program's
event loop is blocked. Canceling an append ends only the wait: the record is still sent.
"""

import asyncio
import contextlib
import inspect
from collections.abc import (
    AsyncIterable,
    Awaitable,
    Callable,
    Generator,
    Iterable,
    Iterator,
    Sequence,
)
from concurrent.futures import Future
from datetime import datetime
from time import monotonic
from typing import Any, Literal, Self, TypeForm, Unpack

from ._admin import GroupInfo, GroupSettings, IfExists, TopicInfo, TopicSettings, list_topics
from ._aio_group import Group
from ._arguments import Data, Duration, Start, check_function, to_keys, to_partition
from ._batches import Batch, BatchRead
from ._conflict_timeout import ConflictTimeout
from ._connections import TLS
from ._cron import Cron
from ._delivery import Delivery
from ._errors import LogError
from ._handles import Handle, Root, TopicHandle
from ._job import AsyncJob as Job
from ._key_deletion import DeletedKeys, KeyDeletion
from ._key_list import KeyOrder, Listing
from ._logging import Logger
from ._middleware import Middleware, appending_async, to_middleware
from ._page import Page, PageRead
from ._pending import Append, Bulk
from ._queues import DAY, AfterDeadLetter, QueuePlan
from ._reader import CAUGHT_UP, Read, Source
from ._records import (
    AnyRecord,
    Appended,
    AppendedAll,
    Headers,
    NewRecord,
    Record,
    check_iterable,
    to_record,
    typed,
)
from ._scheduler import Scheduler
from ._schedules import ScheduleInfo, delete_schedule, list_schedules
from ._selection import OMITTED, Selection
from ._staging import Staging, conflict_backoff
from ._tasks import Threads, event_of
from ._transaction import Transaction, check_finished
from ._transport import Options
from ._values import BYTES
from ._waiting import DelayedRecord, Place

__all__ = [
    "BatchReader",
    "Delivery",
    "Group",
    "Job",
    "KeyList",
    "Log",
    "PendingAppend",
    "Reader",
    "Topic",
    "Transaction",
    "connect",
]


# `append_all` lets other tasks run after this many records.
_RECORDS_PER_TURN = 1_000


def connect(
    urls: str | Sequence[str],
    *,
    token: str | Callable[[], str | Awaitable[str]] | None = None,
    tls: TLS | None = None,
    timeout: Duration = 30,
    wait_for_server: bool = False,
    direct: bool | Callable[[str], bool] = True,
    middleware: Iterable[Middleware] = (),
    logger: Logger | None = None,
) -> Log:
    """Like `proglog.connect`. Call it on the event loop if `token` returns an awaitable."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        loop = None
        if inspect.iscoroutinefunction(token):
            raise TypeError("with an asynchronous token, call connect() in a coroutine") from None

    async def get_token(threads: Threads) -> object:
        assert callable(token)
        result = await threads.run(token)
        if loop is None or not inspect.isawaitable(result):
            return result
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(_resolve(result), loop))

    if callable(token):
        check_function(token, "token", 0)
    source = get_token if callable(token) else token
    options = Options(urls, source, timeout, wait_for_server, direct, tls, logger)
    return Log(Root(options, to_middleware(middleware, is_async=True)))


async def _resolve(value: object) -> object:
    return await value if isinstance(value, Awaitable) else value


class Log(Handle):
    """A client, as `connect` returns it. Close it, or use it in an `async with` statement."""

    def topic[B = bytes](self, name: str, *, value_type: TypeForm[B] = BYTES) -> Topic[B]:
        """Return a handle to a topic, without sending a request."""
        return Topic(self._root, name, value_type)

    async def create_queue[B = bytes](
        self,
        topic: str,
        group: str,
        *,
        value_type: TypeForm[B] = BYTES,
        after_dead_letter: AfterDeadLetter | None = None,
        retry_for: Duration = DAY,
        lease: Duration | None = None,
        retention: Duration | None = None,
        decode_grace: Duration | None = None,
        partitions: int | None = None,
        max_concurrency: int | None = None,
        max_rate: int | None = None,
        rate_period: Duration | None = None,
        skip_tombstones: bool | None = None,
    ) -> Topic[B]:
        """Create what is missing of a topic and a group that retries a job for `retry_for`."""
        queue: Topic[B] = Topic(self._root, topic, value_type)
        plan = QueuePlan(after_dead_letter, retry_for, lease, retention, decode_grace, partitions)
        plan.limit(max_concurrency, max_rate, rate_period)
        plan.skip_tombstones(skip_tombstones)
        work = plan.create(self._client.transport, queue.name, group)
        await self._client.call_async(work)
        return queue

    async def create_topic[B = bytes](
        self,
        name: str,
        *,
        value_type: TypeForm[B] = BYTES,
        if_exists: IfExists = "keep",
        **settings: Unpack[TopicSettings],
    ) -> Topic[B]:
        """Create a topic. By default, one that exists is kept, with a warning if it differs."""
        topic: Topic[B] = Topic(self._root, name, value_type)
        await self._client.call_async(topic._admin.create(if_exists, settings))
        return topic

    async def list_topics(self, prefix: str = "") -> list[str]:
        return await self._client.call_async(list_topics(self._client.transport, prefix))

    async def transaction[T](self, work: Callable[[Transaction], Awaitable[T]]) -> T:
        """Await `work` and commit what it has staged. If canceled, it may still be committed."""
        check_function(work, "work", 1)
        client, backoff = self._client, conflict_backoff()
        timeout = ConflictTimeout(client.transport.timeout)
        while True:
            staging = Staging(client.transport)
            try:
                try:
                    result = await work(Transaction(staging))
                    check_finished(result)
                    staging.check_awaited()
                finally:
                    staging.is_ended = True
            except Exception:
                if not await client.call_async(staging.was_inconsistent(timeout)):
                    raise
            else:
                if await client.call_async(staging.try_commit(timeout)):
                    return result
            await asyncio.sleep(backoff.next())

    async def flush(self) -> None:
        """Wait for pending appends. Raise the error of a failed one that nobody has awaited."""
        await asyncio.wrap_future(self._client.flush())

    async def close(self) -> None:
        """Stop the workers gracefully, end the reads, and flush.

        Canceling it cancels the handlers in progress, and releases their records.
        """
        closing = self._client.close()
        ended = event_of(closing)
        try:
            await ended.wait()
        except asyncio.CancelledError:
            for running in self._client.abort_workers():
                await event_of(running).wait()
            raise
        closing.result()

    async def __aenter__(self) -> Log:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class PendingAppend:
    """An append that `submit` has started. Await it for the result."""

    __slots__ = ("_append",)

    def __init__(self, append: Append) -> None:
        self._append = append

    def done(self) -> bool:
        return self._append.is_done

    def __await__(self) -> Generator[Any, None, Appended]:
        if not self._append.is_done:
            yield from asyncio.wrap_future(self._append.when_done()).__await__()
        return self._append.result()


class _Iteration[Item]:
    def __init__(
        self, topic: Topic, read: Source, on_caught_up: Callable[[], object] | None = None
    ) -> None:
        self._topic = topic
        self._client = topic._client
        self._read = read
        self._codec = topic._codec
        self._on_caught_up = on_caught_up
        self._page: Iterator[Item] = iter(())
        self._fetch: Future[list[Any]] | None = None
        self._fetched = asyncio.Event()
        self._lock = asyncio.Lock()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Item:
        if self._read.is_closed:
            raise StopAsyncIteration
        item = next(self._page, None)
        if item is None:
            async with self._lock:
                # Another task may have fetched a page in the meantime.
                item = next(self._page, None) or await self._next_page()
        if item is None:
            raise StopAsyncIteration
        return item

    async def _next_page(self) -> Item | None:
        if self._fetch is None:
            self._fetch = self._client.next_page(self._read)
            self._fetched = event_of(self._fetch)
        await self._fetched.wait()
        page = self._fetch.result()
        self._page, self._fetch = iter(typed(page, self._codec)), None
        if page is not CAUGHT_UP or self._on_caught_up is None:
            return next(self._page, None)
        try:
            await _resolve(self._on_caught_up())
        except Exception:
            await self.aclose()
            raise
        return None if self._read.is_closed else await self._next_page()

    async def aclose(self) -> None:
        self._client.close_read(self._read)

    def __del__(self) -> None:
        self._client.close_read(self._read)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class Reader[V = Any](_Iteration[Record[V]]):
    """An asynchronous iterator over records. A canceled wait for the next record loses none."""


class BatchReader[V = Any](_Iteration[Batch[V]]):
    """Like a Reader, but iterates over batches."""

    def __init__(self, topic: Topic[V], read: BatchRead) -> None:
        super().__init__(topic, read)
        # The read applies it.
        self._codec = None


class KeyList[V = Any](Reader[V]):
    """An asynchronous iterator over the latest record of each key, as `list_keys` returns it."""

    def __init__(self, topic: Topic[V], listing: Listing, cursor: str) -> None:
        super().__init__(topic, listing)
        if listing.omits_values:
            self._codec = None
        self.cursor = cursor
        """The position of the list. A read from it returns exactly the later changes."""
        self.next_page_token = listing.next_page_token
        """If keys follow those of `limit`, any client can pass this text as `page_token`."""


class Topic[V = Any](TopicHandle[V]):
    """A handle to a topic. See `proglog.Topic`."""

    _is_async = True

    async def append(
        self,
        value: V | AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
        ttl: Duration | None = None,
        if_next_offset: int | None = None,
        partition: int | None = None,
    ) -> Appended:
        """Append a record exactly once, and wait for its acknowledgement."""
        record = self.record(
            value,
            key=key,
            headers=headers,
            id=id,
            delay=delay,
            not_before=not_before,
            client_time=client_time,
            ttl=ttl,
        )
        async with appending_async(self._root.middleware, self.name, [record]) as (record,):
            append = self._to_append(record, partition, if_next_offset)
            await self._offer(append)
            return await PendingAppend(append)

    async def submit(
        self,
        value: V | AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
        ttl: Duration | None = None,
        if_next_offset: int | None = None,
        partition: int | None = None,
    ) -> PendingAppend:
        """Start an append without waiting for it. This waits only while the buffer is full."""
        record = self.record(
            value,
            key=key,
            headers=headers,
            id=id,
            delay=delay,
            not_before=not_before,
            client_time=client_time,
            ttl=ttl,
        )
        append = self._to_append(record, partition, if_next_offset)
        await (self._offer_with_middleware if self._root.middleware else self._offer)(append)
        return PendingAppend(append)

    async def append_all(
        self,
        records: Iterable[V | AnyRecord] | AsyncIterable[V | AnyRecord],
        *,
        partition: int | None = None,
    ) -> AppendedAll:
        """Append records as fast as the server stores them, in order within each partition."""
        check_iterable(records)
        partition, bulk, offer = to_partition(partition), Bulk(), self._appender.offer
        convert: Callable[[Any], NewRecord] = self.record if self._codec else to_record
        try:
            async for record in records if isinstance(records, AsyncIterable) else _paced(records):
                append = Append(convert(record), partition, None, bulk)
                try:
                    if self._root.middleware:
                        await self._offer_with_middleware(append)
                    elif not offer(append):
                        await self._offer(append)
                except LogError as error:
                    bulk.refusal = error
                    break
                if bulk.error is not None:
                    break
        except Exception:
            await asyncio.wrap_future(bulk.when_done())
            bulk.result()
            raise
        await asyncio.wrap_future(bulk.when_done())
        return bulk.result()

    def read(
        self,
        start: Start = "start",
        *,
        until: int | datetime | None = None,
        key: Data = OMITTED,
        key_prefix: Data = OMITTED,
        partition: int | None = None,
        follow: bool = False,
        on_caught_up: Callable[[], object] | None = None,
    ) -> Reader[V]:
        """Read records in order. After a lost connection, it resumes without a gap or a repeat."""
        if on_caught_up is not None:
            check_function(on_caught_up, "on_caught_up", 0)
        selection = Selection(self.name, key, key_prefix, partition)
        reports = on_caught_up is not None
        read = Read(self._client.transport, selection, start, until, follow, reports)
        return Reader(self, read, on_caught_up)

    def read_batches(
        self,
        start: Start = "start",
        *,
        until: int | datetime | None = None,
        key: Data = OMITTED,
        key_prefix: Data = OMITTED,
        partition: int | None = None,
        follow: bool = False,
    ) -> BatchReader[V]:
        """Like `read`, but yield the records that have arrived together, with their cursor."""
        selection = Selection(self.name, key, key_prefix, partition)
        read = BatchRead(self._client.transport, selection, start, until, follow, self._codec)
        return BatchReader(self, read)

    async def read_page(
        self,
        *,
        key: Data = OMITTED,
        key_prefix: Data = OMITTED,
        before: str | int | None = None,
        limit: int = 100,
        partition: int | None = None,
    ) -> Page[V]:
        """Return the last records before a position, newest first."""
        selection = Selection(self.name, key, key_prefix, partition)
        read = PageRead(self._client.transport, selection, before, limit)
        page = await self._client.call_async(read.run())
        typed(page.records, self._codec)
        return page

    async def list_keys(
        self,
        *,
        key_prefix: Data = OMITTED,
        order: KeyOrder = "newest",
        start_after: Data | None = None,
        omit_values: bool = False,
        partition: int | None = None,
        limit: int | None = None,
        page_token: str | None = None,
    ) -> KeyList[V]:
        """List the latest record of each key that is not deleted."""
        selection = Selection(self.name, OMITTED, key_prefix, partition)
        listing = Listing(
            self._client.transport, selection, order, start_after, omit_values, limit, page_token
        )
        return KeyList(self, listing, await self._client.call_async(listing.open()))

    async def delete_keys(
        self,
        *,
        key: Data = OMITTED,
        key_prefix: Data = OMITTED,
        erase: bool = False,
        erase_timeout: Duration | None = None,
    ) -> DeletedKeys:
        """Delete a key, or all keys with a prefix, in every partition that has them."""
        transport = self._client.transport
        deletion = KeyDeletion(transport, self.name, key, key_prefix, erase, erase_timeout)
        return await self._client.call_async(deletion.run())

    async def latest(
        self, keys: Iterable[Data], *, partition: int | None = None
    ) -> list[Record[V] | None]:
        """Return the latest record of each key, or None for a key without one."""
        source, checked, partition = self._appender.keys, to_keys(keys, 0), to_partition(partition)
        client = self._client
        # The function may return an awaitable at any time, which sees each caller's context.
        if client.transport.has_token_function:
            return typed(await client.call_async(source.latest(checked, partition)), self._codec)
        return typed(await client.look_ups.run_async(source, checked, partition), self._codec)

    async def transact(
        self,
        keys: Iterable[Data],
        decide: Callable[
            [list[Record[V] | None]],
            Iterable[V | AnyRecord] | Awaitable[Iterable[V | AnyRecord] | None] | None,
        ],
        *,
        partition: int | None = None,
    ) -> AppendedAll:
        """Pass the latest records of the keys to `decide`, and append its result atomically.

        Use it only if the caller's grant is limited to keys, or the topic forbids transactions.
        Otherwise use `Log.transaction`.
        """
        check_function(decide, "decide", 1)
        checked, partition = to_keys(keys, 1), to_partition(partition)
        timeout = ConflictTimeout(self._client.transport.timeout)
        while True:
            read = await self._client.call_async(self._appender.keys.begin(checked, partition))
            decided = decide(typed(read.records, self._codec))
            records = self._to_records(await decided if isinstance(decided, Awaitable) else decided)
            middleware = self._root.middleware if records else ()
            async with appending_async(middleware, self.name, records) as records:
                result = await self._client.call_async(
                    self._appender.keys.commit(read, records, timeout)
                )
            if result is not None:
                return result

    async def schedule(
        self,
        name: str,
        cron: str,
        value: V | AnyRecord,
        *,
        time_zone: str = "UTC",
        coalesce: bool = False,
        stop: asyncio.Event | None = None,
    ) -> None:
        """Append `value` at the times of `cron`, until `stop` is set or the client is closed."""
        times, job = Cron(cron, time_zone), self.record(value)
        scheduler = Scheduler(self._client, self.name, name, times, job, stop, coalesce)
        await self._run_schedule(scheduler)

    def start_schedule(
        self,
        name: str,
        cron: str,
        value: V | AnyRecord,
        *,
        time_zone: str = "UTC",
        coalesce: bool = False,
        stop: asyncio.Event | None = None,
    ) -> asyncio.Task[None]:
        """Run `schedule` in a task.

        An invalid argument or a missing extra is raised at once. An error that ends the schedule
        later is logged, and is the exception of the result.
        """
        times, job = Cron(cron, time_zone), self.record(value)
        scheduler = Scheduler(self._client, self.name, name, times, job, stop, coalesce)
        return scheduler.start_task(self._run_schedule)

    async def _run_schedule(self, scheduler: Scheduler) -> None:
        while not scheduler.is_stopping():
            with scheduler.round():
                record = await self._client.call_async(scheduler.next())
                async with appending_async(self._root.middleware, self.name, [record]) as records:
                    await self._client.call_async(scheduler.commit(records))

    async def list_schedules(self) -> list[ScheduleInfo]:
        """Return the stored schedules, by name."""
        return await self._client.call_async(list_schedules(self._client.transport, self.name))

    async def delete_schedule(self, name: str) -> bool:
        """Delete a schedule whose schedulers have stopped. Return whether it existed."""
        return await self._client.call_async(
            delete_schedule(self._client.transport, self.name, name)
        )

    async def list_delayed(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[DelayedRecord[V]]:
        """Return the delayed records that are not due, by partition and offset."""
        return await self._client.call_async(self._waiting.delayed(limit, partition))

    async def cancel_delayed(self, job: Place) -> bool:
        """Cancel a result of `append` or `list_delayed`. Return whether it was still waiting.

        Use it only if the topic has no consumer group, or you know none. Otherwise use
        `group.job(job).cancel()`.
        """
        return await self._client.call_async(self._waiting.cancel_delayed(job))

    def group(self, name: str) -> Group[V]:
        """Return a handle to a consumer group, without sending a request."""
        return Group(self, name)

    async def create_group(
        self,
        name: str,
        *,
        start: Start = "start",
        if_exists: IfExists = "keep",
        **settings: Unpack[GroupSettings],
    ) -> Group[V]:
        """Create a consumer group that begins at `start`. One that exists keeps its position.

        Use it only to choose `start` or `order`. Otherwise use `Log.create_queue`.
        """
        group = self.group(name)
        await self._client.call_async(group._admin.create(start, if_exists, settings))
        return group

    async def list_groups(self) -> list[GroupInfo]:
        return await self._client.call_async(self._admin.list_groups())

    async def info(self) -> TopicInfo:
        return await self._client.call_async(self._admin.info())

    async def update(self, **settings: Unpack[TopicSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        await self._client.call_async(self._admin.update(settings))

    async def add_partitions(
        self, total: int, *, partitioning: Literal["key", "client"] | None = None
    ) -> None:
        """Raise the number of partitions to `total`, unless the topic has that many.

        A topic that is partitioned by key is split, so `total` must be a multiple of the present
        number. So is one with a single partition, unless you pass `partitioning="client"`. In a
        topic that is partitioned by client, later records of a key may go to another partition.
        """
        await self._client.call_async(self._admin.add_partitions(total, partitioning))

    async def delete(self) -> None:
        """Delete the topic with its records and groups."""
        await self._client.call_async(self._admin.delete())

    async def _offer_with_middleware(self, append: Append) -> None:
        async with appending_async(self._root.middleware, self.name, [append.record]) as (record,):
            append.replace(record)
            await self._offer(append)

    async def _offer(self, append: Append) -> None:
        appender, since = self._appender, monotonic()
        # A small record must not overtake a larger one that waits for room. A bulk append waits for
        # more room than the others, so it stays out of their line.
        if appender.line.waiting or not appender.offer(append):
            async with contextlib.nullcontext() if append.bulk else appender.line.turn():
                while not appender.offer(append):
                    await asyncio.wrap_future(appender.when_room(append, since))


async def _paced[T](records: Iterable[T]) -> AsyncIterable[T]:
    for count, record in enumerate(records, 1):
        yield record
        if count % _RECORDS_PER_TURN == 0:
            await asyncio.sleep(0)

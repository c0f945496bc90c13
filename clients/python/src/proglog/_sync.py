"""The synchronous API. Its objects can be shared between threads."""

import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from datetime import datetime
from time import monotonic, sleep
from typing import Any, Literal, Self, TypeForm, Unpack

from ._admin import GroupInfo, GroupSettings, IfExists, TopicInfo, TopicSettings, list_topics
from ._arguments import (
    Data,
    Duration,
    Start,
    check_function,
    check_synchronous,
    to_keys,
    to_partition,
)
from ._batches import Batch, BatchRead
from ._conflict_timeout import ConflictTimeout
from ._connections import TLS
from ._cron import Cron
from ._errors import LogError
from ._handles import Handle, Root, TopicHandle
from ._key_deletion import DeletedKeys, KeyDeletion
from ._key_list import KeyOrder, Listing
from ._logging import Logger
from ._middleware import Middleware, appending, to_middleware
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
from ._sync_group import Group
from ._tasks import Threads, wait_for_end
from ._transaction import Transaction, check_finished
from ._transport import Options
from ._values import BYTES
from ._waiting import DelayedRecord, Place


def connect(
    urls: str | Sequence[str],
    *,
    token: str | Callable[[], str] | None = None,
    tls: TLS | None = None,
    timeout: Duration = 30,
    wait_for_server: bool = False,
    direct: bool | Callable[[str], bool] = True,
    middleware: Iterable[Middleware] = (),
    logger: Logger | None = None,
) -> Log:
    """Return a client for a server or a cluster. It connects when it is first used.

    After a fork, the client and its topics and groups connect again in the child process.

    Args:
        urls: One or more servers, such as `http://127.0.0.1:8400`, as a list or with commas.
        token: An access token or JWT, or a function that is called before each request.
        timeout: How long a call may take, including retries and the wait behind earlier appends.
        wait_for_server: The program may start before its server. By default, reads, workers and
            administration fail if their first request reaches no server.
        direct: Whether calls go straight to the leader. With True, the client looks for it among
            `urls`, and at its advertised address only if there is no token and no TLS. A function
            decides which advertised URLs are trusted with the token. It must not block.
        middleware: Runs around appends and handlers. The first one is the outermost.
        logger: Gets failures, dead letters and outages, instead of the logger `proglog`.
    """

    def get_token(threads: Threads) -> Awaitable[object]:
        assert callable(token)
        return threads.run(token)

    if callable(token):
        check_function(token, "token", 0)
        check_synchronous(token, "token")
    source = get_token if callable(token) else token
    options = Options(urls, source, timeout, wait_for_server, direct, tls, logger)
    return Log(Root(options, to_middleware(middleware, is_async=False)))


class Log(Handle):
    """A client, as `connect` returns it. Close it, or use it in a `with` statement."""

    def topic[B = bytes](self, name: str, *, value_type: TypeForm[B] = BYTES) -> Topic[B]:
        """Return a handle to a topic, without sending a request.

        Args:
            value_type: Values are JSON of this type, such as `dict`, a dataclass or a pydantic
                model. Appends take such values, and records have them as `data`.
        """
        return Topic(self._root, name, value_type)

    def create_queue[B = bytes](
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
        """Create what is missing of a topic and a group that retries a job for `retry_for`.

        Every process can call it at its start. It changes nothing that exists, but logs a warning
        if that differs from the arguments.

        Args:
            after_dead_letter: With "continue", the later jobs of a dead letter's key run. With
                "block", the default, they wait until it is retried or skipped.
            lease: How long the jobs of a worker that has died wait. The default is 30 seconds.
            retention: Finished jobs are removed once they are older than this. Unfinished jobs and
                dead letters are kept. By default, all jobs are kept.
            decode_grace: Up to this age, a job that a worker cannot decode is left for a newer one,
                and uses no attempt. The default is 15 minutes. With 0, it gets five attempts.
            max_concurrency: How many jobs may run at once, in all workers together. Like
                `max_rate`, it is divided among the partitions. By default, there is no limit.
            max_rate: How many jobs may start in any `rate_period`, in all workers together.
            rate_period: From one second, which is the default, to one day.
            skip_tombstones: Whether workers get no tombstones, which is the default. Pass False if
                they keep a copy of the data, such as an index.
        """
        queue: Topic[B] = Topic(self._root, topic, value_type)
        plan = QueuePlan(after_dead_letter, retry_for, lease, retention, decode_grace, partitions)
        plan.limit(max_concurrency, max_rate, rate_period)
        plan.skip_tombstones(skip_tombstones)
        work = plan.create(self._client.transport, queue.name, group)
        self._client.call(work).result()
        return queue

    def create_topic[B = bytes](
        self,
        name: str,
        *,
        value_type: TypeForm[B] = BYTES,
        if_exists: IfExists = "keep",
        **settings: Unpack[TopicSettings],
    ) -> Topic[B]:
        """Create a topic. By default, one that exists is kept, with a warning if it differs."""
        topic: Topic[B] = Topic(self._root, name, value_type)
        self._client.call(topic._admin.create(if_exists, settings)).result()
        return topic

    def list_topics(self, prefix: str = "") -> list[str]:
        return self._client.call(list_topics(self._client.transport, prefix)).result()

    def transaction[T](self, work: Callable[[Transaction], T]) -> T:
        """Call `work`, commit what it has staged, and return its result.

        If a key that it has read has changed, `work` is called again until the client's timeout, so
        it should have no side effects. If it raises an exception, nothing is appended. After a
        LogError with `may_be_done`, or an interrupt, the transaction may have been committed.
        """
        check_function(work, "work", 1)
        check_synchronous(work, "work")
        client, backoff = self._client, conflict_backoff()
        timeout = ConflictTimeout(client.transport.timeout)
        while True:
            staging = Staging(client.transport)
            try:
                try:
                    result = work(Transaction(staging))
                    check_finished(result)
                finally:
                    staging.is_ended = True
            except Exception:
                if not client.call(staging.was_inconsistent(timeout)).result():
                    raise
            else:
                if client.call(staging.try_commit(timeout)).result():
                    return result
            sleep(backoff.next())

    def flush(self) -> None:
        """Wait for pending appends. Raise the error of a failed one whose result nobody took."""
        self._client.flush().result()

    def close(self) -> None:
        """Stop the workers gracefully, end the reads, and flush."""
        self._client.close().result()

    def __enter__(self) -> Log:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class PendingAppend:
    """An append that `submit` has started."""

    __slots__ = ("_append",)

    def __init__(self, append: Append) -> None:
        self._append = append

    def done(self) -> bool:
        return self._append.is_done

    def result(self) -> Appended:
        """Wait for the acknowledgement, or raise LogError."""
        if not self._append.is_done:
            self._append.when_done().result()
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
        self._lock = threading.Lock()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Item:
        if self._read.is_closed:
            raise StopIteration
        with self._lock:
            item = next(self._page, None)
            if item is not None:
                return item
            # A wait that Ctrl-C has interrupted is taken up again, so that no page is lost.
            self._fetch = self._fetch or self._client.next_page(self._read)
            page = self._fetch.result()
            self._page, self._fetch = iter(typed(page, self._codec)), None
            if page is not CAUGHT_UP or self._on_caught_up is None:
                return next(self._page)
        try:
            self._on_caught_up()
        except Exception:
            self.close()
            raise
        return next(self)

    def close(self) -> None:
        self._client.close_read(self._read)

    def __del__(self) -> None:
        self.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Reader[V = Any](_Iteration[Record[V]]):
    """An iterator over records. Any thread may close it, which ends the iteration."""


class BatchReader[V = Any](_Iteration[Batch[V]]):
    """Like a Reader, but iterates over batches."""

    def __init__(self, topic: Topic[V], read: BatchRead) -> None:
        super().__init__(topic, read)
        # The read applies it.
        self._codec = None


class KeyList[V = Any](Reader[V]):
    """An iterator over the latest record of each key, as `list_keys` returns it."""

    def __init__(self, topic: Topic[V], listing: Listing, cursor: str) -> None:
        super().__init__(topic, listing)
        if listing.omits_values:
            self._codec = None
        self.cursor = cursor
        """The position of the list. A read from it returns exactly the later changes."""
        self.next_page_token = listing.next_page_token
        """If keys follow those of `limit`, any client can pass this text as `page_token`."""


class Topic[V = Any](TopicHandle[V]):
    """A handle to a topic. Failed requests raise LogError."""

    def append(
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
        """Append a record exactly once, and wait for its acknowledgement.

        Concurrent appends are batched. NewRecord describes the options of the record.

        Args:
            if_next_offset: Appends only if the record would get this offset, and otherwise fails
                with OFFSET_MISMATCH. A partitioned topic also needs `partition`.
            partition: By default, this is the partition of the key, or else of the ID, or any.
        """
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
        with appending(self._root.middleware, self.name, [record]) as (record,):
            append = self._to_append(record, partition, if_next_offset)
            self._offer(append)
            return PendingAppend(append).result()

    def submit(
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
        """Start an append without waiting for it. This blocks only while the buffer is full.

        If the append fails and you do not take its result, `flush` or `close` raises the error.
        """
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
        (self._offer_with_middleware if self._root.middleware else self._offer)(append)
        return PendingAppend(append)

    def append_all(
        self, records: Iterable[V | AnyRecord], *, partition: int | None = None
    ) -> AppendedAll:
        """Append records in order, taking them as fast as the server can store them.

        The call is not atomic: if it fails, the error has `appended_count`. If the iteration
        raises an exception, the records before it are appended first. A partitioned topic keeps
        the order only within each key, unless `partition` is given.
        """
        check_iterable(records)
        partition, bulk, offer = to_partition(partition), Bulk(), self._appender.offer
        convert: Callable[[Any], NewRecord] = self.record if self._codec else to_record
        try:
            for record in records:
                append = Append(convert(record), partition, None, bulk)
                try:
                    if self._root.middleware:
                        self._offer_with_middleware(append)
                    elif not offer(append):
                        self._offer(append)
                except LogError as error:
                    bulk.refusal = error
                    break
                if bulk.error is not None:
                    break
        except Exception:
            bulk.when_done().result()
            bulk.result()
            raise
        bulk.when_done().result()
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
        """Read records in order. After a lost connection, it resumes without a gap or a repeat.

        Args:
            start: "start", "end", an offset, -n for the last n records, a datetime, or the cursor
                of a record. It is resolved when the iteration begins.
            until: Ends the read before this offset, or before the first record that was appended
                at or after this time. It cannot be combined with `follow`.
            key: Reads only the records with this key. To read all, omit it: None is refused.
            key_prefix: Reads only the records whose key begins with this.
            partition: Reads only this partition. By default, all are merged by append time.
            follow: Keeps waiting for new records, instead of stopping at the present end.
            on_caught_up: The iteration calls it once, when you have taken all records that existed
                at its beginning and ask for the next. An exception in it ends the read.
        """
        if on_caught_up is not None:
            check_function(on_caught_up, "on_caught_up", 0)
            check_synchronous(on_caught_up, "on_caught_up")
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
        """Like `read`, but yield the records that have arrived together, with their cursor.

        That cursor also advances past the records that the read does not select, so save it even
        if the batch is empty.
        """
        selection = Selection(self.name, key, key_prefix, partition)
        read = BatchRead(self._client.transport, selection, start, until, follow, self._codec)
        return BatchReader(self, read)

    def read_page(
        self,
        *,
        key: Data = OMITTED,
        key_prefix: Data = OMITTED,
        before: str | int | None = None,
        limit: int = 100,
        partition: int | None = None,
    ) -> Page[V]:
        """Return the last records before a position, newest first.

        Args:
            before: `older` of the previous page, any other cursor, or an offset. By default, the
                page begins at the end of the topic.
            limit: The number of records, from 1 to 1,000.
        """
        selection = Selection(self.name, key, key_prefix, partition)
        read = PageRead(self._client.transport, selection, before, limit)
        page = self._client.call(read.run()).result()
        typed(page.records, self._codec)
        return page

    def list_keys(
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
        """List the latest record of each key that is not deleted.

        The list shows the keys as they were at the call, and fetches its pages as you iterate. If
        compaction passes it meanwhile, it fails with OFFSET_OUT_OF_RANGE.

        Args:
            key_prefix: Lists only the keys that begin with this.
            order: "newest" begins with the most recent record, and "key" sorts by the keys' bytes.
            start_after: With `order="key"`, lists only the keys above this one.
            omit_values: The records have empty values, to which `value_type` is not applied.
            limit: Lists one page of 1 to 1,000 keys, and sets `next_page_token`.
            page_token: Continues a list with the same prefix, order and partition.
        """
        selection = Selection(self.name, OMITTED, key_prefix, partition)
        listing = Listing(
            self._client.transport, selection, order, start_after, omit_values, limit, page_token
        )
        return KeyList(self, listing, self._client.call(listing.open()).result())

    def delete_keys(
        self,
        *,
        key: Data = OMITTED,
        key_prefix: Data = OMITTED,
        erase: bool = False,
        erase_timeout: Duration | None = None,
    ) -> DeletedKeys:
        """Delete a key, or all keys with a prefix, in every partition that has them.

        Their unfinished jobs are canceled, and the erasure of their records begins. Stop the
        appends to these keys first. The call is not atomic. If it fails, repeat it.

        Args:
            erase: Waits until no replica has the records in any file. In a topic that keeps the
                history of deleted keys, it fails with ERASURE_OFF.
            erase_timeout: Limits such a call. After ERASURE_PENDING, the erasure continues.
        """
        transport = self._client.transport
        deletion = KeyDeletion(transport, self.name, key, key_prefix, erase, erase_timeout)
        return self._client.call(deletion.run()).result()

    def latest(
        self, keys: Iterable[Data], *, partition: int | None = None
    ) -> list[Record[V] | None]:
        """Return the latest record of each key, or None for a key without one.

        The partitions are read at different moments during the call, so the result may have only a
        part of a concurrent transaction, which `Transaction.latest` prevents. Concurrent calls
        share requests.
        """
        source, checked = self._appender.keys, to_keys(keys, 0)
        records = self._client.look_ups.run(source, checked, to_partition(partition))
        return typed(records, self._codec)

    def transact(
        self,
        keys: Iterable[Data],
        decide: Callable[[list[Record[V] | None]], Iterable[V | AnyRecord] | None],
        *,
        partition: int | None = None,
    ) -> AppendedAll:
        """Pass the latest records of the keys to `decide`, and append its result atomically.

        If one of the keys has changed in the meantime, they are read and `decide` is called again,
        so it should have no side effects. If it raises an exception, nothing is appended.

        Use it only if the caller's grant is limited to keys, or the topic forbids transactions.
        Otherwise use `Log.transaction`.
        """
        check_function(decide, "decide", 1)
        check_synchronous(decide, "decide")
        checked, partition = to_keys(keys, 1), to_partition(partition)
        timeout = ConflictTimeout(self._client.transport.timeout)
        while True:
            read = self._client.call(self._appender.keys.begin(checked, partition)).result()
            records = self._to_records(decide(typed(read.records, self._codec)))
            middleware = self._root.middleware if records else ()
            with appending(middleware, self.name, records) as records:
                result = self._client.call(
                    self._appender.keys.commit(read, records, timeout)
                ).result()
            if result is not None:
                return result

    def schedule(
        self,
        name: str,
        cron: str,
        value: V | AnyRecord,
        *,
        time_zone: str = "UTC",
        coalesce: bool = False,
        stop: threading.Event | None = None,
    ) -> None:
        """Append `value` at the times of `cron`, until `stop` is set or the client is closed.

        Any number of processes can run a schedule of the same name, and each occurrence is appended
        once. Of the occurrences that all have missed, only the latest is appended. It needs the
        extra `cron`. A schedule that is new or has changed starts with its next occurrence.

        Args:
            coalesce: Appends no occurrence while the previous one waits or runs, and afterwards
                only the latest. Otherwise they pile up behind a failing one, or in a paused queue.
        """
        times, job = Cron(cron, time_zone), self.record(value)
        scheduler = Scheduler(self._client, self.name, name, times, job, stop, coalesce)
        self._run_schedule(scheduler)

    def start_schedule(
        self,
        name: str,
        cron: str,
        value: V | AnyRecord,
        *,
        time_zone: str = "UTC",
        coalesce: bool = False,
        stop: threading.Event | None = None,
    ) -> Future[None]:
        """Run `schedule` in a daemon thread.

        An invalid argument or a missing extra is raised at once. An error that ends the schedule
        later is logged, and is the exception of the result.
        """
        times, job = Cron(cron, time_zone), self.record(value)
        scheduler = Scheduler(self._client, self.name, name, times, job, stop, coalesce)
        return scheduler.start_thread(self._run_schedule)

    def _run_schedule(self, scheduler: Scheduler) -> None:
        while not scheduler.is_stopping():
            with scheduler.round():
                waiting = self._client.call(scheduler.next())
                wait_for_end(waiting)
                record = waiting.result()
                with appending(self._root.middleware, self.name, [record]) as records:
                    self._client.call(scheduler.commit(records)).result()

    def list_schedules(self) -> list[ScheduleInfo]:
        """Return the stored schedules, by name."""
        return self._client.call(list_schedules(self._client.transport, self.name)).result()

    def delete_schedule(self, name: str) -> bool:
        """Delete a schedule whose schedulers have stopped. Return whether it existed."""
        return self._client.call(delete_schedule(self._client.transport, self.name, name)).result()

    def list_delayed(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[DelayedRecord[V]]:
        """Return the delayed records that are not due, by partition and offset."""
        return self._client.call(self._waiting.delayed(limit, partition)).result()

    def cancel_delayed(self, job: Place) -> bool:
        """Cancel a result of `append` or `list_delayed`. Return whether it was still waiting.

        Use it only if the topic has no consumer group, or you know none. Otherwise use
        `group.job(job).cancel()`.
        """
        return self._client.call(self._waiting.cancel_delayed(job)).result()

    def group(self, name: str) -> Group[V]:
        """Return a handle to a consumer group, without sending a request."""
        return Group(self, name)

    def create_group(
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
        self._client.call(group._admin.create(start, if_exists, settings)).result()
        return group

    def list_groups(self) -> list[GroupInfo]:
        return self._client.call(self._admin.list_groups()).result()

    def info(self) -> TopicInfo:
        return self._client.call(self._admin.info()).result()

    def update(self, **settings: Unpack[TopicSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        self._client.call(self._admin.update(settings)).result()

    def add_partitions(
        self, total: int, *, partitioning: Literal["key", "client"] | None = None
    ) -> None:
        """Raise the number of partitions to `total`, unless the topic has that many.

        A topic that is partitioned by key is split, so `total` must be a multiple of the present
        number. So is one with a single partition, unless you pass `partitioning="client"`. In a
        topic that is partitioned by client, later records of a key may go to another partition.
        """
        self._client.call(self._admin.add_partitions(total, partitioning)).result()

    def delete(self) -> None:
        """Delete the topic with its records and groups."""
        self._client.call(self._admin.delete()).result()

    def _offer_with_middleware(self, append: Append) -> None:
        with appending(self._root.middleware, self.name, [append.record]) as (record,):
            append.replace(record)
            self._offer(append)

    def _offer(self, append: Append) -> None:
        appender, since = self._appender, monotonic()
        while not appender.offer(append):
            appender.when_room(append, since).result()

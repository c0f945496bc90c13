"""The synchronous API. Its objects can be shared between threads."""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, wait
from datetime import datetime
from time import monotonic
from typing import TYPE_CHECKING

from ._admin import (
    GroupAdmin,
    GroupInfo,
    GroupSettings,
    IfExists,
    TopicAdmin,
    TopicInfo,
    TopicSettings,
    list_topics,
)
from ._arguments import (
    Data,
    Duration,
    Start,
    check_function,
    check_run,
    check_synchronous,
    to_count,
    to_keys,
    to_partition,
)
from ._client import HANDLING, Client
from ._connections import TLS
from ._dead_letters import DeadLetter, DeadLetters, Letters, to_selection
from ._errors import LogError
from ._pending import Append, Bulk
from ._reader import Read
from ._records import (
    AnyRecord,
    Appended,
    AppendedAll,
    Delivery,
    Headers,
    Record,
    build_record,
    check_iterable,
    to_record,
    to_records,
)
from ._worker import Interrupted, Worker

if TYPE_CHECKING:
    from typing_extensions import Unpack


def connect(
    urls: str | Sequence[str],
    *,
    token: str | Callable[[], str] | None = None,
    tls: TLS | None = None,
    timeout: Duration = 30,
    wait_for_server: bool = False,
    direct: bool | Callable[[str], bool] = True,
) -> Log:
    """Return a client for a server or a cluster. It connects when it is first used.

    Args:
        urls: One or more servers, such as `http://127.0.0.1:8400`. The client fails over.
        token: An access token or JWT, or a function that is called before each request.
        timeout: How long a call may take, including retries and the wait behind earlier appends.
        wait_for_server: The program may start before its server. By default, reads, workers and
            administration fail if their first request reaches no server.
        direct: Whether calls go straight to the leader. With True, the client looks for it among
            `urls`, and at its advertised address only if there is no token and no TLS. A function
            decides which advertised URLs are trusted with the token. It must not block.
    """

    def get_token() -> Awaitable[object]:
        assert callable(token)
        return client.threads.run(token)

    if callable(token):
        check_function(token, "token", 0)
        check_synchronous(token, "token")
    source = get_token if callable(token) else token
    client: Client = Client(urls, source, timeout, wait_for_server, direct, tls)
    return Log(client)


class Log:
    """A client, as `connect` returns it. Close it, or use it in a `with` statement."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def topic(self, name: str) -> Topic:
        """Return a handle to a topic, without sending a request."""
        return Topic(self._client, name)

    def create_topic(
        self, name: str, *, if_exists: IfExists = "keep", **settings: Unpack[TopicSettings]
    ) -> Topic:
        """Create a topic. By default, one that exists is kept, with a warning if it differs."""
        topic = self.topic(name)
        self._client.call(topic._admin.create(if_exists, settings)).result()
        return topic

    def list_topics(self, prefix: str = "") -> list[str]:
        return self._client.call(list_topics(self._client.transport, prefix)).result()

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


class Reader:
    """An iterator over records. Any thread may close it, which ends the iteration."""

    def __init__(self, client: Client, read: Read) -> None:
        self._client = client
        self._read = read
        self._page: Iterator[Record] = iter(())
        self._fetch: Future[list[Record]] | None = None
        self._lock = threading.Lock()

    def __iter__(self) -> Reader:
        return self

    def __next__(self) -> Record:
        if self._read.is_closed:
            raise StopIteration
        with self._lock:
            record = next(self._page, None)
            if record is not None:
                return record
            # A wait that Ctrl-C has interrupted is taken up again, so that no page is lost.
            self._fetch = self._fetch or self._client.next_page(self._read)
            self._page, self._fetch = iter(self._fetch.result()), None
            return next(self._page)

    def close(self) -> None:
        self._client.close_read(self._read)

    def __del__(self) -> None:
        self.close()

    def __enter__(self) -> Reader:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Topic:
    """A handle to a topic. Failed requests raise LogError."""

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._admin = TopicAdmin(client.transport, name)
        self.name = self._admin.name
        self._appender = client.appender(self.name)

    def append(
        self,
        value: AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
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
        record = build_record(value, key, headers, id, delay, not_before)
        return self.submit(record, if_next_offset=if_next_offset, partition=partition).result()

    def submit(
        self,
        value: AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        if_next_offset: int | None = None,
        partition: int | None = None,
    ) -> PendingAppend:
        """Start an append without waiting for it. This blocks only while the buffer is full.

        If the append fails and you do not take its result, `flush` or `close` raises the error.
        """
        self._client.check_caller()
        if if_next_offset is not None:
            if_next_offset = to_count(if_next_offset, "if_next_offset")
        record = build_record(value, key, headers, id, delay, not_before)
        append = Append(record, to_partition(partition), if_next_offset)
        if not self._appender.offer(append):
            self._wait_to_offer(append)
        return PendingAppend(append)

    def append_all(
        self, records: Iterable[AnyRecord], *, partition: int | None = None
    ) -> AppendedAll:
        """Append records in order, taking them as fast as the server can store them.

        The call is not atomic: if it fails, the error has `appended_count`. If the iteration
        raises an exception, the records before it are appended first.
        """
        self._client.check_caller()
        check_iterable(records)
        partition, bulk, offer = to_partition(partition), Bulk(), self._appender.offer
        try:
            for record in records:
                append = Append(to_record(record), partition, None, bulk)
                try:
                    if not offer(append):
                        self._wait_to_offer(append)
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
        key: Data | None = None,
        partition: int | None = None,
        follow: bool = False,
    ) -> Reader:
        """Read records in order. After a lost connection, it resumes without a gap or a repeat.

        Args:
            start: "start", "end", an offset, -n for the last n records, a datetime, or the cursor
                of a record. It is resolved when the iteration begins.
            key: Reads only the records with this key.
            partition: Reads only this partition. By default, all are merged by append time.
            follow: Keeps waiting for new records, instead of stopping at the present end.
        """
        read = Read(self._client.transport, self.name, start, key, partition, follow)
        return Reader(self._client, read)

    def latest(self, keys: Iterable[Data], *, partition: int | None = None) -> list[Record | None]:
        """Return the latest record of each key, from one snapshot of their partition."""
        work = self._appender.keys.latest(to_keys(keys, 0), to_partition(partition))
        return self._client.call(work).result()

    def transact(
        self,
        keys: Iterable[Data],
        decide: Callable[[list[Record | None]], Iterable[AnyRecord] | None],
        *,
        partition: int | None = None,
    ) -> AppendedAll:
        """Pass the latest records of the keys to `decide`, and append its result atomically.

        If one of the keys has changed in the meantime, they are read and `decide` is called again,
        so it should have no side effects. If it raises an exception, nothing is appended.
        """
        check_function(decide, "decide", 1)
        check_synchronous(decide, "decide")
        checked, partition = to_keys(keys, 1), to_partition(partition)
        while True:
            read = self._client.call(self._appender.keys.begin(checked, partition)).result()
            records = to_records(decide(read.records))
            result = self._client.call(self._appender.keys.commit(read, records)).result()
            if result is not None:
                return result

    def group(self, name: str) -> Group:
        """Return a handle to a consumer group, without sending a request."""
        return Group(self._client, self.name, name)

    def create_group(
        self,
        name: str,
        *,
        start: Start = "start",
        if_exists: IfExists = "keep",
        **settings: Unpack[GroupSettings],
    ) -> Group:
        """Create a consumer group that begins at `start`. One that exists keeps its position."""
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

    def delete(self) -> None:
        """Delete the topic with its records and groups."""
        self._client.call(self._admin.delete()).result()

    def _wait_to_offer(self, append: Append) -> None:
        since = monotonic()
        while not self._appender.offer(append):
            self._appender.when_room(append, since).result()


class Group:
    """A handle to a consumer group: workers that share the records of a topic."""

    def __init__(self, client: Client, topic: str, name: str) -> None:
        self._client = client
        self._admin = GroupAdmin(client.transport, topic, name)
        self.name = self._admin.name
        self._dead_letters = DeadLetters(client.transport, topic, self.name)

    def run(
        self,
        handler: Callable[[Delivery], object],
        *,
        concurrency: int = 1,
        start: Start | None = None,
        stop: threading.Event | None = None,
    ) -> None:
        """Call `handler` on other threads for each record, at least once and in order per key.

        A record is acknowledged when the handler returns. If the handler raises an exception, the
        record is retried, and dead-lettered after the last attempt. Leases are renewed meanwhile.

        The worker stops when `stop` is set, when the client is closed, and on KeyboardInterrupt or
        SystemExit, which it raises again. It first waits for the handlers in progress.

        Args:
            concurrency: How many records are handled at the same time, from 1 to 1,000.
            start: Creates the group at this position if it does not exist.
        """
        check_run(handler, stop)
        check_synchronous(handler, "handler")
        client = self._client
        exits: list[BaseException] = []

        def handle(delivery: Delivery) -> object:
            HANDLING.set(client)
            try:
                return handler(delivery)
            except Exception:
                raise
            except BaseException as exit:
                exits.append(exit)
                raise Interrupted from None

        worker = Worker(
            client.transport,
            self._admin,
            lambda delivery: client.threads.run(lambda: handle(delivery)),
            concurrency,
            start,
            None if stop is None else stop.is_set,
        )
        running = client.run(worker)
        try:
            # On Windows, Ctrl-C does not interrupt a wait without a timeout.
            while not wait([running], 1).done:
                pass
        finally:
            worker.stop()
            try:
                running.result()
            finally:
                # A second interrupt abandons the handlers.
                running.cancel()
        if exits:
            raise exits[0]

    def info(self) -> GroupInfo:
        return self._client.call(self._admin.info()).result()

    def update(self, **settings: Unpack[GroupSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        self._client.call(self._admin.update(settings)).result()

    def delete(self) -> None:
        """Delete the group and its progress."""
        self._client.call(self._admin.delete()).result()

    def seek(self, start: Start, *, partition: int | None = None) -> None:
        """Move the group, to replay or skip records, once its records in flight are settled.

        In a partitioned topic, an offset or a number of last records needs `partition`.
        """
        self._client.call(self._admin.seek(start, partition)).result()

    def list_dead_letters(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[DeadLetter]:
        """Return the dead letters with their records, by partition and offset."""
        return self._client.call(self._dead_letters.find(limit, partition)).result()

    def retry_dead_letters(self, letters: Letters) -> int:
        """Deliver these dead letters or "all" again, from attempt 1. Return their number."""
        return self._client.call(self._dead_letters.retry(to_selection(letters))).result()

    def skip_dead_letters(self, letters: Letters) -> int:
        """Mark these dead letters or "all" as done, and unblock their keys. Return their number."""
        return self._client.call(self._dead_letters.skip(to_selection(letters))).result()

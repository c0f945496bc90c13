"""The API for asyncio. Its methods match those of the synchronous API, which documents them.

Requests and lease renewals run on a thread of the client, so they continue while the program's
event loop is blocked. Canceling an append ends only the wait: the record is still sent.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import (
    AsyncIterable,
    Awaitable,
    Callable,
    Coroutine,
    Generator,
    Iterable,
    Iterator,
    Sequence,
)
from concurrent.futures import Future
from datetime import datetime
from time import monotonic
from typing import TYPE_CHECKING, Any, TypeVar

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

__all__ = ["Group", "Log", "PendingAppend", "Reader", "Topic", "connect"]

T = TypeVar("T")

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
) -> Log:
    """Like `proglog.connect`. Call it on the event loop if `token` returns an awaitable."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        loop = None
        if inspect.iscoroutinefunction(token):
            raise TypeError("with an asynchronous token, call connect() in a coroutine") from None

    async def get_token() -> object:
        assert callable(token)
        result = await client.threads.run(token)
        if loop is None or not inspect.isawaitable(result):
            return result
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(_resolve(result), loop))

    if callable(token):
        check_function(token, "token", 0)
    source = get_token if callable(token) else token
    client: Client = Client(urls, source, timeout, wait_for_server, direct, tls)
    return Log(client)


async def _resolve(value: object) -> object:
    return await value if isinstance(value, Awaitable) else value


async def _call(client: Client, work: Coroutine[Any, Any, T]) -> T:
    return await asyncio.wrap_future(client.call(work))


class Log:
    """A client, as `connect` returns it. Close it, or use it in an `async with` statement."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def topic(self, name: str) -> Topic:
        """Return a handle to a topic, without sending a request."""
        return Topic(self._client, name)

    async def create_topic(
        self, name: str, *, if_exists: IfExists = "keep", **settings: Unpack[TopicSettings]
    ) -> Topic:
        """Create a topic. By default, one that exists is kept, with a warning if it differs."""
        topic = self.topic(name)
        await _call(self._client, topic._admin.create(if_exists, settings))
        return topic

    async def list_topics(self, prefix: str = "") -> list[str]:
        return await _call(self._client, list_topics(self._client.transport, prefix))

    async def flush(self) -> None:
        """Wait for pending appends. Raise the error of a failed one that nobody has awaited."""
        await asyncio.wrap_future(self._client.flush())

    async def close(self) -> None:
        """Stop the workers gracefully, end the reads, and flush."""
        await asyncio.wrap_future(self._client.close())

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


class Reader:
    """An asynchronous iterator over records. A canceled wait for the next record loses none."""

    def __init__(self, client: Client, read: Read) -> None:
        self._client = client
        self._read = read
        self._page: Iterator[Record] = iter(())
        self._fetch: Future[list[Record]] | None = None
        self._fetched = asyncio.Event()
        self._lock = asyncio.Lock()

    def __aiter__(self) -> Reader:
        return self

    async def __anext__(self) -> Record:
        if self._read.is_closed:
            raise StopAsyncIteration
        record = next(self._page, None)
        if record is None:
            async with self._lock:
                # Another task may have fetched a page in the meantime.
                record = next(self._page, None) or await self._next_page()
        if record is None:
            raise StopAsyncIteration
        return record

    async def _next_page(self) -> Record | None:
        if self._fetch is None:
            self._fetch = self._client.next_page(self._read)
            self._fetched = _event_of(self._fetch)
        await self._fetched.wait()
        self._page, self._fetch = iter(self._fetch.result()), None
        return next(self._page, None)

    async def aclose(self) -> None:
        self._client.close_read(self._read)

    def __del__(self) -> None:
        self._client.close_read(self._read)

    async def __aenter__(self) -> Reader:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


def _event_of(future: Future[T]) -> asyncio.Event:
    """Return an event for the end of the future. Canceling a wait for it cancels nothing else."""
    loop, event = asyncio.get_running_loop(), asyncio.Event()
    future.add_done_callback(lambda _: loop.is_closed() or loop.call_soon_threadsafe(event.set))
    return event


class Topic:
    """A handle to a topic. See `proglog.Topic`."""

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._admin = TopicAdmin(client.transport, name)
        self.name = self._admin.name
        self._appender = client.appender(self.name)

    async def append(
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
        """Append a record exactly once, and wait for its acknowledgement."""
        record = build_record(value, key, headers, id, delay, not_before)
        return await (await self.submit(record, if_next_offset=if_next_offset, partition=partition))

    async def submit(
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
        """Start an append without waiting for it. This waits only while the buffer is full."""
        self._client.check_caller()
        if if_next_offset is not None:
            if_next_offset = to_count(if_next_offset, "if_next_offset")
        record = build_record(value, key, headers, id, delay, not_before)
        append = Append(record, to_partition(partition), if_next_offset)
        # A small record must not overtake a larger one that waits for room.
        if self._appender.line.waiting or not self._appender.offer(append):
            since = monotonic()
            async with self._appender.line.turn():
                await self._wait_to_offer(append, since)
        return PendingAppend(append)

    async def append_all(
        self,
        records: Iterable[AnyRecord] | AsyncIterable[AnyRecord],
        *,
        partition: int | None = None,
    ) -> AppendedAll:
        """Append records in order, taking them as fast as the server can store them."""
        self._client.check_caller()
        check_iterable(records)
        partition, bulk, offer = to_partition(partition), Bulk(), self._appender.offer
        try:
            async for record in records if isinstance(records, AsyncIterable) else _paced(records):
                append = Append(to_record(record), partition, None, bulk)
                try:
                    if not offer(append):
                        await self._wait_to_offer(append, monotonic())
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
        key: Data | None = None,
        partition: int | None = None,
        follow: bool = False,
    ) -> Reader:
        """Read records in order. After a lost connection, it resumes without a gap or a repeat."""
        read = Read(self._client.transport, self.name, start, key, partition, follow)
        return Reader(self._client, read)

    async def latest(
        self, keys: Iterable[Data], *, partition: int | None = None
    ) -> list[Record | None]:
        """Return the latest record of each key, from one snapshot of their partition."""
        work = self._appender.keys.latest(to_keys(keys, 0), to_partition(partition))
        return await _call(self._client, work)

    async def transact(
        self,
        keys: Iterable[Data],
        decide: Callable[
            [list[Record | None]],
            Iterable[AnyRecord] | Awaitable[Iterable[AnyRecord] | None] | None,
        ],
        *,
        partition: int | None = None,
    ) -> AppendedAll:
        """Pass the latest records of the keys to `decide`, and append its result atomically."""
        check_function(decide, "decide", 1)
        checked, partition = to_keys(keys, 1), to_partition(partition)
        while True:
            read = await _call(self._client, self._appender.keys.begin(checked, partition))
            decided = decide(read.records)
            records = to_records(await decided if isinstance(decided, Awaitable) else decided)
            result = await _call(self._client, self._appender.keys.commit(read, records))
            if result is not None:
                return result

    def group(self, name: str) -> Group:
        """Return a handle to a consumer group, without sending a request."""
        return Group(self._client, self.name, name)

    async def create_group(
        self,
        name: str,
        *,
        start: Start = "start",
        if_exists: IfExists = "keep",
        **settings: Unpack[GroupSettings],
    ) -> Group:
        """Create a consumer group that begins at `start`. One that exists keeps its position."""
        group = self.group(name)
        await _call(self._client, group._admin.create(start, if_exists, settings))
        return group

    async def list_groups(self) -> list[GroupInfo]:
        return await _call(self._client, self._admin.list_groups())

    async def info(self) -> TopicInfo:
        return await _call(self._client, self._admin.info())

    async def update(self, **settings: Unpack[TopicSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        await _call(self._client, self._admin.update(settings))

    async def delete(self) -> None:
        """Delete the topic with its records and groups."""
        await _call(self._client, self._admin.delete())

    async def _wait_to_offer(self, append: Append, since: float) -> None:
        while not self._appender.offer(append):
            await asyncio.wrap_future(self._appender.when_room(append, since))


async def _paced(records: Iterable[T]) -> AsyncIterable[T]:
    for count, record in enumerate(records, 1):
        yield record
        if count % _RECORDS_PER_TURN == 0:
            await asyncio.sleep(0)


class Group:
    """A handle to a consumer group. See `proglog.Group`."""

    def __init__(self, client: Client, topic: str, name: str) -> None:
        self._client = client
        self._admin = GroupAdmin(client.transport, topic, name)
        self.name = self._admin.name
        self._dead_letters = DeadLetters(client.transport, topic, self.name)

    async def run(
        self,
        handler: Callable[[Delivery], Awaitable[object]],
        *,
        concurrency: int = 1,
        start: Start | None = None,
        stop: asyncio.Event | None = None,
    ) -> None:
        """Await `handler` on this event loop for each record, at least once and in order per key.

        The worker stops when `stop` is set, when the client is closed, and when its task is
        canceled, as by Ctrl-C. It first waits for the handlers in progress.
        """
        check_run(handler, stop)
        client, loop = self._client, asyncio.get_running_loop()

        async def handle(delivery: Delivery) -> object:
            HANDLING.set(client)
            try:
                return await _resolve(handler(delivery))
            except asyncio.CancelledError as error:
                # When asyncio.run ends, it cancels this task together with that of `run`.
                await asyncio.sleep(0)
                if worker.is_stopping():
                    raise Interrupted from None
                raise RuntimeError("the handler was canceled") from error

        async def dispatch(delivery: Delivery) -> object:
            # The program has closed its loop without canceling `run`.
            if loop.is_closed():
                raise Interrupted
            handling = asyncio.run_coroutine_threadsafe(handle(delivery), loop)
            await _event_of(handling).wait()
            # KeyboardInterrupt and SystemExit end the program's loop, and must not end this one.
            if handling.cancelled() or not isinstance(handling.exception(), Exception | None):
                raise Interrupted
            return handling.result()

        is_stop_set = None if stop is None else stop.is_set
        worker: Worker = Worker(
            client.transport, self._admin, dispatch, concurrency, start, is_stop_set
        )
        running = client.run(worker)
        ended = _event_of(running)
        try:
            await ended.wait()
        except asyncio.CancelledError:
            worker.stop()
            await ended.wait()
            raise
        finally:
            # A second cancellation abandons the handlers.
            running.cancel()
        running.result()

    async def info(self) -> GroupInfo:
        return await _call(self._client, self._admin.info())

    async def update(self, **settings: Unpack[GroupSettings]) -> None:
        """Change the given settings. None resets one to its default."""
        await _call(self._client, self._admin.update(settings))

    async def delete(self) -> None:
        """Delete the group and its progress."""
        await _call(self._client, self._admin.delete())

    async def seek(self, start: Start, *, partition: int | None = None) -> None:
        """Move the group, to replay or skip records, once its records in flight are settled."""
        await _call(self._client, self._admin.seek(start, partition))

    async def list_dead_letters(
        self, *, limit: int | None = None, partition: int | None = None
    ) -> list[DeadLetter]:
        """Return the dead letters with their records, by partition and offset."""
        return await _call(self._client, self._dead_letters.find(limit, partition))

    async def retry_dead_letters(self, letters: Letters) -> int:
        """Deliver these dead letters or "all" again, from attempt 1. Return their number."""
        return await _call(self._client, self._dead_letters.retry(to_selection(letters)))

    async def skip_dead_letters(self, letters: Letters) -> int:
        """Mark these dead letters or "all" as done, and unblock their keys. Return their number."""
        return await _call(self._client, self._dead_letters.skip(to_selection(letters)))

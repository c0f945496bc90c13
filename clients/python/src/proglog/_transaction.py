"""Transactions as a program uses them, in both APIs."""

from __future__ import annotations

import inspect
from collections.abc import Coroutine, Iterable
from datetime import datetime
from typing import TYPE_CHECKING, Any, overload

from ._arguments import Data, Duration, to_count, to_key, to_keys, to_partition
from ._key_reads import Source
from ._middleware import appending, appending_async
from ._records import AnyRecord, Headers, Record, typed
from ._staging import Output, Staged, StagedRecord, Staging

if TYPE_CHECKING:
    from . import aio
    from ._handles import TopicHandle
    from ._sync import Topic


def check_finished(result: object) -> None:
    """A function that returns one of these has not done its work."""
    if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(f"the function has returned an unfinished {type(result).__name__}")


class Transaction:
    """Reads and appends on any topics of one client, which take effect together or not at all.

    It is committed when its handler or function returns, and cannot be used afterwards. With the
    topics of `proglog.aio`, await `append`, `latest` and `read`.
    """

    __slots__ = ("_staging",)

    def __init__(self, staging: Staging) -> None:
        self._staging = staging

    @overload
    def append[V](
        self,
        topic: Topic[V],
        value: V | AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
        ttl: Duration | None = None,
        partition: int | None = None,
    ) -> Staged: ...

    @overload
    def append[V](
        self,
        topic: aio.Topic[V],
        value: V | AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
        ttl: Duration | None = None,
        partition: int | None = None,
    ) -> Coroutine[Any, Any, Staged]: ...

    def append[V](
        self,
        topic: TopicHandle[V],
        value: V | AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
        ttl: Duration | None = None,
        partition: int | None = None,
    ) -> Coroutine[Any, Any, Staged] | Staged:
        """Stage a record without sending a request.

        An ID or a delay takes effect only with the commit. If all records repeat an ID, the commit
        appends nothing. If only some do, it fails with DUPLICATE_RECORD.
        """
        self._check(topic)
        staging, middleware, chosen = self._staging, topic._root.middleware, to_partition(partition)
        records = [
            topic.record(
                value,
                key=key,
                headers=headers,
                id=id,
                delay=delay,
                not_before=not_before,
                client_time=client_time,
                ttl=ttl,
            )
        ]
        result = Staged()
        if not topic._is_async:
            with appending(middleware, topic.name, records) as (record,):
                staging.add(Output(topic.name, chosen, record, result))
            return result

        async def stage() -> Staged:
            try:
                async with appending_async(middleware, topic.name, records) as (record,):
                    staging.add(Output(topic.name, chosen, record, result))
            finally:
                staging.unawaited_count -= 1
            return result

        staging.unawaited_count += 1
        return stage()

    @overload
    def latest[V](
        self, topic: Topic[V], keys: Iterable[Data], *, partition: int | None = None
    ) -> list[Record[V] | None]: ...

    @overload
    def latest[V](
        self, topic: aio.Topic[V], keys: Iterable[Data], *, partition: int | None = None
    ) -> Coroutine[Any, Any, list[Record[V] | None]]: ...

    def latest[V](
        self, topic: TopicHandle[V], keys: Iterable[Data], *, partition: int | None = None
    ) -> object:
        """Return the latest record of each key, from any partitions.

        The transaction commits only if these keys are then unchanged. For a key that it has staged,
        the result is the staged record, whose offset is -1. In a topic that is partitioned by
        client, it searches all partitions unless you pass `partition`.
        """
        source = self._source(topic, partition)
        return _run(topic, self._staging.latest(source, to_keys(keys, 0)))

    @overload
    def read[V](
        self, topic: Topic[V], key: Data, *, start: int = 0, partition: int | None = None
    ) -> list[Record[V]]: ...

    @overload
    def read[V](
        self, topic: aio.Topic[V], key: Data, *, start: int = 0, partition: int | None = None
    ) -> Coroutine[Any, Any, list[Record[V]]]: ...

    def read[V](
        self, topic: TopicHandle[V], key: Data, *, start: int = 0, partition: int | None = None
    ) -> object:
        """Return the records of a key, oldest first, followed by those that have been staged.

        The transaction commits only if the key is then unchanged. `Topic.read` sets no such
        condition. `start` is an offset, such as the one after the last record of a snapshot.
        """
        source = self._source(topic, partition)
        return _run(topic, self._staging.read(source, to_key(key), to_count(start, "start")))

    def expect[V](
        self,
        topic: Topic[V] | aio.Topic[V],
        key: Data,
        *,
        last_offset: int | None,
        partition: int | None = None,
    ) -> None:
        """Make the commit depend on the last record of a key, however old that is.

        With None, the key must have no record or be deleted. If it has another last record, the
        transaction fails with OFFSET_MISMATCH, and is not run again. Staged records do not count.
        """
        offset = None if last_offset is None else to_count(last_offset, "last_offset")
        self._staging.expectations.append((self._source(topic, partition), to_key(key), offset))

    def skip_duplicates(self) -> None:
        """Make the commit leave out the records that repeat an ID, and append the others."""
        self._staging.check_open()
        self._staging.skips_duplicates = True

    def given[V](
        self,
        topic: Topic[V] | aio.Topic[V],
        value: V | AnyRecord,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
    ) -> None:
        """Add a record to what the transaction of a test delivery finds in a topic.

        The offsets count from 0. After the first call, it reads only such records, and calls no
        server.
        """
        self._check(topic)
        record = topic.record(value, key=key, headers=headers, id=id)
        self._staging.give(Output(topic.name, None, record, Staged()))

    def staged[V](self, topic: Topic[V] | aio.Topic[V]) -> list[Record[V]]:
        """Return what has been staged for a topic, for example in the test of a handler.

        Raise OFFSET_MISMATCH if the given records do not meet an expectation.
        """
        self._staging.check_given()
        outputs = (one for one in self._staging.outputs if one.topic == topic.name)
        records: list[Record] = [StagedRecord(one).with_options(one) for one in outputs]
        return typed(records, topic._codec)

    def _source[V](self, topic: TopicHandle[V], partition: int | None) -> Source:
        self._check(topic)
        transport, keys = topic._client.transport, topic._appender.keys
        return Source(transport, keys, topic.name, to_partition(partition))

    def _check[V](self, topic: TopicHandle[V]) -> None:
        self._staging.check_open()
        own = self._staging.transport
        if not hasattr(topic, "_is_async") or (own and own is not topic._client.transport):
            raise TypeError("topic must be a handle from the transaction's client")


def _run[V, R: Record | None](topic: TopicHandle[V], work: Coroutine[Any, Any, list[R]]) -> object:
    """Return the records that `work` reads, or a coroutine for a topic of `proglog.aio`."""
    if not topic._is_async:
        return typed(topic._client.call(work).result(), topic._codec)

    async def read() -> list[R]:
        return typed(await topic._client.call_async(work), topic._codec)

    return read()

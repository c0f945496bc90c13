"""Transactions as a program uses them, in both APIs."""

from __future__ import annotations

import inspect
from collections.abc import Coroutine, Iterable
from datetime import datetime
from typing import TYPE_CHECKING, Any, overload

from ._arguments import Data, Duration, to_keys, to_partition
from ._middleware import appending, appending_async
from ._records import AnyRecord, Headers, Record, typed
from ._staging import Output, StagedRecord, Staging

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
    topics of `proglog.aio`, await `append` and `latest`.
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
        partition: int | None = None,
    ) -> None: ...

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
        partition: int | None = None,
    ) -> Coroutine[Any, Any, None]: ...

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
        partition: int | None = None,
    ) -> Coroutine[Any, Any, None] | None:
        """Stage a record without sending a request.

        An ID or a delay takes effect only with the commit, which leaves out a record that repeats
        an ID.
        """
        self._check(topic)
        staging, middleware, chosen = self._staging, topic._root.middleware, to_partition(partition)
        records = [
            topic.record(value, key=key, headers=headers, id=id, delay=delay, not_before=not_before)
        ]
        if not topic._is_async:
            with appending(middleware, topic.name, records) as (record,):
                staging.add(Output(topic.name, chosen, record))
            return None

        async def stage() -> None:
            try:
                async with appending_async(middleware, topic.name, records) as (record,):
                    staging.add(Output(topic.name, chosen, record))
            finally:
                staging.unawaited_count -= 1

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
        the result is the staged record, whose offset is -1. A topic that is partitioned by client
        needs `partition`.
        """
        self._check(topic)
        checked, partition = to_keys(keys, 0), to_partition(partition)
        work = self._staging.latest(topic._appender.keys, topic.name, checked, partition)
        if not topic._is_async:
            return typed(topic._client.call(work).result(), topic._codec)

        async def read() -> list[Record | None]:
            return typed(await topic._client.call_async(work), topic._codec)

        return read()

    def staged[V](self, topic: Topic[V] | aio.Topic[V]) -> list[Record[V]]:
        """Return what has been staged for a topic, for example in the test of a handler."""
        outputs = (one for one in self._staging.outputs if one.topic == topic.name)
        records: list[Record] = [StagedRecord(one).with_options(one) for one in outputs]
        return typed(records, topic._codec)

    def _check[V](self, topic: TopicHandle[V]) -> None:
        self._staging.check_open()
        own = self._staging.transport
        if not hasattr(topic, "_is_async") or (own and own is not topic._client.transport):
            raise TypeError("topic must be a handle from the transaction's client")

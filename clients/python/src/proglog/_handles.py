"""The state of the objects that a program holds, in both APIs.

They hold no thread and no connection. Each process starts its own Client when it first needs one,
and closes it when the last of these objects is dropped.
"""

import os
import threading
import weakref
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from ._admin import GroupAdmin, TopicAdmin
from ._appender import Appender
from ._arguments import Data, Duration, to_count, to_name, to_partition
from ._client import Client
from ._middleware import Middleware
from ._pending import Append
from ._records import AnyRecord, Headers, NewRecord, Record, build_record, check_iterable
from ._transport import Options
from ._values import Codec
from ._waiting import Waiting

# A lock for each process, because an inherited one may be held by a thread that no longer exists.
_starting: dict[int, threading.RLock] = {}


class Root:
    """What `connect` has created. All other objects of the program refer to it."""

    def __init__(self, options: Options, middleware: Sequence[Middleware]) -> None:
        self._options = options
        self._client: Client | None = None
        self.middleware = middleware

    def client(self) -> Client:
        pid, client = os.getpid(), self._client
        if client is not None and client.pid == pid:
            return client
        with _starting.setdefault(pid, threading.RLock()):
            inherited = self._client
            if inherited is not None and inherited.pid == pid:
                return inherited
            client = self._client = Client(self._options)
            weakref.finalize(self, client.drop).atexit = False
        if inherited is not None and inherited.is_closing:
            client.close().result()
        return client


class Handle:
    def __init__(self, root: Root) -> None:
        self._root = root

    @property
    def _client(self) -> Client:
        return self._root.client()


class TopicHandle[V = Any](Handle):
    _is_async = False

    def __init__(self, root: Root, name: str, value_type: object) -> None:
        super().__init__(root)
        self.name = to_name(name, "topic", 249)
        self._codec = None if value_type in (bytes, None) else Codec(value_type)
        self._own: tuple[Client, Appender] | None = None

    def record(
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
    ) -> NewRecord:
        """Build a record with a value of the topic's type, for `append_all` or `transact`."""
        data: Any = value
        codec = self._codec
        if codec is None:
            return build_record(data, key, headers, id, delay, not_before, client_time, ttl)
        if isinstance(value, NewRecord):
            if value._accepted_by is not codec.token and not value._deletes_key:
                codec.decode(value.value)
        elif not isinstance(value, Record):
            data = codec.encode(value)
        record = build_record(data, key, headers, id, delay, not_before, client_time, ttl)
        record._accepted_by = codec.token
        return record

    @property
    def _admin(self) -> TopicAdmin:
        return TopicAdmin(self._client.transport, self.name)

    @property
    def _waiting(self) -> Waiting:
        return Waiting(self._client.transport, self.name, "", self._codec)

    @property
    def _appender(self) -> Appender:
        client = self._client
        client.check_caller()
        if self._own is None or self._own[0] is not client:
            self._own = client, client.appender(self.name)
        return self._own[1]

    def _to_append(self, record: NewRecord, partition: int | None, offset: int | None) -> Append:
        offset = None if offset is None else to_count(offset, "if_next_offset")
        return Append(record, to_partition(partition), offset)

    def _to_records(self, values: Any) -> list[NewRecord]:
        check_iterable(values)
        return [] if values is None else [self.record(value) for value in values]


class GroupHandle[V = Any](Handle):
    def __init__(self, topic: TopicHandle[V], name: str) -> None:
        super().__init__(topic._root)
        self.name = to_name(name, "group", 64)
        self._topic, self._codec = topic.name, topic._codec

    @property
    def _admin(self) -> GroupAdmin:
        return GroupAdmin(self._client.transport, self._topic, self.name)

    @property
    def _waiting(self) -> Waiting:
        return Waiting(self._client.transport, self._topic, self.name, self._codec)

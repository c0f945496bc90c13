"""Records as programs write and read them, and the results of appends."""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from google.protobuf.unknown_fields import UnknownFieldSet

from ._arguments import (
    Data,
    Duration,
    duration_fields,
    from_micros,
    to_bytes,
    to_micros,
    to_seconds,
    to_signed_micros,
)
from ._gen.log_service_pb2 import ProduceRequest, ProduceResponse
from ._gen.record_pb2 import DELETION_CAUSE_EXPIRY, ConsumedRecord
from ._values import Codec

type Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]

_RESERVED_PREFIX = "proglog-"
# The number and wire type of the undeclared field in which the copy of a delayed record has the
# append time of its original.
_ORIGINAL_TIME_FIELD = (8, 0)
# Other clients show these among the headers of a record that they read.
_SERVER_HEADERS = frozenset(
    _RESERVED_PREFIX + name for name in ("id", "not-before", "original-offset", "writer")
)
_ID_LENGTH_MAX = 256
_TTL_SECONDS_MIN = 0.001
# Estimates of the memory that a header and the options of a record need besides their bytes.
_HEADER_BYTES = 320
_OPTIONS_BYTES = 512


class NewRecord:
    """A record to append, which cannot be changed. Strings are stored as UTF-8.

    A topic with a `value_type` raises ValueError unless the value is JSON of that type.

    Args:
        key: Identifies the entity that the record belongs to. The records of a key stay in order.
        headers: A mapping, or pairs of name and value, in which a name can occur more than once.
        id: If the topic has had a record with this key and ID within its deduplication window,
            this one is not appended.
        delay: Consumer groups receive the record only after this time. Reads return it at once.
        not_before: Like `delay`, but a point in time on the server's clock.
        client_time: When the event happened. It has no effect on order, retention or reads by time.
        ttl: The key expires this long after the append, unless it gets another record before. 0
            means never, and the default is the topic's `key_ttl`. It needs the permission `delete`.
    """

    __slots__ = ("_accepted_by", "_fields", "_id", "_key", "_options", "_size", "_value")

    def __init__(
        self,
        value: Data,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
        ttl: Duration | None = None,
    ) -> None:
        self._value = value if type(value) is bytes else to_bytes(value, "value")
        self._key = b"" if key is None else to_bytes(key, "key")
        self._id = id
        # The token of the codec that has accepted the value, and need not decode it again.
        self._accepted_by: object = None
        self._size = len(self._value) + len(self._key)
        # The other fields of the messages Record and RecordOptions.
        self._fields: dict[str, Any] | None = None
        self._options: dict[str, Any] | None = None
        if headers is not None:
            encoded = _encode_headers(headers)
            self._fields = {"headers": encoded}
            self._size += sum(len(h["name"]) + len(h["value"]) + _HEADER_BYTES for h in encoded)
        if client_time is not None:
            micros = to_signed_micros(client_time, "client_time")
            self._fields = {**(self._fields or {}), "client_time_unix_us": micros}
        if ttl is not None:
            if not self._key:
                raise ValueError("a record without a key cannot have a ttl")
            seconds = to_seconds(ttl, "ttl")
            duration = duration_fields(seconds and max(seconds, _TTL_SECONDS_MIN))
            self._fields = {**(self._fields or {}), "ttl": duration}
            self._size += _OPTIONS_BYTES
        if id is not None or delay is not None or not_before is not None:
            self._options = _encode_options(id, delay, not_before)
            self._size += _OPTIONS_BYTES

    @property
    def value(self) -> bytes:
        return self._value

    @property
    def key(self) -> bytes:
        return self._key

    @property
    def id(self) -> str | None:
        return self._id

    @property
    def headers(self) -> dict[str, bytes]:
        """The headers by name. A name that occurs more than once has its last value."""
        return {h["name"].decode(): h["value"] for h in (self._fields or {}).get("headers", ())}

    @property
    def _deletes_key(self) -> bool:
        return bool(self._key and self._fields and self._fields.get("deletion"))

    def replace(
        self, *, value: Data | None = None, key: Data | None = None, headers: Headers | None = None
    ) -> NewRecord:
        """Return a changed copy. `headers` replaces those of the same names, and keeps the rest."""
        value, key = self._value if value is None else value, self._key if key is None else key
        record = NewRecord(value, key=key, headers=headers)
        if self._fields is not None:
            names = record.headers
            kept = [h for h in self._fields.get("headers", ()) if h["name"].decode() not in names]
            added = record._fields["headers"] if record._fields else []
            record._fields = {**self._fields, "headers": kept + added}
        record._id, record._options = self._id, self._options
        record._size += self._size - len(self._value) - len(self._key)
        return record

    @classmethod
    def tombstone(
        cls,
        key: Data,
        *,
        headers: Headers | None = None,
        id: str | None = None,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        client_time: datetime | None = None,
    ) -> NewRecord:
        """Make a record that marks its key as deleted.

        It erases the earlier records of the key, unless the topic's `erase_deleted_keys` is False.
        It cannot be delayed: to delete a key later, append its record with a `ttl`.
        """
        record = cls(
            b"",
            key=key,
            headers=headers,
            id=id,
            delay=delay,
            not_before=not_before,
            client_time=client_time,
        )
        if not record.key:
            raise ValueError("a tombstone must have a key")
        record._fields = {**(record._fields or {}), "deletion": True}
        return record

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, NewRecord):
            return NotImplemented
        return encode_batch([self]) == encode_batch([other])

    def __hash__(self) -> int:
        return hash((self._value, self._key, self._id))

    def __repr__(self) -> str:
        return f"NewRecord({self.value!r}, key={self.key!r})"


def _encode_headers(headers: Headers) -> list[dict[str, Any]]:
    encoded = []
    for pair in headers.items() if isinstance(headers, Mapping) else _pairs(headers):
        name, value = pair
        if not isinstance(name, str):
            raise TypeError(f"the name of a header must be a str, not {type(name).__name__}")
        if name in _SERVER_HEADERS:
            continue
        if name.startswith(_RESERVED_PREFIX):
            raise ValueError(f'header names that start with "{_RESERVED_PREFIX}" are reserved')
        encoded.append({"name": name.encode(), "value": to_bytes(value, f"header {name!r}")})
    return encoded


def _pairs(headers: object) -> list[tuple[str, Data]]:
    if isinstance(headers, Iterable) and not isinstance(headers, str | bytes):
        pairs = list(headers)
        # A string of two characters would be unpacked like a pair.
        if all(isinstance(pair, tuple | list) and len(pair) == 2 for pair in pairs):
            return pairs
    raise TypeError("headers must be a mapping, or a list of pairs of name and value")


def _encode_options(id: object, delay: object, not_before: object) -> dict[str, Any]:
    options: dict[str, Any] = {}
    if id is not None:
        if not isinstance(id, str):
            raise TypeError(f"id must be a str, not {type(id).__name__}")
        # The server counts UTF-16 code units, and would refuse the other records of the batch too.
        length = len(id.encode("utf-16-le")) // 2
        if not 1 <= length <= _ID_LENGTH_MAX:
            raise ValueError(f"id must have 1 to {_ID_LENGTH_MAX} characters, not {length}")
        options["id"] = id.encode()
    if delay is not None and not_before is not None:
        raise ValueError("a record can have either delay or not_before")
    if delay is not None:
        options["delay"] = duration_fields(to_seconds(delay, "delay"))
    if not_before is not None:
        options["not_before_unix_us"] = to_micros(not_before, "not_before")
    return options


class Record[V = Any]:
    """A record that was read. Appending it again copies it without its ID, and restarts its ttl."""

    __slots__ = (
        "_codec",
        "_cursor_at",
        "_data",
        "_index",
        "_message",
        "_original_partition",
        "partition",
    )

    _data: V | None
    _original_partition: int
    """The partition of a job's ID. It is set only if a split may have moved the job."""

    def __init__(
        self,
        message: ConsumedRecord,
        partition: int,
        cursor_at: Callable[[int], str] | None = None,
        index: int = 0,
    ) -> None:
        self._message = message
        self._cursor_at = cursor_at
        self._index = index
        self._codec: Codec | None = None
        self.partition = partition
        """The partition that holds the record. It is 0 if the topic is not partitioned."""

    @property
    def offset(self) -> int:
        """The position of the record in its partition."""
        return self._message.offset

    @property
    def time(self) -> datetime:
        """When the server appended the record, in UTC."""
        return from_micros(self._message.append_time_unix_us)

    @property
    def client_time(self) -> datetime | None:
        """The time that the producer gave the record, if any, in UTC."""
        record = self._message.record
        has_time = record.HasField("client_time_unix_us")
        return from_micros(record.client_time_unix_us) if has_time else None

    @property
    def key(self) -> bytes:
        """The key, which is empty if the record has none."""
        return self._message.record.key

    @property
    def value(self) -> bytes:
        return self._message.record.value

    @property
    def data(self) -> V | None:
        """The value as the topic's `value_type`, or its bytes if there is none.

        It raises ValueError if the value is not of that type. For a tombstone, it is None.
        """
        if not hasattr(self, "_data"):
            decode: Any = bytes if self._codec is None else self._codec.decode
            data: Any = None if self.is_deletion else decode(self.value)
            self._data = data
        return self._data

    @property
    def headers(self) -> dict[str, bytes]:
        """The headers by name. A name that occurs more than once has its last value."""
        return dict(self.header_list)

    @property
    def header_list(self) -> list[tuple[str, bytes]]:
        """All headers in order."""
        headers = self._message.record.headers
        return [(h.name, h.value) for h in headers if not h.name.startswith(_RESERVED_PREFIX)]

    @property
    def is_deletion(self) -> bool:
        """Whether the record is a tombstone."""
        return self._message.record.deletion

    @property
    def is_expiry(self) -> bool:
        """Whether the server has appended this tombstone because its key has expired."""
        return self._message.record.deletion_cause == DELETION_CAUSE_EXPIRY

    @property
    def ttl(self) -> timedelta | None:
        """The time to live, from the append or from the topic's `key_ttl`. 0 means for ever."""
        record = self._message.record
        return record.ttl.ToTimedelta() if record.HasField("ttl") else None

    @property
    def expiry_time(self) -> datetime | None:
        """When the key expires, unless it gets another record before."""
        ttl = self.ttl
        return self._appended_time + ttl if ttl else None

    @property
    def id(self) -> str | None:
        return self._reserved("id")

    @property
    def not_before(self) -> datetime | None:
        """When a delayed record is due for consumer groups."""
        text = self._reserved("not-before")
        return None if text is None else from_micros(int(text))

    @property
    def writer(self) -> str | None:
        """The caller that appended the record, if the topic has `stamp_writer`."""
        return self._reserved("writer")

    @property
    def original_offset(self) -> int | None:
        """Groups receive a delayed record under a new offset. This is the one it was given."""
        text = self._reserved("original-offset")
        return None if text is None else int(text)

    @property
    def _appended_time(self) -> datetime:
        """The time that the append returned, if it is known, and otherwise `time`."""
        if self.original_offset is None:
            return self.time
        unknown = UnknownFieldSet(self._message.record)
        times = [
            field.data
            for field in (unknown[at] for at in range(len(unknown)))
            if (field.field_number, field.wire_type) == _ORIGINAL_TIME_FIELD
        ]
        return from_micros(times[-1]) if times else self.time

    @property
    def cursor(self) -> str:
        """The position after this record. Pass it to `read` as `start` to resume there."""
        if self._cursor_at is None:
            raise AttributeError("only the records of read() have a cursor")
        return self._cursor_at(self._index)

    def text(self) -> str:
        """Decode the value as UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Parse the value as JSON."""
        return json.loads(self.value)

    def _reserved(self, name: str) -> str | None:
        for header in reversed(self._message.record.headers):
            if header.name == _RESERVED_PREFIX + name:
                return header.value.decode(errors="replace")
        return None

    def __repr__(self) -> str:
        place = f"partition={self.partition}, offset={self.offset}"
        return f"{type(self).__name__}({place}, key={self.key!r}, value={self.value!r})"


def typed[R: Record | None](records: list[R], codec: Codec | None) -> list[R]:
    """Give records the value type of their topic."""
    if codec is not None:
        for record in records:
            if record is not None:
                record._codec = codec
    return records


type AnyRecord = Data | NewRecord | Record


class Appended(NamedTuple):
    """An acknowledged record. If it repeats an ID, `offset` is that of the first record."""

    offset: int
    partition: int
    time: datetime
    is_duplicate: bool


class AppendedAll(NamedTuple):
    """The result of `append_all` or `transact`."""

    appended_count: int
    duplicate_count: int
    """The records that were not appended because they repeat an ID."""
    last_offsets: Mapping[int, int]
    """The offset of the last record that was appended, for each partition that got any."""

    @property
    def count(self) -> int:  # type: ignore[override]
        """`appended_count`, under the name that it has in the other libraries."""
        return self.appended_count


def to_record(record: AnyRecord) -> NewRecord:
    if isinstance(record, NewRecord):
        return record
    return _copy_of(record) if isinstance(record, Record) else NewRecord(record)


def _copy_of(
    record: Record,
    id: str | None = None,
    delay: Duration | None = None,
    not_before: datetime | None = None,
    ttl: Duration | None = None,
) -> NewRecord:
    """The record's own ID is left out, because the copy would be dropped as a duplicate."""
    if ttl is not None and record.is_deletion:
        raise ValueError("a tombstone cannot have a ttl")
    copy = NewRecord(
        record.value,
        key=record.key,
        headers=record.header_list,
        id=id,
        delay=delay,
        not_before=record.not_before if delay is None and not_before is None else not_before,
        ttl=record.ttl if ttl is None else ttl,
    )
    source = record._message.record
    copy._fields = {**(copy._fields or {}), "deletion": source.deletion}
    if source.deletion:
        # Otherwise the copy would count as a new deletion, and erase its key.
        copy._fields["erases"] = False
    own = (h for h in source.headers if not h.name.startswith(_RESERVED_PREFIX))
    for header, fields in zip(own, copy._fields["headers"], strict=True):
        if header.is_null:
            fields["is_null"] = True
    if source.HasField("client_time_unix_us"):
        copy._fields["client_time_unix_us"] = source.client_time_unix_us
    return copy


def build_record(
    value: AnyRecord,
    key: Data | None,
    headers: Headers | None,
    id: str | None,
    delay: Duration | None,
    not_before: datetime | None,
    client_time: datetime | None,
    ttl: Duration | None,
) -> NewRecord:
    """Convert the arguments of `append`."""
    if not isinstance(value, (NewRecord, Record)):
        return NewRecord(
            value,
            key=key,
            headers=headers,
            id=id,
            delay=delay,
            not_before=not_before,
            client_time=client_time,
            ttl=ttl,
        )
    if key is not None or headers is not None or client_time is not None:
        raise TypeError("key, headers and client_time go with a value, not with a record")
    if isinstance(value, Record):
        return _copy_of(value, id, delay, not_before, ttl)
    if id is not None or delay is not None or not_before is not None or ttl is not None:
        raise TypeError("id, delay, not_before and ttl go with a value, not with a NewRecord")
    return value


def encode_batch(records: Iterable[NewRecord]) -> ProduceRequest:
    request = ProduceRequest()
    add = request.records.add
    for index, record in enumerate(records):
        if record._fields is None:
            add(key=record._key, value=record._value)
        else:
            add(key=record._key, value=record._value, **record._fields)
        if record._options is not None:
            request.record_options.add(index=index, **record._options)
    return request


def offsets_of(response: ProduceResponse, count: int) -> tuple[Sequence[int], Mapping[int, int]]:
    """Return the offset of each record of a batch, and those of the duplicates by their index."""
    duplicates = {one.index: one.offset for one in response.duplicate_records}
    appended = range(response.first_offset, response.first_offset + count)
    if not duplicates:
        return appended, duplicates
    fresh = iter(appended)
    return [duplicates[at] if at in duplicates else next(fresh) for at in range(count)], duplicates


def check_iterable(records: object) -> None:
    if isinstance(records, (str, bytes, bytearray, Mapping, NewRecord, Record)):
        raise TypeError(f"expected an iterable of records, not {type(records).__name__}")


def identity_of(record: Record) -> str:
    """Return `job_identity(record)`, for the modules that `_job` imports."""
    original = record.original_offset
    partition = getattr(record, "_original_partition", record.partition)
    return f"{partition}-{record.offset if original is None else original}"

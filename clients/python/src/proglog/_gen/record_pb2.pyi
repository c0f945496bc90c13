import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DeletionCause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DELETION_CAUSE_UNSPECIFIED: _ClassVar[DeletionCause]
    DELETION_CAUSE_DELETE_KEYS: _ClassVar[DeletionCause]
    DELETION_CAUSE_EXPIRY: _ClassVar[DeletionCause]

class Durability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DURABILITY_UNSPECIFIED: _ClassVar[Durability]
    DURABILITY_NOT_SYNCED: _ClassVar[Durability]
    DURABILITY_SYNCED_ONE: _ClassVar[Durability]
    DURABILITY_SYNCED_QUORUM: _ClassVar[Durability]

class ReadConsistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    READ_CONSISTENCY_UNSPECIFIED: _ClassVar[ReadConsistency]
    READ_CONSISTENCY_LINEARIZABLE: _ClassVar[ReadConsistency]
    READ_CONSISTENCY_COMMITTED: _ClassVar[ReadConsistency]

class ReadDirection(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    READ_DIRECTION_UNSPECIFIED: _ClassVar[ReadDirection]
    READ_DIRECTION_OLDEST_FIRST: _ClassVar[ReadDirection]
    READ_DIRECTION_NEWEST_FIRST: _ClassVar[ReadDirection]
DELETION_CAUSE_UNSPECIFIED: DeletionCause
DELETION_CAUSE_DELETE_KEYS: DeletionCause
DELETION_CAUSE_EXPIRY: DeletionCause
DURABILITY_UNSPECIFIED: Durability
DURABILITY_NOT_SYNCED: Durability
DURABILITY_SYNCED_ONE: Durability
DURABILITY_SYNCED_QUORUM: Durability
READ_CONSISTENCY_UNSPECIFIED: ReadConsistency
READ_CONSISTENCY_LINEARIZABLE: ReadConsistency
READ_CONSISTENCY_COMMITTED: ReadConsistency
READ_DIRECTION_UNSPECIFIED: ReadDirection
READ_DIRECTION_OLDEST_FIRST: ReadDirection
READ_DIRECTION_NEWEST_FIRST: ReadDirection

class Record(_message.Message):
    __slots__ = ("key", "value", "headers", "client_time_unix_us", "deletion", "erases", "ttl", "deletion_cause")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    DELETION_FIELD_NUMBER: _ClassVar[int]
    ERASES_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    DELETION_CAUSE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    headers: _containers.RepeatedCompositeFieldContainer[Header]
    client_time_unix_us: int
    deletion: bool
    erases: bool
    ttl: _duration_pb2.Duration
    deletion_cause: DeletionCause
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., headers: _Optional[_Iterable[_Union[Header, _Mapping]]] = ..., client_time_unix_us: _Optional[int] = ..., deletion: _Optional[bool] = ..., erases: _Optional[bool] = ..., ttl: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., deletion_cause: _Optional[_Union[DeletionCause, str]] = ...) -> None: ...

class Header(_message.Message):
    __slots__ = ("name", "value", "is_null")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    IS_NULL_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: bytes
    is_null: bool
    def __init__(self, name: _Optional[str] = ..., value: _Optional[bytes] = ..., is_null: _Optional[bool] = ...) -> None: ...

class ConsumedRecord(_message.Message):
    __slots__ = ("offset", "append_time_unix_us", "record", "partition")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    offset: int
    append_time_unix_us: int
    record: Record
    partition: int
    def __init__(self, offset: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., record: _Optional[_Union[Record, _Mapping]] = ..., partition: _Optional[int] = ...) -> None: ...

class LeaderHint(_message.Message):
    __slots__ = ("server_id", "address", "term")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    address: str
    term: int
    def __init__(self, server_id: _Optional[str] = ..., address: _Optional[str] = ..., term: _Optional[int] = ...) -> None: ...

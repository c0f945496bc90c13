import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from . import log_service_pb2 as _log_service_pb2
from . import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CommitRequest(_message.Message):
    __slots__ = ("id", "retry_age", "appends", "conditions", "settlement", "refuse_partial_duplicates", "skip_duplicates", "expectations")
    ID_FIELD_NUMBER: _ClassVar[int]
    RETRY_AGE_FIELD_NUMBER: _ClassVar[int]
    APPENDS_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENT_FIELD_NUMBER: _ClassVar[int]
    REFUSE_PARTIAL_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    SKIP_DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    EXPECTATIONS_FIELD_NUMBER: _ClassVar[int]
    id: str
    retry_age: _duration_pb2.Duration
    appends: _containers.RepeatedCompositeFieldContainer[TransactionAppend]
    conditions: _containers.RepeatedCompositeFieldContainer[KeyCondition]
    settlement: TransactionSettlement
    refuse_partial_duplicates: bool
    skip_duplicates: bool
    expectations: _containers.RepeatedCompositeFieldContainer[KeyExpectation]
    def __init__(self, id: _Optional[str] = ..., retry_age: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., appends: _Optional[_Iterable[_Union[TransactionAppend, _Mapping]]] = ..., conditions: _Optional[_Iterable[_Union[KeyCondition, _Mapping]]] = ..., settlement: _Optional[_Union[TransactionSettlement, _Mapping]] = ..., refuse_partial_duplicates: _Optional[bool] = ..., skip_duplicates: _Optional[bool] = ..., expectations: _Optional[_Iterable[_Union[KeyExpectation, _Mapping]]] = ...) -> None: ...

class KeyExpectation(_message.Message):
    __slots__ = ("topic", "topic_id", "keys")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: int
    keys: _containers.RepeatedCompositeFieldContainer[_log_service_pb2.ExpectedKey]
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[int] = ..., keys: _Optional[_Iterable[_Union[_log_service_pb2.ExpectedKey, _Mapping]]] = ...) -> None: ...

class TransactionAppend(_message.Message):
    __slots__ = ("topic", "records", "topic_id", "record_options")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    RECORD_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    topic_id: int
    record_options: _containers.RepeatedCompositeFieldContainer[_log_service_pb2.RecordOptions]
    def __init__(self, topic: _Optional[str] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., topic_id: _Optional[int] = ..., record_options: _Optional[_Iterable[_Union[_log_service_pb2.RecordOptions, _Mapping]]] = ...) -> None: ...

class KeyCondition(_message.Message):
    __slots__ = ("topic", "topic_id", "keys", "unchanged_since")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_SINCE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: int
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    unchanged_since: int
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[int] = ..., keys: _Optional[_Iterable[bytes]] = ..., unchanged_since: _Optional[int] = ...) -> None: ...

class TransactionSettlement(_message.Message):
    __slots__ = ("topic", "topic_id", "group", "deliveries")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: int
    group: str
    deliveries: _containers.RepeatedCompositeFieldContainer[SettledDelivery]
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[int] = ..., group: _Optional[str] = ..., deliveries: _Optional[_Iterable[_Union[SettledDelivery, _Mapping]]] = ...) -> None: ...

class SettledDelivery(_message.Message):
    __slots__ = ("delivery_id", "offsets", "earlier_offsets")
    DELIVERY_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    EARLIER_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    delivery_id: int
    offsets: _containers.RepeatedScalarFieldContainer[int]
    earlier_offsets: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, delivery_id: _Optional[int] = ..., offsets: _Optional[_Iterable[int]] = ..., earlier_offsets: _Optional[_Iterable[int]] = ...) -> None: ...

class CommitResponse(_message.Message):
    __slots__ = ("ranges", "duplicate", "records")
    RANGES_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    ranges: _containers.RepeatedCompositeFieldContainer[CommittedRange]
    duplicate: bool
    records: _containers.RepeatedCompositeFieldContainer[CommittedRecord]
    def __init__(self, ranges: _Optional[_Iterable[_Union[CommittedRange, _Mapping]]] = ..., duplicate: _Optional[bool] = ..., records: _Optional[_Iterable[_Union[CommittedRecord, _Mapping]]] = ...) -> None: ...

class CommittedRecord(_message.Message):
    __slots__ = ("partition", "offset", "duplicate")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    partition: int
    offset: int
    duplicate: bool
    def __init__(self, partition: _Optional[int] = ..., offset: _Optional[int] = ..., duplicate: _Optional[bool] = ...) -> None: ...

class CommittedRange(_message.Message):
    __slots__ = ("topic", "partition", "first_offset", "last_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., last_offset: _Optional[int] = ...) -> None: ...

class OpenTransaction(_message.Message):
    __slots__ = ("topic", "transaction", "native", "owner", "transactional_id", "coordinator", "age", "first_offset", "held_back_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    NATIVE_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    AGE_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HELD_BACK_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    transaction: str
    native: bool
    owner: str
    transactional_id: str
    coordinator: str
    age: _duration_pb2.Duration
    first_offset: int
    held_back_records: int
    def __init__(self, topic: _Optional[str] = ..., transaction: _Optional[str] = ..., native: _Optional[bool] = ..., owner: _Optional[str] = ..., transactional_id: _Optional[str] = ..., coordinator: _Optional[str] = ..., age: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., first_offset: _Optional[int] = ..., held_back_records: _Optional[int] = ...) -> None: ...

class TransactionList(_message.Message):
    __slots__ = ("transactions", "omitted_transactions", "unknown_partition_count", "unknown_partitions")
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    OMITTED_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: _containers.RepeatedCompositeFieldContainer[OpenTransaction]
    omitted_transactions: int
    unknown_partition_count: int
    unknown_partitions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, transactions: _Optional[_Iterable[_Union[OpenTransaction, _Mapping]]] = ..., omitted_transactions: _Optional[int] = ..., unknown_partition_count: _Optional[int] = ..., unknown_partitions: _Optional[_Iterable[str]] = ...) -> None: ...

class ListTransactionsRequest(_message.Message):
    __slots__ = ("topic", "max_transactions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    MAX_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    max_transactions: int
    def __init__(self, topic: _Optional[str] = ..., max_transactions: _Optional[int] = ...) -> None: ...

class ListTransactionsResponse(_message.Message):
    __slots__ = ("list",)
    LIST_FIELD_NUMBER: _ClassVar[int]
    list: TransactionList
    def __init__(self, list: _Optional[_Union[TransactionList, _Mapping]] = ...) -> None: ...

class ListClusterTransactionsRequest(_message.Message):
    __slots__ = ("max_transactions",)
    MAX_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    max_transactions: int
    def __init__(self, max_transactions: _Optional[int] = ...) -> None: ...

class ListClusterTransactionsResponse(_message.Message):
    __slots__ = ("list",)
    LIST_FIELD_NUMBER: _ClassVar[int]
    list: TransactionList
    def __init__(self, list: _Optional[_Union[TransactionList, _Mapping]] = ...) -> None: ...

class AbortTransactionRequest(_message.Message):
    __slots__ = ("topic", "transaction")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    transaction: str
    def __init__(self, topic: _Optional[str] = ..., transaction: _Optional[str] = ...) -> None: ...

class AbortTransactionResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteTransactionalIdRequest(_message.Message):
    __slots__ = ("transactional_id",)
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    def __init__(self, transactional_id: _Optional[str] = ...) -> None: ...

class DeleteTransactionalIdResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteCoordinatorRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteCoordinatorResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

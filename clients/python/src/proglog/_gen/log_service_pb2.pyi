import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from . import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class KeyOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KEY_ORDER_UNSPECIFIED: _ClassVar[KeyOrder]
    KEY_ORDER_NEWEST_FIRST: _ClassVar[KeyOrder]
    KEY_ORDER_ASCENDING: _ClassVar[KeyOrder]
KEY_ORDER_UNSPECIFIED: KeyOrder
KEY_ORDER_NEWEST_FIRST: KeyOrder
KEY_ORDER_ASCENDING: KeyOrder

class ProduceRequest(_message.Message):
    __slots__ = ("topic", "records", "expected_next_offset", "producer", "fencing_token", "topic_id", "unchanged_keys", "unchanged_since", "fencing_scope", "record_options", "expected_keys", "covers_topic")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_KEYS_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_SINCE_FIELD_NUMBER: _ClassVar[int]
    FENCING_SCOPE_FIELD_NUMBER: _ClassVar[int]
    RECORD_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_KEYS_FIELD_NUMBER: _ClassVar[int]
    COVERS_TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    expected_next_offset: int
    producer: Producer
    fencing_token: int
    topic_id: int
    unchanged_keys: _containers.RepeatedScalarFieldContainer[bytes]
    unchanged_since: int
    fencing_scope: str
    record_options: _containers.RepeatedCompositeFieldContainer[RecordOptions]
    expected_keys: _containers.RepeatedCompositeFieldContainer[ExpectedKey]
    covers_topic: bool
    def __init__(self, topic: _Optional[str] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., expected_next_offset: _Optional[int] = ..., producer: _Optional[_Union[Producer, _Mapping]] = ..., fencing_token: _Optional[int] = ..., topic_id: _Optional[int] = ..., unchanged_keys: _Optional[_Iterable[bytes]] = ..., unchanged_since: _Optional[int] = ..., fencing_scope: _Optional[str] = ..., record_options: _Optional[_Iterable[_Union[RecordOptions, _Mapping]]] = ..., expected_keys: _Optional[_Iterable[_Union[ExpectedKey, _Mapping]]] = ..., covers_topic: _Optional[bool] = ...) -> None: ...

class ExpectedKey(_message.Message):
    __slots__ = ("key", "last_offset")
    KEY_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    last_offset: int
    def __init__(self, key: _Optional[bytes] = ..., last_offset: _Optional[int] = ...) -> None: ...

class RecordOptions(_message.Message):
    __slots__ = ("index", "id", "delay", "not_before_unix_us")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    index: int
    id: str
    delay: _duration_pb2.Duration
    not_before_unix_us: int
    def __init__(self, index: _Optional[int] = ..., id: _Optional[str] = ..., delay: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., not_before_unix_us: _Optional[int] = ...) -> None: ...

class Producer(_message.Message):
    __slots__ = ("id", "epoch", "sequence")
    ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    id: str
    epoch: int
    sequence: int
    def __init__(self, id: _Optional[str] = ..., epoch: _Optional[int] = ..., sequence: _Optional[int] = ...) -> None: ...

class ProduceResponse(_message.Message):
    __slots__ = ("first_offset", "last_offset", "append_time_unix_us", "durability", "duplicate", "leader_hint", "duplicate_records", "partition", "has_limited_group", "records")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    LEADER_HINT_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    HAS_LIMITED_GROUP_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    last_offset: int
    append_time_unix_us: int
    durability: _record_pb2.Durability
    duplicate: bool
    leader_hint: _record_pb2.LeaderHint
    duplicate_records: _containers.RepeatedCompositeFieldContainer[DuplicateRecord]
    partition: int
    has_limited_group: bool
    records: _containers.RepeatedCompositeFieldContainer[ProducedRecord]
    def __init__(self, first_offset: _Optional[int] = ..., last_offset: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., durability: _Optional[_Union[_record_pb2.Durability, str]] = ..., duplicate: _Optional[bool] = ..., leader_hint: _Optional[_Union[_record_pb2.LeaderHint, _Mapping]] = ..., duplicate_records: _Optional[_Iterable[_Union[DuplicateRecord, _Mapping]]] = ..., partition: _Optional[int] = ..., has_limited_group: _Optional[bool] = ..., records: _Optional[_Iterable[_Union[ProducedRecord, _Mapping]]] = ...) -> None: ...

class ProducedRecord(_message.Message):
    __slots__ = ("partition", "offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    offset: int
    def __init__(self, partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class DuplicateRecord(_message.Message):
    __slots__ = ("index", "offset")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    index: int
    offset: int
    def __init__(self, index: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class ProduceStreamRequest(_message.Message):
    __slots__ = ("batches",)
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    batches: _containers.RepeatedCompositeFieldContainer[ProduceRequest]
    def __init__(self, batches: _Optional[_Iterable[_Union[ProduceRequest, _Mapping]]] = ...) -> None: ...

class ProduceStreamResponse(_message.Message):
    __slots__ = ("acknowledgements",)
    ACKNOWLEDGEMENTS_FIELD_NUMBER: _ClassVar[int]
    acknowledgements: _containers.RepeatedCompositeFieldContainer[ProduceResponse]
    def __init__(self, acknowledgements: _Optional[_Iterable[_Union[ProduceResponse, _Mapping]]] = ...) -> None: ...

class OpenProducerRequest(_message.Message):
    __slots__ = ("topic", "producer_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    producer_id: str
    def __init__(self, topic: _Optional[str] = ..., producer_id: _Optional[str] = ...) -> None: ...

class OpenProducerResponse(_message.Message):
    __slots__ = ("epoch", "max_in_flight", "producer_id")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAX_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    max_in_flight: int
    producer_id: str
    def __init__(self, epoch: _Optional[int] = ..., max_in_flight: _Optional[int] = ..., producer_id: _Optional[str] = ...) -> None: ...

class ConsumeRequest(_message.Message):
    __slots__ = ("topic", "offset", "last_records", "append_time_unix_us", "consistency", "topic_id", "max_records", "max_bytes", "wait", "key", "direction", "clean_offset", "include_open_transactions", "key_is_prefix", "require_uncompacted", "cursor", "end_time_unix_us", "end_cursor", "one_partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    DIRECTION_FIELD_NUMBER: _ClassVar[int]
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_OPEN_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    KEY_IS_PREFIX_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_UNCOMPACTED_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    END_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    END_CURSOR_FIELD_NUMBER: _ClassVar[int]
    ONE_PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    offset: int
    last_records: int
    append_time_unix_us: int
    consistency: _record_pb2.ReadConsistency
    topic_id: int
    max_records: int
    max_bytes: int
    wait: _duration_pb2.Duration
    key: bytes
    direction: _record_pb2.ReadDirection
    clean_offset: int
    include_open_transactions: bool
    key_is_prefix: bool
    require_uncompacted: bool
    cursor: str
    end_time_unix_us: int
    end_cursor: str
    one_partition: bool
    def __init__(self, topic: _Optional[str] = ..., offset: _Optional[int] = ..., last_records: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., consistency: _Optional[_Union[_record_pb2.ReadConsistency, str]] = ..., topic_id: _Optional[int] = ..., max_records: _Optional[int] = ..., max_bytes: _Optional[int] = ..., wait: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., key: _Optional[bytes] = ..., direction: _Optional[_Union[_record_pb2.ReadDirection, str]] = ..., clean_offset: _Optional[int] = ..., include_open_transactions: _Optional[bool] = ..., key_is_prefix: _Optional[bool] = ..., require_uncompacted: _Optional[bool] = ..., cursor: _Optional[str] = ..., end_time_unix_us: _Optional[int] = ..., end_cursor: _Optional[str] = ..., one_partition: _Optional[bool] = ...) -> None: ...

class ConsumeResponse(_message.Message):
    __slots__ = ("records", "resume_offset", "high_watermark", "topic_id", "filtered", "clean_offset", "partition", "filtered_by_prefix", "cursor", "at_end", "start_cursor", "split_offset")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RESUME_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FILTERED_BY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    AT_END_FIELD_NUMBER: _ClassVar[int]
    START_CURSOR_FIELD_NUMBER: _ClassVar[int]
    SPLIT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.ConsumedRecord]
    resume_offset: int
    high_watermark: int
    topic_id: int
    filtered: bool
    clean_offset: int
    partition: int
    filtered_by_prefix: bool
    cursor: str
    at_end: bool
    start_cursor: str
    split_offset: int
    def __init__(self, records: _Optional[_Iterable[_Union[_record_pb2.ConsumedRecord, _Mapping]]] = ..., resume_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., topic_id: _Optional[int] = ..., filtered: _Optional[bool] = ..., clean_offset: _Optional[int] = ..., partition: _Optional[int] = ..., filtered_by_prefix: _Optional[bool] = ..., cursor: _Optional[str] = ..., at_end: _Optional[bool] = ..., start_cursor: _Optional[str] = ..., split_offset: _Optional[int] = ...) -> None: ...

class ConsumeStreamRequest(_message.Message):
    __slots__ = ("topic", "offset", "last_records", "append_time_unix_us", "consistency", "topic_id", "end_offset", "heartbeat_interval", "key", "direction", "clean_offset", "include_open_transactions", "key_is_prefix", "require_uncompacted", "cursor", "end_time_unix_us", "end_cursor", "one_partition", "partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    DIRECTION_FIELD_NUMBER: _ClassVar[int]
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_OPEN_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    KEY_IS_PREFIX_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_UNCOMPACTED_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    END_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    END_CURSOR_FIELD_NUMBER: _ClassVar[int]
    ONE_PARTITION_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    offset: int
    last_records: int
    append_time_unix_us: int
    consistency: _record_pb2.ReadConsistency
    topic_id: int
    end_offset: int
    heartbeat_interval: _duration_pb2.Duration
    key: bytes
    direction: _record_pb2.ReadDirection
    clean_offset: int
    include_open_transactions: bool
    key_is_prefix: bool
    require_uncompacted: bool
    cursor: str
    end_time_unix_us: int
    end_cursor: str
    one_partition: bool
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic: _Optional[str] = ..., offset: _Optional[int] = ..., last_records: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., consistency: _Optional[_Union[_record_pb2.ReadConsistency, str]] = ..., topic_id: _Optional[int] = ..., end_offset: _Optional[int] = ..., heartbeat_interval: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., key: _Optional[bytes] = ..., direction: _Optional[_Union[_record_pb2.ReadDirection, str]] = ..., clean_offset: _Optional[int] = ..., include_open_transactions: _Optional[bool] = ..., key_is_prefix: _Optional[bool] = ..., require_uncompacted: _Optional[bool] = ..., cursor: _Optional[str] = ..., end_time_unix_us: _Optional[int] = ..., end_cursor: _Optional[str] = ..., one_partition: _Optional[bool] = ..., partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class ConsumeStreamResponse(_message.Message):
    __slots__ = ("records", "resume_offset", "high_watermark", "topic_id", "heartbeat_interval", "filtered", "clean_offset", "partition", "filtered_by_prefix", "cursor", "at_end", "start_cursor", "split_offset")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RESUME_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FILTERED_BY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    AT_END_FIELD_NUMBER: _ClassVar[int]
    START_CURSOR_FIELD_NUMBER: _ClassVar[int]
    SPLIT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.ConsumedRecord]
    resume_offset: int
    high_watermark: int
    topic_id: int
    heartbeat_interval: _duration_pb2.Duration
    filtered: bool
    clean_offset: int
    partition: int
    filtered_by_prefix: bool
    cursor: str
    at_end: bool
    start_cursor: str
    split_offset: int
    def __init__(self, records: _Optional[_Iterable[_Union[_record_pb2.ConsumedRecord, _Mapping]]] = ..., resume_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., topic_id: _Optional[int] = ..., heartbeat_interval: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., filtered: _Optional[bool] = ..., clean_offset: _Optional[int] = ..., partition: _Optional[int] = ..., filtered_by_prefix: _Optional[bool] = ..., cursor: _Optional[str] = ..., at_end: _Optional[bool] = ..., start_cursor: _Optional[str] = ..., split_offset: _Optional[int] = ...) -> None: ...

class GetLatestRequest(_message.Message):
    __slots__ = ("topic", "keys", "read_offset", "consistency", "topic_id", "max_bytes", "one_partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    READ_OFFSET_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    ONE_PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    read_offset: int
    consistency: _record_pb2.ReadConsistency
    topic_id: int
    max_bytes: int
    one_partition: bool
    def __init__(self, topic: _Optional[str] = ..., keys: _Optional[_Iterable[bytes]] = ..., read_offset: _Optional[int] = ..., consistency: _Optional[_Union[_record_pb2.ReadConsistency, str]] = ..., topic_id: _Optional[int] = ..., max_bytes: _Optional[int] = ..., one_partition: _Optional[bool] = ...) -> None: ...

class GetLatestResponse(_message.Message):
    __slots__ = ("results", "read_offset", "topic_id", "partition", "snapshots")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    READ_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[LatestRecord]
    read_offset: int
    topic_id: int
    partition: int
    snapshots: _containers.RepeatedCompositeFieldContainer[PartitionSnapshot]
    def __init__(self, results: _Optional[_Iterable[_Union[LatestRecord, _Mapping]]] = ..., read_offset: _Optional[int] = ..., topic_id: _Optional[int] = ..., partition: _Optional[int] = ..., snapshots: _Optional[_Iterable[_Union[PartitionSnapshot, _Mapping]]] = ...) -> None: ...

class PartitionSnapshot(_message.Message):
    __slots__ = ("partition", "topic_id", "read_offset", "key_numbers")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    READ_OFFSET_FIELD_NUMBER: _ClassVar[int]
    KEY_NUMBERS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    topic_id: int
    read_offset: int
    key_numbers: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, partition: _Optional[int] = ..., topic_id: _Optional[int] = ..., read_offset: _Optional[int] = ..., key_numbers: _Optional[_Iterable[int]] = ...) -> None: ...

class LatestRecord(_message.Message):
    __slots__ = ("record",)
    RECORD_FIELD_NUMBER: _ClassVar[int]
    record: _record_pb2.ConsumedRecord
    def __init__(self, record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ...) -> None: ...

class ListKeysRequest(_message.Message):
    __slots__ = ("topic", "key_prefix", "page_size", "page_token", "consistency", "topic_id", "omit_values", "key", "deletable", "read_offset", "before_offset", "order", "start_after", "end_before")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    KEY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    OMIT_VALUES_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    DELETABLE_FIELD_NUMBER: _ClassVar[int]
    READ_OFFSET_FIELD_NUMBER: _ClassVar[int]
    BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    START_AFTER_FIELD_NUMBER: _ClassVar[int]
    END_BEFORE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    key_prefix: bytes
    page_size: int
    page_token: str
    consistency: _record_pb2.ReadConsistency
    topic_id: int
    omit_values: bool
    key: bytes
    deletable: bool
    read_offset: int
    before_offset: int
    order: KeyOrder
    start_after: bytes
    end_before: bytes
    def __init__(self, topic: _Optional[str] = ..., key_prefix: _Optional[bytes] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., consistency: _Optional[_Union[_record_pb2.ReadConsistency, str]] = ..., topic_id: _Optional[int] = ..., omit_values: _Optional[bool] = ..., key: _Optional[bytes] = ..., deletable: _Optional[bool] = ..., read_offset: _Optional[int] = ..., before_offset: _Optional[int] = ..., order: _Optional[_Union[KeyOrder, str]] = ..., start_after: _Optional[bytes] = ..., end_before: _Optional[bytes] = ...) -> None: ...

class ListKeysResponse(_message.Message):
    __slots__ = ("records", "read_offset", "topic_id", "next_page_token", "keeps_history", "before_offsets", "cursor", "clean_offset", "partition")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    READ_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEEPS_HISTORY_FIELD_NUMBER: _ClassVar[int]
    BEFORE_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.ConsumedRecord]
    read_offset: int
    topic_id: int
    next_page_token: str
    keeps_history: bool
    before_offsets: _containers.RepeatedScalarFieldContainer[int]
    cursor: str
    clean_offset: int
    partition: int
    def __init__(self, records: _Optional[_Iterable[_Union[_record_pb2.ConsumedRecord, _Mapping]]] = ..., read_offset: _Optional[int] = ..., topic_id: _Optional[int] = ..., next_page_token: _Optional[str] = ..., keeps_history: _Optional[bool] = ..., before_offsets: _Optional[_Iterable[int]] = ..., cursor: _Optional[str] = ..., clean_offset: _Optional[int] = ..., partition: _Optional[int] = ...) -> None: ...

class DeleteKeysRequest(_message.Message):
    __slots__ = ("topic", "key", "key_prefix", "erase", "validate_only", "topic_id", "resume_token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    ERASE_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    RESUME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    key: bytes
    key_prefix: bytes
    erase: bool
    validate_only: bool
    topic_id: int
    resume_token: str
    def __init__(self, topic: _Optional[str] = ..., key: _Optional[bytes] = ..., key_prefix: _Optional[bytes] = ..., erase: _Optional[bool] = ..., validate_only: _Optional[bool] = ..., topic_id: _Optional[int] = ..., resume_token: _Optional[str] = ...) -> None: ...

class DeleteKeysResponse(_message.Message):
    __slots__ = ("key_count", "job_count", "keeps_history")
    KEY_COUNT_FIELD_NUMBER: _ClassVar[int]
    JOB_COUNT_FIELD_NUMBER: _ClassVar[int]
    KEEPS_HISTORY_FIELD_NUMBER: _ClassVar[int]
    key_count: int
    job_count: int
    keeps_history: bool
    def __init__(self, key_count: _Optional[int] = ..., job_count: _Optional[int] = ..., keeps_history: _Optional[bool] = ...) -> None: ...

import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import field_mask_pb2 as _field_mask_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from . import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class KeyIndexMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KEY_INDEX_MODE_UNSPECIFIED: _ClassVar[KeyIndexMode]
    KEY_INDEX_MODE_AUTO: _ClassVar[KeyIndexMode]
    KEY_INDEX_MODE_ON: _ClassVar[KeyIndexMode]
    KEY_INDEX_MODE_OFF: _ClassVar[KeyIndexMode]

class Partitioning(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PARTITIONING_UNSPECIFIED: _ClassVar[Partitioning]
    PARTITIONING_KEY: _ClassVar[Partitioning]
    PARTITIONING_CLIENT: _ClassVar[Partitioning]

class KeyErasureWait(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KEY_ERASURE_WAIT_UNSPECIFIED: _ClassVar[KeyErasureWait]
    KEY_ERASURE_WAIT_NOTHING: _ClassVar[KeyErasureWait]
    KEY_ERASURE_WAIT_INDEX: _ClassVar[KeyErasureWait]
    KEY_ERASURE_WAIT_DUE_TIME: _ClassVar[KeyErasureWait]
    KEY_ERASURE_WAIT_TRANSACTION: _ClassVar[KeyErasureWait]
    KEY_ERASURE_WAIT_ARCHIVE: _ClassVar[KeyErasureWait]
    KEY_ERASURE_WAIT_JOB: _ClassVar[KeyErasureWait]
KEY_INDEX_MODE_UNSPECIFIED: KeyIndexMode
KEY_INDEX_MODE_AUTO: KeyIndexMode
KEY_INDEX_MODE_ON: KeyIndexMode
KEY_INDEX_MODE_OFF: KeyIndexMode
PARTITIONING_UNSPECIFIED: Partitioning
PARTITIONING_KEY: Partitioning
PARTITIONING_CLIENT: Partitioning
KEY_ERASURE_WAIT_UNSPECIFIED: KeyErasureWait
KEY_ERASURE_WAIT_NOTHING: KeyErasureWait
KEY_ERASURE_WAIT_INDEX: KeyErasureWait
KEY_ERASURE_WAIT_DUE_TIME: KeyErasureWait
KEY_ERASURE_WAIT_TRANSACTION: KeyErasureWait
KEY_ERASURE_WAIT_ARCHIVE: KeyErasureWait
KEY_ERASURE_WAIT_JOB: KeyErasureWait

class Topic(_message.Message):
    __slots__ = ("name", "id", "create_time", "settings", "effective_settings", "kafka_configs")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    KAFKA_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    id: int
    create_time: _timestamp_pb2.Timestamp
    settings: TopicSettings
    effective_settings: TopicSettings
    kafka_configs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., id: _Optional[int] = ..., create_time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., effective_settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., kafka_configs: _Optional[_Iterable[str]] = ...) -> None: ...

class TopicSettings(_message.Message):
    __slots__ = ("max_record_bytes", "max_segment_bytes", "max_segment_records", "retention_age", "retention_bytes", "replication_factor", "conflict_window_records", "compaction", "compaction_min_lag", "compaction_max_lag", "deletion_retention", "deduplication_window", "stamp_writer", "max_delay", "partitions", "partitioning", "compression", "transactions", "key_index", "prefix_delimiter", "erase_deleted_keys", "key_ttl")
    MAX_RECORD_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_SEGMENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_SEGMENT_RECORDS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_AGE_FIELD_NUMBER: _ClassVar[int]
    RETENTION_BYTES_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFLICT_WINDOW_RECORDS_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_MIN_LAG_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_MAX_LAG_FIELD_NUMBER: _ClassVar[int]
    DELETION_RETENTION_FIELD_NUMBER: _ClassVar[int]
    DEDUPLICATION_WINDOW_FIELD_NUMBER: _ClassVar[int]
    STAMP_WRITER_FIELD_NUMBER: _ClassVar[int]
    MAX_DELAY_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONING_FIELD_NUMBER: _ClassVar[int]
    COMPRESSION_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    KEY_INDEX_FIELD_NUMBER: _ClassVar[int]
    PREFIX_DELIMITER_FIELD_NUMBER: _ClassVar[int]
    ERASE_DELETED_KEYS_FIELD_NUMBER: _ClassVar[int]
    KEY_TTL_FIELD_NUMBER: _ClassVar[int]
    max_record_bytes: int
    max_segment_bytes: int
    max_segment_records: int
    retention_age: _duration_pb2.Duration
    retention_bytes: int
    replication_factor: int
    conflict_window_records: int
    compaction: bool
    compaction_min_lag: _duration_pb2.Duration
    compaction_max_lag: _duration_pb2.Duration
    deletion_retention: _duration_pb2.Duration
    deduplication_window: _duration_pb2.Duration
    stamp_writer: bool
    max_delay: _duration_pb2.Duration
    partitions: int
    partitioning: Partitioning
    compression: bool
    transactions: bool
    key_index: KeyIndexMode
    prefix_delimiter: str
    erase_deleted_keys: bool
    key_ttl: _duration_pb2.Duration
    def __init__(self, max_record_bytes: _Optional[int] = ..., max_segment_bytes: _Optional[int] = ..., max_segment_records: _Optional[int] = ..., retention_age: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., retention_bytes: _Optional[int] = ..., replication_factor: _Optional[int] = ..., conflict_window_records: _Optional[int] = ..., compaction: _Optional[bool] = ..., compaction_min_lag: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., compaction_max_lag: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., deletion_retention: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., deduplication_window: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., stamp_writer: _Optional[bool] = ..., max_delay: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., partitions: _Optional[int] = ..., partitioning: _Optional[_Union[Partitioning, str]] = ..., compression: _Optional[bool] = ..., transactions: _Optional[bool] = ..., key_index: _Optional[_Union[KeyIndexMode, str]] = ..., prefix_delimiter: _Optional[str] = ..., erase_deleted_keys: _Optional[bool] = ..., key_ttl: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class PartitionStatus(_message.Message):
    __slots__ = ("partition", "status", "error", "settings_differ")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_DIFFER_FIELD_NUMBER: _ClassVar[int]
    partition: int
    status: TopicStatus
    error: str
    settings_differ: bool
    def __init__(self, partition: _Optional[int] = ..., status: _Optional[_Union[TopicStatus, _Mapping]] = ..., error: _Optional[str] = ..., settings_differ: _Optional[bool] = ...) -> None: ...

class TopicStatus(_message.Message):
    __slots__ = ("first_offset", "next_offset", "disk_bytes", "last_append_time_unix_us", "leader", "compaction", "deduplication", "has_archived_name", "archive_verification", "open_transactions", "key_erasure", "split", "divided_offsets")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAST_APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_FIELD_NUMBER: _ClassVar[int]
    DEDUPLICATION_FIELD_NUMBER: _ClassVar[int]
    HAS_ARCHIVED_NAME_FIELD_NUMBER: _ClassVar[int]
    ARCHIVE_VERIFICATION_FIELD_NUMBER: _ClassVar[int]
    OPEN_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    KEY_ERASURE_FIELD_NUMBER: _ClassVar[int]
    SPLIT_FIELD_NUMBER: _ClassVar[int]
    DIVIDED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    next_offset: int
    disk_bytes: int
    last_append_time_unix_us: int
    leader: _record_pb2.LeaderHint
    compaction: CompactionStatus
    deduplication: DeduplicationStatus
    has_archived_name: bool
    archive_verification: ArchiveVerification
    open_transactions: TransactionSummary
    key_erasure: KeyErasureStatus
    split: SplitStatus
    divided_offsets: DividedOffsets
    def __init__(self, first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ..., disk_bytes: _Optional[int] = ..., last_append_time_unix_us: _Optional[int] = ..., leader: _Optional[_Union[_record_pb2.LeaderHint, _Mapping]] = ..., compaction: _Optional[_Union[CompactionStatus, _Mapping]] = ..., deduplication: _Optional[_Union[DeduplicationStatus, _Mapping]] = ..., has_archived_name: _Optional[bool] = ..., archive_verification: _Optional[_Union[ArchiveVerification, _Mapping]] = ..., open_transactions: _Optional[_Union[TransactionSummary, _Mapping]] = ..., key_erasure: _Optional[_Union[KeyErasureStatus, _Mapping]] = ..., split: _Optional[_Union[SplitStatus, _Mapping]] = ..., divided_offsets: _Optional[_Union[DividedOffsets, _Mapping]] = ...) -> None: ...

class DividedOffsets(_message.Message):
    __slots__ = ("end_offset", "parent", "inherited_end_offset")
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    INHERITED_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    end_offset: int
    parent: int
    inherited_end_offset: int
    def __init__(self, end_offset: _Optional[int] = ..., parent: _Optional[int] = ..., inherited_end_offset: _Optional[int] = ...) -> None: ...

class SplitStatus(_message.Message):
    __slots__ = ("pruning", "awaited_outcomes", "replicas")
    PRUNING_FIELD_NUMBER: _ClassVar[int]
    AWAITED_OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    pruning: bool
    awaited_outcomes: int
    replicas: _containers.RepeatedCompositeFieldContainer[SplitReplica]
    def __init__(self, pruning: _Optional[bool] = ..., awaited_outcomes: _Optional[int] = ..., replicas: _Optional[_Iterable[_Union[SplitReplica, _Mapping]]] = ...) -> None: ...

class SplitReplica(_message.Message):
    __slots__ = ("server_id", "pending_bytes")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    PENDING_BYTES_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    pending_bytes: int
    def __init__(self, server_id: _Optional[str] = ..., pending_bytes: _Optional[int] = ...) -> None: ...

class KeyErasureStatus(_message.Message):
    __slots__ = ("erased_offset", "waiting_tombstones", "waiting_for", "due_time_unix_us", "rewriting_servers", "unfinished_jobs", "keeps_tombstones")
    ERASED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    WAITING_TOMBSTONES_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    DUE_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    REWRITING_SERVERS_FIELD_NUMBER: _ClassVar[int]
    UNFINISHED_JOBS_FIELD_NUMBER: _ClassVar[int]
    KEEPS_TOMBSTONES_FIELD_NUMBER: _ClassVar[int]
    erased_offset: int
    waiting_tombstones: int
    waiting_for: KeyErasureWait
    due_time_unix_us: int
    rewriting_servers: _containers.RepeatedScalarFieldContainer[str]
    unfinished_jobs: _containers.RepeatedCompositeFieldContainer[UnfinishedJob]
    keeps_tombstones: bool
    def __init__(self, erased_offset: _Optional[int] = ..., waiting_tombstones: _Optional[int] = ..., waiting_for: _Optional[_Union[KeyErasureWait, str]] = ..., due_time_unix_us: _Optional[int] = ..., rewriting_servers: _Optional[_Iterable[str]] = ..., unfinished_jobs: _Optional[_Iterable[_Union[UnfinishedJob, _Mapping]]] = ..., keeps_tombstones: _Optional[bool] = ...) -> None: ...

class UnfinishedJob(_message.Message):
    __slots__ = ("group", "job_id")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    group: str
    job_id: str
    def __init__(self, group: _Optional[str] = ..., job_id: _Optional[str] = ...) -> None: ...

class TransactionSummary(_message.Message):
    __slots__ = ("count", "oldest_age", "held_back_records")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_FIELD_NUMBER: _ClassVar[int]
    HELD_BACK_RECORDS_FIELD_NUMBER: _ClassVar[int]
    count: int
    oldest_age: _duration_pb2.Duration
    held_back_records: int
    def __init__(self, count: _Optional[int] = ..., oldest_age: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., held_back_records: _Optional[int] = ...) -> None: ...

class ArchiveVerification(_message.Message):
    __slots__ = ("known", "verify_time_unix_us", "damaged_objects", "affects_latest", "damaged_ranges")
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    VERIFY_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    AFFECTS_LATEST_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_RANGES_FIELD_NUMBER: _ClassVar[int]
    known: bool
    verify_time_unix_us: int
    damaged_objects: int
    affects_latest: bool
    damaged_ranges: _containers.RepeatedCompositeFieldContainer[DamagedRange]
    def __init__(self, known: _Optional[bool] = ..., verify_time_unix_us: _Optional[int] = ..., damaged_objects: _Optional[int] = ..., affects_latest: _Optional[bool] = ..., damaged_ranges: _Optional[_Iterable[_Union[DamagedRange, _Mapping]]] = ...) -> None: ...

class DamagedRange(_message.Message):
    __slots__ = ("first_offset", "end_offset")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    end_offset: int
    def __init__(self, first_offset: _Optional[int] = ..., end_offset: _Optional[int] = ...) -> None: ...

class DeduplicationStatus(_message.Message):
    __slots__ = ("ids", "max_ids", "evicted_ids", "shortened_window")
    IDS_FIELD_NUMBER: _ClassVar[int]
    MAX_IDS_FIELD_NUMBER: _ClassVar[int]
    EVICTED_IDS_FIELD_NUMBER: _ClassVar[int]
    SHORTENED_WINDOW_FIELD_NUMBER: _ClassVar[int]
    ids: int
    max_ids: int
    evicted_ids: int
    shortened_window: _duration_pb2.Duration
    def __init__(self, ids: _Optional[int] = ..., max_ids: _Optional[int] = ..., evicted_ids: _Optional[int] = ..., shortened_window: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class CompactionStatus(_message.Message):
    __slots__ = ("clean_offset", "pending_bytes", "removed_records", "freed_bytes", "deletion_marks")
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PENDING_BYTES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    FREED_BYTES_FIELD_NUMBER: _ClassVar[int]
    DELETION_MARKS_FIELD_NUMBER: _ClassVar[int]
    clean_offset: int
    pending_bytes: int
    removed_records: int
    freed_bytes: int
    deletion_marks: int
    def __init__(self, clean_offset: _Optional[int] = ..., pending_bytes: _Optional[int] = ..., removed_records: _Optional[int] = ..., freed_bytes: _Optional[int] = ..., deletion_marks: _Optional[int] = ...) -> None: ...

class CreateTopicRequest(_message.Message):
    __slots__ = ("topic", "settings", "kafka_configs")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    KAFKA_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    settings: TopicSettings
    kafka_configs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topic: _Optional[str] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., kafka_configs: _Optional[_Iterable[str]] = ...) -> None: ...

class CreateTopicResponse(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ...) -> None: ...

class GetTopicRequest(_message.Message):
    __slots__ = ("topic", "consistency", "include_partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    consistency: _record_pb2.ReadConsistency
    include_partitions: bool
    def __init__(self, topic: _Optional[str] = ..., consistency: _Optional[_Union[_record_pb2.ReadConsistency, str]] = ..., include_partitions: _Optional[bool] = ...) -> None: ...

class GetTopicResponse(_message.Message):
    __slots__ = ("topic", "status", "partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    status: TopicStatus
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionStatus]
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ..., status: _Optional[_Union[TopicStatus, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[PartitionStatus, _Mapping]]] = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "name_prefix")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NAME_PREFIX_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    name_prefix: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., name_prefix: _Optional[str] = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[Topic]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[Topic, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class UpdateTopicRequest(_message.Message):
    __slots__ = ("topic", "settings", "update_mask", "kafka_configs")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    UPDATE_MASK_FIELD_NUMBER: _ClassVar[int]
    KAFKA_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    settings: TopicSettings
    update_mask: _field_mask_pb2.FieldMask
    kafka_configs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topic: _Optional[str] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., update_mask: _Optional[_Union[_field_mask_pb2.FieldMask, _Mapping]] = ..., kafka_configs: _Optional[_Iterable[str]] = ...) -> None: ...

class UpdateTopicResponse(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ...) -> None: ...

class AddPartitionsRequest(_message.Message):
    __slots__ = ("topic", "partitions", "partitioning", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONING_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: int
    partitioning: Partitioning
    validate_only: bool
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[int] = ..., partitioning: _Optional[_Union[Partitioning, str]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class AddPartitionsResponse(_message.Message):
    __slots__ = ("previous_partitions",)
    PREVIOUS_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    previous_partitions: int
    def __init__(self, previous_partitions: _Optional[int] = ...) -> None: ...

class DeleteTopicRequest(_message.Message):
    __slots__ = ("topic", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: int
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[int] = ...) -> None: ...

class DeleteTopicResponse(_message.Message):
    __slots__ = ("unarchived_partitions",)
    UNARCHIVED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    unarchived_partitions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, unarchived_partitions: _Optional[_Iterable[str]] = ...) -> None: ...

class TrimTopicRequest(_message.Message):
    __slots__ = ("topic", "before_offset", "topic_id", "preview_before_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    before_offset: int
    topic_id: int
    preview_before_offset: int
    def __init__(self, topic: _Optional[str] = ..., before_offset: _Optional[int] = ..., topic_id: _Optional[int] = ..., preview_before_offset: _Optional[int] = ...) -> None: ...

class TrimTopicResponse(_message.Message):
    __slots__ = ("first_offset", "dropped_jobs")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DROPPED_JOBS_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    dropped_jobs: int
    def __init__(self, first_offset: _Optional[int] = ..., dropped_jobs: _Optional[int] = ...) -> None: ...

class EraseDeletedKeysRequest(_message.Message):
    __slots__ = ("topic", "topic_id", "key", "key_prefix")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: int
    key: bytes
    key_prefix: bytes
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[int] = ..., key: _Optional[bytes] = ..., key_prefix: _Optional[bytes] = ...) -> None: ...

class EraseDeletedKeysResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FindOffsetRequest(_message.Message):
    __slots__ = ("topic", "last_records", "append_time_unix_us", "consistency")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LAST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    last_records: int
    append_time_unix_us: int
    consistency: _record_pb2.ReadConsistency
    def __init__(self, topic: _Optional[str] = ..., last_records: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., consistency: _Optional[_Union[_record_pb2.ReadConsistency, str]] = ...) -> None: ...

class FindOffsetResponse(_message.Message):
    __slots__ = ("offset", "first_offset", "next_offset", "topic_id", "clean_offset", "held_back")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    CLEAN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HELD_BACK_FIELD_NUMBER: _ClassVar[int]
    offset: int
    first_offset: int
    next_offset: int
    topic_id: int
    clean_offset: int
    held_back: bool
    def __init__(self, offset: _Optional[int] = ..., first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ..., topic_id: _Optional[int] = ..., clean_offset: _Optional[int] = ..., held_back: _Optional[bool] = ...) -> None: ...

class GetSchemaRequest(_message.Message):
    __slots__ = ("topic", "schema_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    schema_id: int
    def __init__(self, topic: _Optional[str] = ..., schema_id: _Optional[int] = ...) -> None: ...

class GetSchemaResponse(_message.Message):
    __slots__ = ("schema",)
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    schema: RegistryEntry
    def __init__(self, schema: _Optional[_Union[RegistryEntry, _Mapping]] = ...) -> None: ...

class RegistryEntry(_message.Message):
    __slots__ = ("type", "text", "references")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    type: str
    text: str
    references: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, type: _Optional[str] = ..., text: _Optional[str] = ..., references: _Optional[_Iterable[str]] = ...) -> None: ...

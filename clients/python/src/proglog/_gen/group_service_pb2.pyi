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

class GroupOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_ORDER_UNSPECIFIED: _ClassVar[GroupOrder]
    GROUP_ORDER_PER_KEY: _ClassVar[GroupOrder]
    GROUP_ORDER_TOTAL: _ClassVar[GroupOrder]
    GROUP_ORDER_NONE: _ClassVar[GroupOrder]

class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTCOME_UNSPECIFIED: _ClassVar[Outcome]
    OUTCOME_DONE: _ClassVar[Outcome]
    OUTCOME_RELEASED: _ClassVar[Outcome]
    OUTCOME_FAILED: _ClassVar[Outcome]
    OUTCOME_SET_ASIDE: _ClassVar[Outcome]
    OUTCOME_RENEWED: _ClassVar[Outcome]

class ReachedLimit(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REACHED_LIMIT_UNSPECIFIED: _ClassVar[ReachedLimit]
    REACHED_LIMIT_OPEN_RECORDS: _ClassVar[ReachedLimit]
    REACHED_LIMIT_ASIDE_RECORDS: _ClassVar[ReachedLimit]
    REACHED_LIMIT_KEYS_BEHIND: _ClassVar[ReachedLimit]
    REACHED_LIMIT_CONCURRENCY: _ClassVar[ReachedLimit]
    REACHED_LIMIT_RATE: _ClassVar[ReachedLimit]

class JobState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOB_STATE_UNSPECIFIED: _ClassVar[JobState]
    JOB_STATE_DELAYED: _ClassVar[JobState]
    JOB_STATE_QUEUED: _ClassVar[JobState]
    JOB_STATE_BLOCKED: _ClassVar[JobState]
    JOB_STATE_RUNNING: _ClassVar[JobState]
    JOB_STATE_RETRYING: _ClassVar[JobState]
    JOB_STATE_DEAD_LETTER: _ClassVar[JobState]
    JOB_STATE_DONE: _ClassVar[JobState]
    JOB_STATE_CANCELED: _ClassVar[JobState]
    JOB_STATE_UNKNOWN: _ClassVar[JobState]

class UnknownCause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UNKNOWN_CAUSE_UNSPECIFIED: _ClassVar[UnknownCause]
    UNKNOWN_CAUSE_REMOVED: _ClassVar[UnknownCause]
    UNKNOWN_CAUSE_BEFORE_START: _ClassVar[UnknownCause]
    UNKNOWN_CAUSE_MOVED_PAST: _ClassVar[UnknownCause]
    UNKNOWN_CAUSE_NOT_RECORDED: _ClassVar[UnknownCause]
    UNKNOWN_CAUSE_ABORTED: _ClassVar[UnknownCause]
    UNKNOWN_CAUSE_UNCOMMITTED: _ClassVar[UnknownCause]
GROUP_ORDER_UNSPECIFIED: GroupOrder
GROUP_ORDER_PER_KEY: GroupOrder
GROUP_ORDER_TOTAL: GroupOrder
GROUP_ORDER_NONE: GroupOrder
OUTCOME_UNSPECIFIED: Outcome
OUTCOME_DONE: Outcome
OUTCOME_RELEASED: Outcome
OUTCOME_FAILED: Outcome
OUTCOME_SET_ASIDE: Outcome
OUTCOME_RENEWED: Outcome
REACHED_LIMIT_UNSPECIFIED: ReachedLimit
REACHED_LIMIT_OPEN_RECORDS: ReachedLimit
REACHED_LIMIT_ASIDE_RECORDS: ReachedLimit
REACHED_LIMIT_KEYS_BEHIND: ReachedLimit
REACHED_LIMIT_CONCURRENCY: ReachedLimit
REACHED_LIMIT_RATE: ReachedLimit
JOB_STATE_UNSPECIFIED: JobState
JOB_STATE_DELAYED: JobState
JOB_STATE_QUEUED: JobState
JOB_STATE_BLOCKED: JobState
JOB_STATE_RUNNING: JobState
JOB_STATE_RETRYING: JobState
JOB_STATE_DEAD_LETTER: JobState
JOB_STATE_DONE: JobState
JOB_STATE_CANCELED: JobState
JOB_STATE_UNKNOWN: JobState
UNKNOWN_CAUSE_UNSPECIFIED: UnknownCause
UNKNOWN_CAUSE_REMOVED: UnknownCause
UNKNOWN_CAUSE_BEFORE_START: UnknownCause
UNKNOWN_CAUSE_MOVED_PAST: UnknownCause
UNKNOWN_CAUSE_NOT_RECORDED: UnknownCause
UNKNOWN_CAUSE_ABORTED: UnknownCause
UNKNOWN_CAUSE_UNCOMMITTED: UnknownCause

class Group(_message.Message):
    __slots__ = ("topic", "name", "create_time", "settings", "effective_settings", "status", "partitions", "incomplete", "activity")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    name: str
    create_time: _timestamp_pb2.Timestamp
    settings: GroupSettings
    effective_settings: GroupSettings
    status: GroupStatus
    partitions: _containers.RepeatedCompositeFieldContainer[GroupPartition]
    incomplete: bool
    activity: GroupActivity
    def __init__(self, topic: _Optional[str] = ..., name: _Optional[str] = ..., create_time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., settings: _Optional[_Union[GroupSettings, _Mapping]] = ..., effective_settings: _Optional[_Union[GroupSettings, _Mapping]] = ..., status: _Optional[_Union[GroupStatus, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[GroupPartition, _Mapping]]] = ..., incomplete: _Optional[bool] = ..., activity: _Optional[_Union[GroupActivity, _Mapping]] = ...) -> None: ...

class GroupActivity(_message.Message):
    __slots__ = ("start_time_unix_us", "done_records", "failed_attempts", "expired_attempts", "dead_lettered_records", "workers", "wait_ms", "overdue_schedules", "postponed_attempts")
    START_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    DONE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    FAILED_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    OVERDUE_SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    POSTPONED_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    start_time_unix_us: int
    done_records: int
    failed_attempts: int
    expired_attempts: int
    dead_lettered_records: int
    workers: int
    wait_ms: int
    overdue_schedules: int
    postponed_attempts: int
    def __init__(self, start_time_unix_us: _Optional[int] = ..., done_records: _Optional[int] = ..., failed_attempts: _Optional[int] = ..., expired_attempts: _Optional[int] = ..., dead_lettered_records: _Optional[int] = ..., workers: _Optional[int] = ..., wait_ms: _Optional[int] = ..., overdue_schedules: _Optional[int] = ..., postponed_attempts: _Optional[int] = ...) -> None: ...

class GroupPartition(_message.Message):
    __slots__ = ("partition", "status", "error", "missing", "settings_differ")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_DIFFER_FIELD_NUMBER: _ClassVar[int]
    partition: int
    status: GroupStatus
    error: str
    missing: bool
    settings_differ: bool
    def __init__(self, partition: _Optional[int] = ..., status: _Optional[_Union[GroupStatus, _Mapping]] = ..., error: _Optional[str] = ..., missing: _Optional[bool] = ..., settings_differ: _Optional[bool] = ...) -> None: ...

class GroupSettings(_message.Message):
    __slots__ = ("order", "lease", "max_attempts", "retry_delay", "max_open_records", "max_aside_records", "max_keys_behind", "continue_past_aside", "holds_retention", "paused", "max_expiries", "decode_grace", "dead_letter_hold", "max_concurrency", "max_rate", "rate_period", "skip_tombstones")
    ORDER_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    RETRY_DELAY_FIELD_NUMBER: _ClassVar[int]
    MAX_OPEN_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_ASIDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_KEYS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    CONTINUE_PAST_ASIDE_FIELD_NUMBER: _ClassVar[int]
    HOLDS_RETENTION_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    MAX_EXPIRIES_FIELD_NUMBER: _ClassVar[int]
    DECODE_GRACE_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_HOLD_FIELD_NUMBER: _ClassVar[int]
    MAX_CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    MAX_RATE_FIELD_NUMBER: _ClassVar[int]
    RATE_PERIOD_FIELD_NUMBER: _ClassVar[int]
    SKIP_TOMBSTONES_FIELD_NUMBER: _ClassVar[int]
    order: GroupOrder
    lease: _duration_pb2.Duration
    max_attempts: int
    retry_delay: _duration_pb2.Duration
    max_open_records: int
    max_aside_records: int
    max_keys_behind: int
    continue_past_aside: bool
    holds_retention: bool
    paused: bool
    max_expiries: int
    decode_grace: _duration_pb2.Duration
    dead_letter_hold: _duration_pb2.Duration
    max_concurrency: int
    max_rate: int
    rate_period: _duration_pb2.Duration
    skip_tombstones: bool
    def __init__(self, order: _Optional[_Union[GroupOrder, str]] = ..., lease: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., max_attempts: _Optional[int] = ..., retry_delay: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., max_open_records: _Optional[int] = ..., max_aside_records: _Optional[int] = ..., max_keys_behind: _Optional[int] = ..., continue_past_aside: _Optional[bool] = ..., holds_retention: _Optional[bool] = ..., paused: _Optional[bool] = ..., max_expiries: _Optional[int] = ..., decode_grace: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., dead_letter_hold: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., max_concurrency: _Optional[int] = ..., max_rate: _Optional[int] = ..., rate_period: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., skip_tombstones: _Optional[bool] = ...) -> None: ...

class GroupStatus(_message.Message):
    __slots__ = ("position", "lag_records", "oldest_open_offset", "oldest_open_time_unix_us", "in_flight_records", "waiting_records", "aside_records", "keys_behind", "active_members", "overtaken_records", "moving", "reached_limit", "partitions_at_share", "blocking_offset", "blocking_job", "blocked_records", "failed", "delayed_records", "held_back_records", "blocking_aside_records", "discarded_aside_records", "job_counts", "dividing")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    LAG_RECORDS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_OPEN_OFFSET_FIELD_NUMBER: _ClassVar[int]
    OLDEST_OPEN_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_RECORDS_FIELD_NUMBER: _ClassVar[int]
    WAITING_RECORDS_FIELD_NUMBER: _ClassVar[int]
    ASIDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    KEYS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    OVERTAKEN_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    REACHED_LIMIT_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_AT_SHARE_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_OFFSET_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_JOB_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    DELAYED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    HELD_BACK_RECORDS_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_ASIDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    DISCARDED_ASIDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    JOB_COUNTS_FIELD_NUMBER: _ClassVar[int]
    DIVIDING_FIELD_NUMBER: _ClassVar[int]
    position: int
    lag_records: int
    oldest_open_offset: int
    oldest_open_time_unix_us: int
    in_flight_records: int
    waiting_records: int
    aside_records: int
    keys_behind: int
    active_members: int
    overtaken_records: int
    moving: bool
    reached_limit: ReachedLimit
    partitions_at_share: int
    blocking_offset: int
    blocking_job: str
    blocked_records: int
    failed: bool
    delayed_records: int
    held_back_records: int
    blocking_aside_records: int
    discarded_aside_records: int
    job_counts: JobCounts
    dividing: bool
    def __init__(self, position: _Optional[int] = ..., lag_records: _Optional[int] = ..., oldest_open_offset: _Optional[int] = ..., oldest_open_time_unix_us: _Optional[int] = ..., in_flight_records: _Optional[int] = ..., waiting_records: _Optional[int] = ..., aside_records: _Optional[int] = ..., keys_behind: _Optional[int] = ..., active_members: _Optional[int] = ..., overtaken_records: _Optional[int] = ..., moving: _Optional[bool] = ..., reached_limit: _Optional[_Union[ReachedLimit, str]] = ..., partitions_at_share: _Optional[int] = ..., blocking_offset: _Optional[int] = ..., blocking_job: _Optional[str] = ..., blocked_records: _Optional[int] = ..., failed: _Optional[bool] = ..., delayed_records: _Optional[int] = ..., held_back_records: _Optional[int] = ..., blocking_aside_records: _Optional[int] = ..., discarded_aside_records: _Optional[int] = ..., job_counts: _Optional[_Union[JobCounts, _Mapping]] = ..., dividing: _Optional[bool] = ...) -> None: ...

class CreateGroupRequest(_message.Message):
    __slots__ = ("topic", "group", "offset", "last_records", "append_time_unix_us", "topic_id", "settings", "include_partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offset: int
    last_records: int
    append_time_unix_us: int
    topic_id: int
    settings: GroupSettings
    include_partitions: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offset: _Optional[int] = ..., last_records: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., topic_id: _Optional[int] = ..., settings: _Optional[_Union[GroupSettings, _Mapping]] = ..., include_partitions: _Optional[bool] = ...) -> None: ...

class CreateGroupResponse(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: Group
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ...) -> None: ...

class GetGroupRequest(_message.Message):
    __slots__ = ("topic", "group", "include_lag_history", "include_partitions", "include_activity")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_LAG_HISTORY_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    include_lag_history: bool
    include_partitions: bool
    include_activity: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., include_lag_history: _Optional[bool] = ..., include_partitions: _Optional[bool] = ..., include_activity: _Optional[bool] = ...) -> None: ...

class GetGroupResponse(_message.Message):
    __slots__ = ("group", "members", "lag_history")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    LAG_HISTORY_FIELD_NUMBER: _ClassVar[int]
    group: Group
    members: _containers.RepeatedCompositeFieldContainer[GroupMember]
    lag_history: LagHistory
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ..., members: _Optional[_Iterable[_Union[GroupMember, _Mapping]]] = ..., lag_history: _Optional[_Union[LagHistory, _Mapping]] = ...) -> None: ...

class LagHistory(_message.Message):
    __slots__ = ("interval", "samples")
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    SAMPLES_FIELD_NUMBER: _ClassVar[int]
    interval: _duration_pb2.Duration
    samples: _containers.RepeatedCompositeFieldContainer[LagSample]
    def __init__(self, interval: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., samples: _Optional[_Iterable[_Union[LagSample, _Mapping]]] = ...) -> None: ...

class LagSample(_message.Message):
    __slots__ = ("lag_records",)
    LAG_RECORDS_FIELD_NUMBER: _ClassVar[int]
    lag_records: int
    def __init__(self, lag_records: _Optional[int] = ...) -> None: ...

class GroupMember(_message.Message):
    __slots__ = ("name", "in_flight_records")
    NAME_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_RECORDS_FIELD_NUMBER: _ClassVar[int]
    name: str
    in_flight_records: int
    def __init__(self, name: _Optional[str] = ..., in_flight_records: _Optional[int] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("topic", "page_size", "page_token", "include_partitions", "include_activity")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    page_size: int
    page_token: str
    include_partitions: bool
    include_activity: bool
    def __init__(self, topic: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_partitions: _Optional[bool] = ..., include_activity: _Optional[bool] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "next_page_token", "may_have_kafka_groups")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MAY_HAVE_KAFKA_GROUPS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[Group]
    next_page_token: str
    may_have_kafka_groups: bool
    def __init__(self, groups: _Optional[_Iterable[_Union[Group, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., may_have_kafka_groups: _Optional[bool] = ...) -> None: ...

class ListKafkaGroupsRequest(_message.Message):
    __slots__ = ("topic", "max_groups")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    MAX_GROUPS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    max_groups: int
    def __init__(self, topic: _Optional[str] = ..., max_groups: _Optional[int] = ...) -> None: ...

class ListKafkaGroupsResponse(_message.Message):
    __slots__ = ("groups", "omitted_groups", "unknown_partitions")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    OMITTED_GROUPS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[KafkaGroup]
    omitted_groups: int
    unknown_partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, groups: _Optional[_Iterable[_Union[KafkaGroup, _Mapping]]] = ..., omitted_groups: _Optional[int] = ..., unknown_partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class KafkaGroup(_message.Message):
    __slots__ = ("name", "lag_records", "incomplete", "committed_partitions", "commit_time_unix_us")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LAG_RECORDS_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    name: str
    lag_records: int
    incomplete: bool
    committed_partitions: int
    commit_time_unix_us: int
    def __init__(self, name: _Optional[str] = ..., lag_records: _Optional[int] = ..., incomplete: _Optional[bool] = ..., committed_partitions: _Optional[int] = ..., commit_time_unix_us: _Optional[int] = ...) -> None: ...

class GetKafkaGroupRequest(_message.Message):
    __slots__ = ("topic", "group", "topic_id", "include_lag_history", "membership_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_LAG_HISTORY_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    topic_id: int
    include_lag_history: bool
    membership_only: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., topic_id: _Optional[int] = ..., include_lag_history: _Optional[bool] = ..., membership_only: _Optional[bool] = ...) -> None: ...

class GetKafkaGroupResponse(_message.Message):
    __slots__ = ("group", "partitions", "membership", "membership_error", "lag_history", "topic_id")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_ERROR_FIELD_NUMBER: _ClassVar[int]
    LAG_HISTORY_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    group: KafkaGroup
    partitions: _containers.RepeatedCompositeFieldContainer[KafkaGroupPartition]
    membership: KafkaMembership
    membership_error: str
    lag_history: LagHistory
    topic_id: int
    def __init__(self, group: _Optional[_Union[KafkaGroup, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[KafkaGroupPartition, _Mapping]]] = ..., membership: _Optional[_Union[KafkaMembership, _Mapping]] = ..., membership_error: _Optional[str] = ..., lag_history: _Optional[_Union[LagHistory, _Mapping]] = ..., topic_id: _Optional[int] = ...) -> None: ...

class KafkaGroupPartition(_message.Message):
    __slots__ = ("partition", "status")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    status: KafkaPartitionStatus
    def __init__(self, partition: _Optional[int] = ..., status: _Optional[_Union[KafkaPartitionStatus, _Mapping]] = ...) -> None: ...

class KafkaPartitionStatus(_message.Message):
    __slots__ = ("first_offset", "next_offset", "committed_offset", "commit_time_unix_us", "lag_records")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    COMMIT_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    LAG_RECORDS_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    next_offset: int
    committed_offset: int
    commit_time_unix_us: int
    lag_records: int
    def __init__(self, first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ..., committed_offset: _Optional[int] = ..., commit_time_unix_us: _Optional[int] = ..., lag_records: _Optional[int] = ...) -> None: ...

class KafkaMembership(_message.Message):
    __slots__ = ("state", "protocol", "assignor", "topics", "members")
    STATE_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    ASSIGNOR_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    state: str
    protocol: str
    assignor: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    members: _containers.RepeatedCompositeFieldContainer[KafkaMember]
    def __init__(self, state: _Optional[str] = ..., protocol: _Optional[str] = ..., assignor: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., members: _Optional[_Iterable[_Union[KafkaMember, _Mapping]]] = ...) -> None: ...

class KafkaMember(_message.Message):
    __slots__ = ("member_id", "instance_id", "client_id", "client_host", "partitions", "assignment_unknown")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    instance_id: str
    client_id: str
    client_host: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    assignment_unknown: bool
    def __init__(self, member_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., client_id: _Optional[str] = ..., client_host: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., assignment_unknown: _Optional[bool] = ...) -> None: ...

class ResetKafkaOffsetsRequest(_message.Message):
    __slots__ = ("topic", "group", "topic_id", "offset", "last_records", "append_time_unix_us", "partitions", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    topic_id: int
    offset: int
    last_records: int
    append_time_unix_us: int
    partitions: _containers.RepeatedCompositeFieldContainer[MovedPartition]
    validate_only: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., topic_id: _Optional[int] = ..., offset: _Optional[int] = ..., last_records: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[MovedPartition, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class ResetKafkaOffsetsResponse(_message.Message):
    __slots__ = ("partitions", "skipped_records")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[MovedPartition]
    skipped_records: int
    def __init__(self, partitions: _Optional[_Iterable[_Union[MovedPartition, _Mapping]]] = ..., skipped_records: _Optional[int] = ...) -> None: ...

class DeleteKafkaOffsetsRequest(_message.Message):
    __slots__ = ("topic", "group", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    topic_id: int
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., topic_id: _Optional[int] = ...) -> None: ...

class DeleteKafkaOffsetsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UpdateGroupRequest(_message.Message):
    __slots__ = ("topic", "group", "settings", "update_mask", "topic_id", "include_partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    UPDATE_MASK_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    settings: GroupSettings
    update_mask: _field_mask_pb2.FieldMask
    topic_id: int
    include_partitions: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., settings: _Optional[_Union[GroupSettings, _Mapping]] = ..., update_mask: _Optional[_Union[_field_mask_pb2.FieldMask, _Mapping]] = ..., topic_id: _Optional[int] = ..., include_partitions: _Optional[bool] = ...) -> None: ...

class UpdateGroupResponse(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: Group
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ...) -> None: ...

class DeleteGroupRequest(_message.Message):
    __slots__ = ("topic", "group", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    topic_id: int
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., topic_id: _Optional[int] = ...) -> None: ...

class DeleteGroupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Settlement(_message.Message):
    __slots__ = ("delivery_id", "offsets", "outcome", "delay", "reason")
    DELIVERY_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    delivery_id: int
    offsets: _containers.RepeatedScalarFieldContainer[int]
    outcome: Outcome
    delay: _duration_pb2.Duration
    reason: str
    def __init__(self, delivery_id: _Optional[int] = ..., offsets: _Optional[_Iterable[int]] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., delay: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., reason: _Optional[str] = ...) -> None: ...

class ReceiveRequest(_message.Message):
    __slots__ = ("topic", "group", "member", "sequence", "settlements", "topic_id", "max_records", "max_bytes", "wait", "one_partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    ONE_PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    member: str
    sequence: int
    settlements: _containers.RepeatedCompositeFieldContainer[Settlement]
    topic_id: int
    max_records: int
    max_bytes: int
    wait: _duration_pb2.Duration
    one_partition: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., member: _Optional[str] = ..., sequence: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[Settlement, _Mapping]]] = ..., topic_id: _Optional[int] = ..., max_records: _Optional[int] = ..., max_bytes: _Optional[int] = ..., wait: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., one_partition: _Optional[bool] = ...) -> None: ...

class ReceivedRecord(_message.Message):
    __slots__ = ("record", "attempt")
    RECORD_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    record: _record_pb2.ConsumedRecord
    attempt: int
    def __init__(self, record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ..., attempt: _Optional[int] = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("records", "delivery_id", "lease_ends_after", "fencing_token", "fencing_scope", "lost_offsets", "lost_count", "all_settled", "topic_id", "renewed_lease_ends_after", "max_attempts", "original_name", "decode_grace", "aside_blocks_key", "canceled_offsets", "partition", "lost_partitions", "canceled_partitions", "inherited")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_ID_FIELD_NUMBER: _ClassVar[int]
    LEASE_ENDS_AFTER_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FENCING_SCOPE_FIELD_NUMBER: _ClassVar[int]
    LOST_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    LOST_COUNT_FIELD_NUMBER: _ClassVar[int]
    ALL_SETTLED_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    RENEWED_LEASE_ENDS_AFTER_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    ORIGINAL_NAME_FIELD_NUMBER: _ClassVar[int]
    DECODE_GRACE_FIELD_NUMBER: _ClassVar[int]
    ASIDE_BLOCKS_KEY_FIELD_NUMBER: _ClassVar[int]
    CANCELED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LOST_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    CANCELED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    INHERITED_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[ReceivedRecord]
    delivery_id: int
    lease_ends_after: _duration_pb2.Duration
    fencing_token: int
    fencing_scope: str
    lost_offsets: _containers.RepeatedScalarFieldContainer[int]
    lost_count: int
    all_settled: bool
    topic_id: int
    renewed_lease_ends_after: _duration_pb2.Duration
    max_attempts: int
    original_name: str
    decode_grace: _duration_pb2.Duration
    aside_blocks_key: bool
    canceled_offsets: _containers.RepeatedScalarFieldContainer[int]
    partition: int
    lost_partitions: _containers.RepeatedScalarFieldContainer[int]
    canceled_partitions: _containers.RepeatedScalarFieldContainer[int]
    inherited: _containers.RepeatedCompositeFieldContainer[InheritedOffsets]
    def __init__(self, records: _Optional[_Iterable[_Union[ReceivedRecord, _Mapping]]] = ..., delivery_id: _Optional[int] = ..., lease_ends_after: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., fencing_token: _Optional[int] = ..., fencing_scope: _Optional[str] = ..., lost_offsets: _Optional[_Iterable[int]] = ..., lost_count: _Optional[int] = ..., all_settled: _Optional[bool] = ..., topic_id: _Optional[int] = ..., renewed_lease_ends_after: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., max_attempts: _Optional[int] = ..., original_name: _Optional[str] = ..., decode_grace: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., aside_blocks_key: _Optional[bool] = ..., canceled_offsets: _Optional[_Iterable[int]] = ..., partition: _Optional[int] = ..., lost_partitions: _Optional[_Iterable[int]] = ..., canceled_partitions: _Optional[_Iterable[int]] = ..., inherited: _Optional[_Iterable[_Union[InheritedOffsets, _Mapping]]] = ...) -> None: ...

class InheritedOffsets(_message.Message):
    __slots__ = ("end_offset", "partition", "original_name")
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ORIGINAL_NAME_FIELD_NUMBER: _ClassVar[int]
    end_offset: int
    partition: int
    original_name: str
    def __init__(self, end_offset: _Optional[int] = ..., partition: _Optional[int] = ..., original_name: _Optional[str] = ...) -> None: ...

class SettleRequest(_message.Message):
    __slots__ = ("topic", "group", "member", "sequence", "settlements", "topic_id", "of_receive")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    OF_RECEIVE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    member: str
    sequence: int
    settlements: _containers.RepeatedCompositeFieldContainer[Settlement]
    topic_id: int
    of_receive: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., member: _Optional[str] = ..., sequence: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[Settlement, _Mapping]]] = ..., topic_id: _Optional[int] = ..., of_receive: _Optional[bool] = ...) -> None: ...

class SettleResponse(_message.Message):
    __slots__ = ("lease_ends_after", "lost_offsets", "lost_count", "canceled_offsets", "lost_partitions", "canceled_partitions")
    LEASE_ENDS_AFTER_FIELD_NUMBER: _ClassVar[int]
    LOST_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    LOST_COUNT_FIELD_NUMBER: _ClassVar[int]
    CANCELED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    LOST_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    CANCELED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    lease_ends_after: _duration_pb2.Duration
    lost_offsets: _containers.RepeatedScalarFieldContainer[int]
    lost_count: int
    canceled_offsets: _containers.RepeatedScalarFieldContainer[int]
    lost_partitions: _containers.RepeatedScalarFieldContainer[int]
    canceled_partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, lease_ends_after: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., lost_offsets: _Optional[_Iterable[int]] = ..., lost_count: _Optional[int] = ..., canceled_offsets: _Optional[_Iterable[int]] = ..., lost_partitions: _Optional[_Iterable[int]] = ..., canceled_partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class FindReadyPartitionsRequest(_message.Message):
    __slots__ = ("topic", "group", "partitions", "member", "sequence", "topic_id", "wait")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    member: str
    sequence: int
    topic_id: int
    wait: _duration_pb2.Duration
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., member: _Optional[str] = ..., sequence: _Optional[int] = ..., topic_id: _Optional[int] = ..., wait: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class FindReadyPartitionsResponse(_message.Message):
    __slots__ = ("ready_partitions", "unavailable_partitions", "partition_count", "delivered_partitions", "all_settled")
    READY_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    UNAVAILABLE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ALL_SETTLED_FIELD_NUMBER: _ClassVar[int]
    ready_partitions: _containers.RepeatedScalarFieldContainer[int]
    unavailable_partitions: _containers.RepeatedCompositeFieldContainer[UnavailablePartition]
    partition_count: int
    delivered_partitions: _containers.RepeatedScalarFieldContainer[int]
    all_settled: bool
    def __init__(self, ready_partitions: _Optional[_Iterable[int]] = ..., unavailable_partitions: _Optional[_Iterable[_Union[UnavailablePartition, _Mapping]]] = ..., partition_count: _Optional[int] = ..., delivered_partitions: _Optional[_Iterable[int]] = ..., all_settled: _Optional[bool] = ...) -> None: ...

class UnavailablePartition(_message.Message):
    __slots__ = ("partition", "reason", "error", "leader")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    partition: int
    reason: str
    error: str
    leader: _record_pb2.LeaderHint
    def __init__(self, partition: _Optional[int] = ..., reason: _Optional[str] = ..., error: _Optional[str] = ..., leader: _Optional[_Union[_record_pb2.LeaderHint, _Mapping]] = ...) -> None: ...

class MoveGroupRequest(_message.Message):
    __slots__ = ("topic", "group", "offset", "last_records", "append_time_unix_us", "topic_id", "include_partitions", "skip_unfinished", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SKIP_UNFINISHED_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offset: int
    last_records: int
    append_time_unix_us: int
    topic_id: int
    include_partitions: bool
    skip_unfinished: bool
    validate_only: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offset: _Optional[int] = ..., last_records: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., topic_id: _Optional[int] = ..., include_partitions: _Optional[bool] = ..., skip_unfinished: _Optional[bool] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class MoveGroupResponse(_message.Message):
    __slots__ = ("offset", "in_flight_records", "partitions", "skipped_records")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_RECORDS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    offset: int
    in_flight_records: int
    partitions: _containers.RepeatedCompositeFieldContainer[MovedPartition]
    skipped_records: int
    def __init__(self, offset: _Optional[int] = ..., in_flight_records: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[MovedPartition, _Mapping]]] = ..., skipped_records: _Optional[int] = ...) -> None: ...

class MovedPartition(_message.Message):
    __slots__ = ("partition", "offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    offset: int
    def __init__(self, partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class AsideRecord(_message.Message):
    __slots__ = ("offset", "attempts", "reason", "record", "partition", "fail_time_unix_us", "member", "due_time_unix_us", "blocks_key", "identity")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FAIL_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    DUE_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_KEY_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    offset: int
    attempts: int
    reason: str
    record: _record_pb2.ConsumedRecord
    partition: int
    fail_time_unix_us: int
    member: str
    due_time_unix_us: int
    blocks_key: bool
    identity: str
    def __init__(self, offset: _Optional[int] = ..., attempts: _Optional[int] = ..., reason: _Optional[str] = ..., record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ..., partition: _Optional[int] = ..., fail_time_unix_us: _Optional[int] = ..., member: _Optional[str] = ..., due_time_unix_us: _Optional[int] = ..., blocks_key: _Optional[bool] = ..., identity: _Optional[str] = ...) -> None: ...

class ListAsideRequest(_message.Message):
    __slots__ = ("topic", "group", "page_size", "page_token", "include_records", "include_partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    page_size: int
    page_token: str
    include_records: bool
    include_partitions: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_records: _Optional[bool] = ..., include_partitions: _Optional[bool] = ...) -> None: ...

class ListAsideResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[AsideRecord]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[AsideRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RetryAsideRequest(_message.Message):
    __slots__ = ("topic", "group", "offsets", "topic_id", "include_retrying")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RETRYING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offsets: _containers.RepeatedScalarFieldContainer[int]
    topic_id: int
    include_retrying: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offsets: _Optional[_Iterable[int]] = ..., topic_id: _Optional[int] = ..., include_retrying: _Optional[bool] = ...) -> None: ...

class RetryAsideResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class SkipAsideRequest(_message.Message):
    __slots__ = ("topic", "group", "offsets", "topic_id", "include_retrying")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RETRYING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offsets: _containers.RepeatedScalarFieldContainer[int]
    topic_id: int
    include_retrying: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offsets: _Optional[_Iterable[int]] = ..., topic_id: _Optional[int] = ..., include_retrying: _Optional[bool] = ...) -> None: ...

class SkipAsideResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class ListRetryingRequest(_message.Message):
    __slots__ = ("topic", "group", "page_size", "page_token", "include_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    page_size: int
    page_token: str
    include_records: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_records: _Optional[bool] = ...) -> None: ...

class ListRetryingResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[AsideRecord]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[AsideRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class DelayedRecord(_message.Message):
    __slots__ = ("offset", "due_time_unix_us", "record", "partition", "identity")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DUE_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    offset: int
    due_time_unix_us: int
    record: _record_pb2.ConsumedRecord
    partition: int
    identity: str
    def __init__(self, offset: _Optional[int] = ..., due_time_unix_us: _Optional[int] = ..., record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ..., partition: _Optional[int] = ..., identity: _Optional[str] = ...) -> None: ...

class Schedule(_message.Message):
    __slots__ = ("name", "cron", "time_zone", "start_time_unix_us", "last_run_time_unix_us", "last_offset", "next_run_time_unix_us", "overdue", "partition")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    START_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    LAST_RUN_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_RUN_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    OVERDUE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    name: str
    cron: str
    time_zone: str
    start_time_unix_us: int
    last_run_time_unix_us: int
    last_offset: int
    next_run_time_unix_us: int
    overdue: bool
    partition: int
    def __init__(self, name: _Optional[str] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., start_time_unix_us: _Optional[int] = ..., last_run_time_unix_us: _Optional[int] = ..., last_offset: _Optional[int] = ..., next_run_time_unix_us: _Optional[int] = ..., overdue: _Optional[bool] = ..., partition: _Optional[int] = ...) -> None: ...

class ListSchedulesRequest(_message.Message):
    __slots__ = ("topic", "page_size", "page_token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    page_size: int
    page_token: str
    def __init__(self, topic: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListSchedulesResponse(_message.Message):
    __slots__ = ("schedules", "next_page_token")
    SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    schedules: _containers.RepeatedCompositeFieldContainer[Schedule]
    next_page_token: str
    def __init__(self, schedules: _Optional[_Iterable[_Union[Schedule, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RegisterScheduleRequest(_message.Message):
    __slots__ = ("topic", "name", "cron", "time_zone", "start_time_unix_us", "next_times_unix_us", "check_unfinished")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    START_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    NEXT_TIMES_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    CHECK_UNFINISHED_FIELD_NUMBER: _ClassVar[int]
    topic: str
    name: str
    cron: str
    time_zone: str
    start_time_unix_us: int
    next_times_unix_us: _containers.RepeatedScalarFieldContainer[int]
    check_unfinished: bool
    def __init__(self, topic: _Optional[str] = ..., name: _Optional[str] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., start_time_unix_us: _Optional[int] = ..., next_times_unix_us: _Optional[_Iterable[int]] = ..., check_unfinished: _Optional[bool] = ...) -> None: ...

class RegisterScheduleResponse(_message.Message):
    __slots__ = ("schedule", "superseded", "changed", "last_appended_time_unix_us", "last_unfinished")
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    SUPERSEDED_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    LAST_APPENDED_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    LAST_UNFINISHED_FIELD_NUMBER: _ClassVar[int]
    schedule: Schedule
    superseded: bool
    changed: bool
    last_appended_time_unix_us: int
    last_unfinished: bool
    def __init__(self, schedule: _Optional[_Union[Schedule, _Mapping]] = ..., superseded: _Optional[bool] = ..., changed: _Optional[bool] = ..., last_appended_time_unix_us: _Optional[int] = ..., last_unfinished: _Optional[bool] = ...) -> None: ...

class DeleteScheduleRequest(_message.Message):
    __slots__ = ("topic", "name")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    topic: str
    name: str
    def __init__(self, topic: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteScheduleResponse(_message.Message):
    __slots__ = ("deleted",)
    DELETED_FIELD_NUMBER: _ClassVar[int]
    deleted: bool
    def __init__(self, deleted: _Optional[bool] = ...) -> None: ...

class ListDelayedRequest(_message.Message):
    __slots__ = ("topic", "page_size", "page_token", "include_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    page_size: int
    page_token: str
    include_records: bool
    def __init__(self, topic: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_records: _Optional[bool] = ...) -> None: ...

class ListDelayedResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[DelayedRecord]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[DelayedRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class CancelDelayedRequest(_message.Message):
    __slots__ = ("topic", "offsets", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    offsets: _containers.RepeatedScalarFieldContainer[int]
    topic_id: int
    def __init__(self, topic: _Optional[str] = ..., offsets: _Optional[_Iterable[int]] = ..., topic_id: _Optional[int] = ...) -> None: ...

class CancelDelayedResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ("offset", "attempts", "reason", "record", "partition", "fail_time_unix_us", "member", "due_time_unix_us", "state", "ended", "unknown_cause", "original_offset", "lease_end_time_unix_us", "blocking_offset", "blocking_state", "blocked_records", "identity", "blocking_job", "cancel_requested")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FAIL_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    DUE_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_CAUSE_FIELD_NUMBER: _ClassVar[int]
    ORIGINAL_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEASE_END_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_OFFSET_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_STATE_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_JOB_FIELD_NUMBER: _ClassVar[int]
    CANCEL_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    offset: int
    attempts: int
    reason: str
    record: _record_pb2.ConsumedRecord
    partition: int
    fail_time_unix_us: int
    member: str
    due_time_unix_us: int
    state: JobState
    ended: bool
    unknown_cause: UnknownCause
    original_offset: int
    lease_end_time_unix_us: int
    blocking_offset: int
    blocking_state: JobState
    blocked_records: int
    identity: str
    blocking_job: str
    cancel_requested: bool
    def __init__(self, offset: _Optional[int] = ..., attempts: _Optional[int] = ..., reason: _Optional[str] = ..., record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ..., partition: _Optional[int] = ..., fail_time_unix_us: _Optional[int] = ..., member: _Optional[str] = ..., due_time_unix_us: _Optional[int] = ..., state: _Optional[_Union[JobState, str]] = ..., ended: _Optional[bool] = ..., unknown_cause: _Optional[_Union[UnknownCause, str]] = ..., original_offset: _Optional[int] = ..., lease_end_time_unix_us: _Optional[int] = ..., blocking_offset: _Optional[int] = ..., blocking_state: _Optional[_Union[JobState, str]] = ..., blocked_records: _Optional[int] = ..., identity: _Optional[str] = ..., blocking_job: _Optional[str] = ..., cancel_requested: _Optional[bool] = ...) -> None: ...

class JobCounts(_message.Message):
    __slots__ = ("running", "retrying", "blocked_by_dead_letter", "blocked_by_retry", "queued", "blocked_keys", "estimated")
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_BY_DEAD_LETTER_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_BY_RETRY_FIELD_NUMBER: _ClassVar[int]
    QUEUED_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_KEYS_FIELD_NUMBER: _ClassVar[int]
    ESTIMATED_FIELD_NUMBER: _ClassVar[int]
    running: int
    retrying: int
    blocked_by_dead_letter: int
    blocked_by_retry: int
    queued: int
    blocked_keys: int
    estimated: bool
    def __init__(self, running: _Optional[int] = ..., retrying: _Optional[int] = ..., blocked_by_dead_letter: _Optional[int] = ..., blocked_by_retry: _Optional[int] = ..., queued: _Optional[int] = ..., blocked_keys: _Optional[int] = ..., estimated: _Optional[bool] = ...) -> None: ...

class GetJobRequest(_message.Message):
    __slots__ = ("topic", "group", "offset", "append_time_unix_us", "include_record", "topic_id", "wait")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORD_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offset: int
    append_time_unix_us: int
    include_record: bool
    topic_id: int
    wait: _duration_pb2.Duration
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offset: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., include_record: _Optional[bool] = ..., topic_id: _Optional[int] = ..., wait: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class GetJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class CancelJobRequest(_message.Message):
    __slots__ = ("topic", "group", "offset", "append_time_unix_us", "topic_id", "all_groups", "include_running")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ALL_GROUPS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RUNNING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offset: int
    append_time_unix_us: int
    topic_id: int
    all_groups: bool
    include_running: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offset: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., topic_id: _Optional[int] = ..., all_groups: _Optional[bool] = ..., include_running: _Optional[bool] = ...) -> None: ...

class CancelJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class RescheduleJobRequest(_message.Message):
    __slots__ = ("topic", "group", "offset", "append_time_unix_us", "topic_id", "all_groups", "request_id", "delay", "not_before_unix_us")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ALL_GROUPS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_UNIX_US_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    offset: int
    append_time_unix_us: int
    topic_id: int
    all_groups: bool
    request_id: str
    delay: _duration_pb2.Duration
    not_before_unix_us: int
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., offset: _Optional[int] = ..., append_time_unix_us: _Optional[int] = ..., topic_id: _Optional[int] = ..., all_groups: _Optional[bool] = ..., request_id: _Optional[str] = ..., delay: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., not_before_unix_us: _Optional[int] = ...) -> None: ...

class RescheduleJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class ListQueuedRequest(_message.Message):
    __slots__ = ("topic", "group", "page_size", "page_token", "include_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    page_size: int
    page_token: str
    include_records: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_records: _Optional[bool] = ...) -> None: ...

class ListQueuedResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ListRunningRequest(_message.Message):
    __slots__ = ("topic", "group", "page_size", "page_token", "include_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    page_size: int
    page_token: str
    include_records: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_records: _Optional[bool] = ...) -> None: ...

class ListRunningResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ListBlockingRequest(_message.Message):
    __slots__ = ("topic", "group", "page_size", "page_token", "include_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    group: str
    page_size: int
    page_token: str
    include_records: bool
    def __init__(self, topic: _Optional[str] = ..., group: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_records: _Optional[bool] = ...) -> None: ...

class ListBlockingResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

"""Creates, describes, changes and deletes topics and consumer groups."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal, TypedDict, cast

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from ._arguments import (
    COUNT_MAX,
    Duration,
    Start,
    duration_fields,
    from_micros,
    start_fields,
    to_count,
    to_flag,
    to_name,
    to_partition,
    to_seconds,
)
from ._errors import LogError
from ._gen import group_service_pb2 as groups
from ._gen import topic_service_pb2 as topics
from ._partitions import call_partition
from ._transport import Transport

type IfExists = Literal["keep", "update", "fail"]


class TopicSettings(TypedDict, total=False):
    """The settings of a topic, as the API reference describes them. None selects the default."""

    partitions: int | None
    partitioning: Literal["key", "client"] | None
    replication_factor: int | None
    retention_age: Duration | None
    retention_bytes: int | None
    max_record_bytes: int | None
    max_segment_bytes: int | None
    max_segment_records: int | None
    conflict_window_records: int | None
    compaction: bool | None
    compaction_min_lag: Duration | None
    compaction_max_lag: Duration | None
    deletion_retention: Duration | None
    deduplication_window: Duration | None
    stamp_writer: bool | None
    max_delay: Duration | None
    compression: bool | None
    transactions: bool | None
    key_index: Literal["auto", "on", "off"] | None
    prefix_delimiter: str | None
    erase_deleted_keys: bool | Literal["auto"] | None
    key_ttl: Duration | None


class GroupSettings(TypedDict, total=False):
    """The settings of a group, as the API reference describes them. None selects the default."""

    order: Literal["per_key", "total", "none"] | None
    lease: Duration | None
    max_attempts: int | None
    retry_delay: Duration | None
    max_open_records: int | None
    max_dead_letters: int | None
    max_blocked_keys: int | None
    continue_past_dead_letters: bool | None
    holds_retention: bool | None
    paused: bool | None
    max_expiries: int | None
    decode_grace: Duration | None
    dead_letter_hold: Duration | None
    max_concurrency: int | None
    max_rate: int | None
    rate_period: Duration | None
    skip_tombstones: bool | None


@dataclass(frozen=True)
class UnfinishedJob:
    """A job that must run or be canceled before its key can be erased."""

    group: str
    job_id: str
    """Empty if the record of the job is corrupt."""


@dataclass(frozen=True)
class KeyErasure:
    """What remains of the deleted keys of a partition.

    Nothing remains in its files if `waiting_for` is "nothing" and `rewriting_servers` is empty.
    """

    erased_offset: int
    """Tombstones below it have erased their keys, unless they were postponed for a job."""
    waiting_tombstones: int | None
    """The others, of which up to 10,000 are counted. None while they are being indexed."""
    waiting_for: Literal["nothing", "index", "due_time", "transaction", "archive", "job"] | None
    """Why they have not taken effect. None for a reason that this library does not know."""
    due_time: datetime | None
    rewriting_servers: tuple[str, ...]
    """The IDs of the servers whose files may still hold erased records."""
    unfinished_jobs: tuple[UnfinishedJob, ...] = ()
    """Up to ten of the jobs for which tombstones wait."""


@dataclass(frozen=True)
class SplitProgress:
    """What remains to be done for the split of a partition, which serves requests meanwhile."""

    is_pruning: bool
    """The partition is dropping the jobs of other partitions. Deliveries wait for this."""
    awaited_outcomes: int
    """The jobs and transactions from before the split whose outcomes not all partitions have."""
    pending_bytes: int | None
    """What all replicas have yet to rewrite. It is None if one has not reported it."""


@dataclass(frozen=True)
class PartitionInfo:
    """The state of one partition. If it is unknown, the numbers are None and `error` says why."""

    partition: int
    first_offset: int | None
    next_offset: int | None
    disk_bytes: int | None
    error: str | None
    key_erasure: KeyErasure | None = None
    """Set once a tombstone erases a key, or if `erase_deleted_keys` is True."""
    split: SplitProgress | None = None
    """It is None unless the partition's last split is unfinished."""


@dataclass(frozen=True)
class TopicInfo:
    name: str
    id: int
    create_time: datetime
    settings: TopicSettings
    """The settings in effect, including defaults. Durations are timedeltas."""
    partitions: list[PartitionInfo]


@dataclass(frozen=True)
class GroupInfo:
    """A consumer group. The numbers count records, in all partitions together."""

    name: str
    create_time: datetime
    settings: GroupSettings
    """The settings in effect, including defaults. Durations are timedeltas."""
    lag: int
    in_flight: int
    waiting: int
    dead_letters: int
    delayed: int | None
    is_incomplete: bool
    """A partition could not be asked, so the numbers are lower bounds."""


_FIELD_NAMES = {
    "max_dead_letters": "max_aside_records",
    "max_blocked_keys": "max_keys_behind",
    "continue_past_dead_letters": "continue_past_aside",
}
_SETTING_NAMES = {field: name for name, field in _FIELD_NAMES.items()}
# The values that the API has as an absent field.
_UNSET: dict[str, object] = {"erase_deleted_keys": "auto"}
# These cannot be changed. The server refuses an update that names them.
_FIXED = ("partitions", "partitioning", "order")


def _fields_of(kind: type[Message]) -> dict[str, Any]:
    return {_SETTING_NAMES.get(field.name, field.name): field for field in kind.DESCRIPTOR.fields}


def _choices_of(field: Any) -> dict[str, int]:
    unspecified, *values = field.enum_type.values
    prefix = unspecified.name.removesuffix("UNSPECIFIED")
    return {value.name.removeprefix(prefix).lower(): value.number for value in values}


def _choice_of(field: Any, number: int) -> Any:
    return next((text for text, n in _choices_of(field).items() if n == number), None)


def encode_settings[M: Message](kind: type[M], settings: Mapping[str, object]) -> M:
    fields = _fields_of(kind)
    encoded: dict[str, object] = {}
    for name, value in settings.items():
        field = fields.get(name)
        if field is None:
            raise TypeError(f"unknown setting {name!r}; expected one of {', '.join(fields)}")
        if value is None or (name, value) in _UNSET.items():
            continue
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            value = duration_fields(to_seconds(value, name))
        elif field.type == FieldDescriptor.TYPE_ENUM:
            choices = _choices_of(field)
            if not isinstance(value, str) or value not in choices:
                raise ValueError(f"{name} must be one of {', '.join(choices)}, not {value!r}")
            value = choices[value]
        elif field.type == FieldDescriptor.TYPE_STRING:
            if not isinstance(value, str):
                raise TypeError(f"{name} must be a str, not {type(value).__name__}")
        elif field.type != FieldDescriptor.TYPE_BOOL:
            is_long = field.type == FieldDescriptor.TYPE_UINT64
            value = to_count(value, name, 0, COUNT_MAX if is_long else 2**32 - 1)
        else:
            value = to_flag(value, name)
        encoded[field.name] = value
    return kind(**encoded)


def decode_settings(message: Message) -> dict[str, object]:
    settings = {}
    for name, field in _fields_of(type(message)).items():
        if field.has_presence and not message.HasField(field.name):
            continue
        value = getattr(message, field.name)
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            value = value.ToTimedelta()
        elif field.type == FieldDescriptor.TYPE_ENUM:
            value = _choice_of(field, value)
        settings[name] = value
    return settings


def _mask_of(settings: Mapping[str, object]) -> dict[str, list[str]]:
    return {"paths": [_FIELD_NAMES.get(name, name) for name in settings]}


def _changes(wanted: Mapping[str, object], present: Mapping[str, object]) -> dict[str, object]:
    return {k: v for k, v in wanted.items() if k not in _FIXED or v not in (None, present.get(k))}


def _check_if_exists(if_exists: object) -> None:
    if if_exists not in ("keep", "update", "fail"):
        raise ValueError(f'if_exists must be "keep", "update" or "fail", not {if_exists!r}')


async def list_topics(transport: Transport, prefix: str) -> list[str]:
    request = topics.ListTopicsRequest(page_size=1_000, name_prefix=prefix)
    names: list[str] = []
    while True:
        page = await transport.call("TopicService/ListTopics", request, topics.ListTopicsResponse)
        names += (topic.name for topic in page.topics)
        if not page.next_page_token:
            return names
        request.page_token = page.next_page_token


class TopicAdmin:
    def __init__(self, transport: Transport, name: str) -> None:
        self.name = to_name(name, "topic", 249)
        self._transport = transport

    async def create(self, if_exists: IfExists, settings: Mapping[str, object]) -> None:
        _check_if_exists(if_exists)
        encoded = encode_settings(topics.TopicSettings, settings)
        try:
            await self._transport.call(
                "TopicService/CreateTopic",
                topics.CreateTopicRequest(topic=self.name, settings=encoded),
                topics.CreateTopicResponse,
                is_repeatable=if_exists != "fail",
            )
        except LogError as error:
            if error.reason != "TOPIC_EXISTS" or if_exists == "fail":
                raise
            if if_exists == "update":
                await self.update(_changes(settings, (await self.info()).settings))
            elif encoded.ListFields():
                await self.warn_of_differences(decode_settings(encoded))

    async def warn_of_differences(self, wanted: Mapping[str, object]) -> None:
        try:
            # A topic with one partition reports neither its partitions nor its partitioning.
            present = {"partitions": 1, **(await self.info()).settings}
        except LogError as error:
            message = 'Topic "%s" already exists, and its settings cannot be compared: %s'
            return await asyncio.wrap_future(self._transport.warn(message, self.name, error))
        differences = [
            f"{name} is {present[name]}, not {value}"
            for name, value in wanted.items()
            if present.get(name, value) != value
        ]
        if differences:
            message = (
                'Topic "%s" already exists and keeps its settings: %s. Partitions cannot be '
                'changed. To change other settings, pass if_exists="update".'
            )
            await asyncio.wrap_future(
                self._transport.warn(message, self.name, "; ".join(differences))
            )

    async def info(self) -> TopicInfo:
        request = topics.GetTopicRequest(topic=self.name)
        found = await self._transport.call(
            "TopicService/GetTopic", request, topics.GetTopicResponse
        )
        partitions = []
        for one in found.partitions or [topics.PartitionStatus(status=found.status)]:
            status = one.status
            numbers = (status.first_offset, status.next_offset, status.disk_bytes)
            if one.HasField("status"):
                progress = _erasure_of(status), _split_of(status)
                partitions.append(PartitionInfo(one.partition, *numbers, None, *progress))
            else:
                partitions.append(PartitionInfo(one.partition, None, None, None, one.error))
        topic = found.topic
        settings = cast(TopicSettings, _UNSET | decode_settings(topic.effective_settings))
        created = topic.create_time.ToDatetime(UTC)
        return TopicInfo(topic.name, topic.id, created, settings, partitions)

    async def update(self, settings: Mapping[str, object]) -> None:
        if settings:
            request = topics.UpdateTopicRequest(
                topic=self.name,
                settings=encode_settings(topics.TopicSettings, settings),
                update_mask=_mask_of(settings),
            )
            method = "TopicService/UpdateTopic"
            await self._transport.call(method, request, topics.UpdateTopicResponse)

    async def add_partitions(
        self, total: int, partitioning: Literal["key", "client"] | None
    ) -> None:
        rules = {"key": topics.PARTITIONING_KEY, "client": topics.PARTITIONING_CLIENT, None: None}
        if partitioning not in rules:
            raise ValueError(f'partitioning must be "key", "client" or None, not {partitioning!r}')
        request = topics.AddPartitionsRequest(
            topic=self.name,
            partitions=to_count(total, "total", 1),
            partitioning=rules[partitioning],
        )
        method = "TopicService/AddPartitions"
        await self._transport.call(method, request, topics.AddPartitionsResponse)

    async def delete(self) -> None:
        response = await self._transport.call(
            "TopicService/DeleteTopic",
            topics.DeleteTopicRequest(topic=self.name),
            topics.DeleteTopicResponse,
            is_repeatable=False,
        )
        if response.unarchived_partitions:
            message = 'Topic "%s" was deleted, but the archive may lack the last changes of %s'
            names = ", ".join(response.unarchived_partitions)
            await asyncio.wrap_future(self._transport.warn(message, self.name, names))

    async def list_groups(self) -> list[GroupInfo]:
        request = groups.ListGroupsRequest(topic=self.name)
        found: list[GroupInfo] = []
        while True:
            method = "GroupService/ListGroups"
            page = await self._transport.call(method, request, groups.ListGroupsResponse)
            found += map(_group_info, page.groups)
            if not page.next_page_token:
                return found
            request.page_token = page.next_page_token


class GroupAdmin:
    def __init__(self, transport: Transport, topic: str, name: str) -> None:
        self.topic = topic
        self.name = to_name(name, "group", 128)
        self._transport = transport

    async def create(
        self,
        start: Start,
        if_exists: IfExists,
        settings: Mapping[str, object],
        deadline: float | None = None,
    ) -> None:
        _check_if_exists(if_exists)
        request = groups.CreateGroupRequest(
            topic=self.topic,
            group=self.name,
            settings=encode_settings(groups.GroupSettings, settings),
            **start_fields(start),
        )
        try:
            await self._change("CreateGroup", request, if_exists != "fail", deadline)
        except LogError as error:
            if error.reason != "GROUP_EXISTS" or if_exists == "fail":
                raise
            if if_exists == "update":
                await self.update(_changes(settings, (await self.info()).settings))

    async def info(self) -> GroupInfo:
        request = groups.GetGroupRequest(topic=self.topic, group=self.name)
        found = await self._transport.call(
            "GroupService/GetGroup", request, groups.GetGroupResponse
        )
        return _group_info(found.group)

    async def update(self, settings: Mapping[str, object]) -> None:
        if settings:
            request = groups.UpdateGroupRequest(
                topic=self.topic,
                group=self.name,
                settings=encode_settings(groups.GroupSettings, settings),
                update_mask=_mask_of(settings),
            )
            await self._change("UpdateGroup", request, True, None)

    async def seek(self, start: Start, partition: int | None, skip_unfinished: bool) -> int | None:
        fields = start_fields(start)
        skips = to_flag(skip_unfinished, "skip_unfinished")

        async def move(name: str) -> int | None:
            request = groups.MoveGroupRequest(
                topic=name, group=self.name, skip_unfinished=skips, **fields
            )
            # A retry would skip the records that were appended in the meantime.
            response = await self._change("MoveGroup", request, "last_records" not in fields, None)
            moved = cast(groups.MoveGroupResponse, response)
            return moved.skipped_records if moved.HasField("skipped_records") else None

        return await call_partition(self.topic, to_partition(partition), move)

    async def delete(self) -> None:
        await self._transport.call(
            "GroupService/DeleteGroup",
            groups.DeleteGroupRequest(topic=self.topic, group=self.name),
            groups.DeleteGroupResponse,
            is_repeatable=False,
        )

    async def _change(
        self,
        method: str,
        request: groups.CreateGroupRequest | groups.UpdateGroupRequest | groups.MoveGroupRequest,
        is_repeatable: bool,
        deadline: float | None,
    ) -> object:
        return await self._transport.call(
            f"GroupService/{method}",
            request,
            getattr(groups, f"{method}Response"),
            is_repeatable=is_repeatable,
            deadline=deadline,
        )


def _split_of(status: topics.TopicStatus) -> SplitProgress | None:
    if not status.HasField("split"):
        return None
    found = status.split
    is_known = all(one.HasField("pending_bytes") for one in found.replicas)
    pending_bytes = sum(one.pending_bytes for one in found.replicas) if is_known else None
    return SplitProgress(found.pruning, found.awaited_outcomes, pending_bytes)


def _erasure_of(status: topics.TopicStatus) -> KeyErasure | None:
    if not status.HasField("key_erasure"):
        return None
    found = status.key_erasure
    is_counted, is_due = found.HasField("waiting_tombstones"), found.HasField("due_time_unix_us")
    return KeyErasure(
        erased_offset=found.erased_offset,
        waiting_tombstones=found.waiting_tombstones if is_counted else None,
        waiting_for=_choice_of(_fields_of(type(found))["waiting_for"], found.waiting_for),
        due_time=from_micros(found.due_time_unix_us) if is_due else None,
        rewriting_servers=tuple(found.rewriting_servers),
        unfinished_jobs=tuple(UnfinishedJob(j.group, j.job_id) for j in found.unfinished_jobs),
    )


def _group_info(group: groups.Group) -> GroupInfo:
    status = group.status
    return GroupInfo(
        name=group.name,
        create_time=group.create_time.ToDatetime(UTC),
        settings=cast(GroupSettings, decode_settings(group.effective_settings)),
        lag=status.lag_records,
        in_flight=status.in_flight_records,
        waiting=status.waiting_records,
        dead_letters=status.aside_records,
        delayed=status.delayed_records if status.HasField("delayed_records") else None,
        is_incomplete=group.incomplete,
    )

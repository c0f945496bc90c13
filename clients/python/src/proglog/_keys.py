"""Reads the latest records of keys, and appends on the condition that they have not changed."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from time import monotonic
from typing import NamedTuple

from ._conflict_timeout import ConflictTimeout
from ._errors import LogError
from ._gen.log_service_pb2 import GetLatestRequest, GetLatestResponse
from ._gen.record_pb2 import ConsumedRecord
from ._partitions import Layout, call_partition, has_grown, partition_name
from ._producer import Producer
from ._reasons import IS_FAILED_CONDITION
from ._records import AppendedAll, NewRecord, Record, encode_batch
from ._transport import Transport


class Snapshot(NamedTuple):
    """The state of one partition from which keys were read."""

    partition: int | None
    """It is None unless the topic is partitioned."""
    topic_id: int
    offset: int
    numbers: Sequence[int]
    """The indexes of those keys."""


@dataclass
class Lookup:
    keys: Sequence[bytes] = ()
    is_named: bool = False
    """The caller has chosen the partition."""
    records: list[Record | None] = field(default_factory=list)
    snapshots: list[Snapshot] = field(default_factory=list)

    def has_moved(self, layout: Layout) -> bool:
        """Whether a split has moved a key out of the partition from which all were read."""
        own = (None, self.snapshots[0].partition)
        return any(layout.partition_of(key, None) not in own for key in self.keys)

    def add(self, response: GetLatestResponse) -> None:
        own = range(len(self.records), len(self.records) + len(response.results))
        self.records += (
            Record(one.record, one.record.partition or response.partition)
            if one.HasField("record")
            else None
            for one in response.results
        )
        if not response.snapshots:
            partition = response.partition if response.HasField("partition") else None
            self.snapshots.append(Snapshot(partition, response.topic_id, response.read_offset, own))
        for one in response.snapshots:
            numbers = [own[n] for n in one.key_numbers if n < len(own)] if one.key_numbers else own
            self.snapshots.append(Snapshot(one.partition, one.topic_id, one.read_offset, numbers))


class Keys:
    def __init__(
        self, transport: Transport, topic: str, producer_of: Callable[[str], Producer]
    ) -> None:
        self._transport = transport
        self._topic = topic
        self._producer_of = producer_of

    async def latest(
        self, keys: Sequence[bytes], partition: int | None, deadline: float | None = None
    ) -> list[Record | None]:
        return (await self.look_up(keys, partition, deadline=deadline)).records

    async def read_once(
        self, keys: Sequence[bytes], partition: int | None, bytes_max: int
    ) -> list[Record | None]:
        """Make one attempt for the keys of several callers, and return the records that fit."""

        async def call(name: str) -> GetLatestResponse:
            request = GetLatestRequest(topic=name, keys=keys, max_bytes=bytes_max)
            return await self._transport.attempt("LogService/GetLatest", request, GetLatestResponse)

        response = await call_partition(self._topic, partition, call)
        records: list[Record | None] = []
        common = response.partition
        for result in response.results:
            if not result.HasField("record"):
                records.append(None)
                continue
            # A part of the response would keep the records of all callers in memory.
            own = ConsumedRecord()
            own.CopyFrom(result.record)
            records.append(Record(own, own.partition or common))
        return records

    async def begin(self, keys: Sequence[bytes], partition: int | None) -> Lookup:
        try:
            return await self.look_up(keys, partition, is_one_partition=partition is None)
        except LogError as error:
            raise Layout.of(self._topic, error).required("run transact") from None

    async def look_up(
        self,
        keys: Sequence[bytes],
        partition: int | None,
        is_one_partition: bool = False,
        deadline: float | None = None,
    ) -> Lookup:
        """Make several calls if the records do not fit in one response, the first by `deadline`."""
        read = Lookup(keys, partition is not None)
        same: Snapshot | None = None

        async def call(name: str) -> GetLatestResponse:
            request = GetLatestRequest(
                topic=name,
                keys=keys[len(read.records) :],
                read_offset=same.offset if same else None,
                topic_id=same.topic_id if same else 0,
                one_partition=is_one_partition,
            )
            return await self._transport.call(
                "LogService/GetLatest",
                request,
                GetLatestResponse,
                is_patient=True,
                deadline=deadline,
            )

        while len(read.records) < len(keys):
            try:
                response = await call_partition(self._topic, partition, call)
            except LogError as error:
                if same is None or not (error.reason == "OFFSET_OUT_OF_RANGE" or has_grown(error)):
                    raise
                # A deletion, compaction, retention or growth has passed the snapshot.
                read, same = Lookup(keys, read.is_named), None
                continue
            read.add(response)
            deadline = None
            # The remaining keys of a single partition are read from the same snapshot.
            same = None if response.snapshots else read.snapshots[-1]
        return read

    async def commit(
        self, read: Lookup, records: Sequence[NewRecord], timeout: ConflictTimeout | None = None
    ) -> AppendedAll | None:
        """Return None after a conflict."""
        if not records:
            return AppendedAll(0, 0, {})
        deadline = monotonic() + self._transport.timeout
        name, (partition, topic_id, offset, _) = self._topic, read.snapshots[0]
        if partition is not None:
            name = partition_name(name, partition)
        # A record without a key is deduplicated only in the partition of its ID.
        ids = [record.id for record in records if record.id is not None and not record.key]
        if ids and partition is not None and not read.is_named:
            layout = await self._producer_of(self._topic).find_layout(deadline)
            if read.has_moved(layout):
                return None
            if any(layout.partition_of(b"", id) != partition for id in ids):
                raise self._spanning()
        request = encode_batch(records)
        request.topic_id, request.unchanged_since = topic_id, offset
        request.unchanged_keys.extend(read.keys)
        try:
            response = await self._producer_of(name).send(request, deadline)
        except LogError as error:
            if error.reason in IS_FAILED_CONDITION or self._is_outdated(read, error):
                if timeout is not None:
                    timeout.note(error)
                return None
            if error.reason == "WRONG_PARTITION" and not (read.is_named or error.may_be_done):
                raise self._spanning() from error
            raise
        count = len(records) - len(response.duplicate_records)
        last_offsets = {partition or 0: response.last_offset} if count else {}
        return AppendedAll(count, len(records) - count, last_offsets)

    def _is_outdated(self, read: Lookup, error: LogError) -> bool:
        """Whether nothing was appended because the topic has grown since the keys were read."""
        if error.may_be_done:
            return False
        if error.reason == "WRONG_PARTITION":
            return read.has_moved(Layout(self._topic, count=int(error.metadata["partitionCount"])))
        return error.reason == "PARTITION_REQUIRED" and read.snapshots[0].partition is None

    def _spanning(self) -> LogError:
        message = (
            f'Cannot use these keys and records of topic "{self._topic}" in one call: they belong '
            "to several partitions, and a call is atomic only within one"
        )
        return LogError(message, "invalid_argument", "KEYS_SPAN_PARTITIONS", {"topic": self._topic})

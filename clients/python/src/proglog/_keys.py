"""Reads the latest records of keys, and appends on the condition that they have not changed."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from time import monotonic

from ._conflict_timeout import ConflictTimeout
from ._errors import LogError, in_partition, with_outcome
from ._gen.log_service_pb2 import GetLatestRequest, GetLatestResponse
from ._partitions import Layout, call_partition, has_grown, partition_name
from ._producer import Producer
from ._reasons import IS_FAILED_CONDITION
from ._records import AppendedAll, NewRecord, Record, encode_batch
from ._tasks import gather
from ._transport import Transport

_SEARCHES_MAX = 8
_CALL_KEYS_MAX = 1_000


@dataclass
class Snapshot:
    keys: Sequence[bytes]
    is_named: bool = False
    """The caller has chosen the partition."""
    records: list[Record | None] = field(default_factory=list)
    offset: int | None = None
    topic_id: int = 0
    partition: int | None = None


class Keys:
    def __init__(
        self, transport: Transport, topic: str, producer_of: Callable[[str], Producer]
    ) -> None:
        self._transport = transport
        self._topic = topic
        self._producer_of = producer_of

    async def latest(self, keys: Sequence[bytes], partition: int | None) -> list[Record | None]:
        if not keys:
            return []
        try:
            return (await self._snapshot(keys, partition)).records
        except LogError as error:
            if error.reason == "KEYS_SPAN_PARTITIONS":
                return await self._read_each(int(error.metadata["partitionCount"]), keys)
            return await self._search(Layout.of(self._topic, error), keys)

    async def begin(self, keys: Sequence[bytes], partition: int | None) -> Snapshot:
        try:
            return await self._snapshot(keys, partition)
        except LogError as error:
            raise Layout.of(self._topic, error).required("run transact") from None

    async def commit(
        self, read: Snapshot, records: Sequence[NewRecord], timeout: ConflictTimeout | None = None
    ) -> AppendedAll | None:
        """Return None after a conflict."""
        if not records:
            return AppendedAll(0, 0, {})
        deadline = monotonic() + self._transport.timeout
        name = self._topic
        if read.partition is not None:
            name = partition_name(name, read.partition)
            await self._check_ids(read, records, deadline)
        request = encode_batch(records)
        request.topic_id, request.unchanged_since = read.topic_id, read.offset or 0
        request.unchanged_keys.extend(read.keys)
        try:
            response = await self._producer_of(name).send(request, deadline)
        except LogError as error:
            if error.reason in IS_FAILED_CONDITION:
                if timeout is not None:
                    timeout.note(error)
                return None
            if error.reason == "WRONG_PARTITION" and not read.is_named:
                raise self._spanning() from error
            raise
        count = len(records) - len(response.duplicate_records)
        last_offsets = {read.partition or 0: response.last_offset} if count else {}
        return AppendedAll(count, len(records) - count, last_offsets)

    async def copy_tombstones(
        self, layout: Layout, own: int, tombstones: Sequence[NewRecord], deadline: float
    ) -> None:
        """Append each tombstone to the partitions besides `own` that have its key (ADR 105).

        The originals follow, so that no copy is newer than a later record of its key.
        """
        keys = [record.key for record in tombstones]
        others = (partition for partition in range(layout.count) if partition != own)

        async def copy_to(name: str) -> None:
            copies = tombstones
            try:
                read = await self._read(name, Snapshot(keys, topic_id=layout.topic_id))
                copies = [one for one, found in zip(copies, read.records, strict=True) if found]
            except LogError as error:
                # The caller may not read the keys, or one is too long to be looked up.
                if error.code not in ("permission_denied", "invalid_argument"):
                    raise
            if copies:
                request = encode_batch(copies)
                request.topic_id = layout.topic_id
                await self._producer_of(name).send(request, deadline)

        async def work() -> None:
            for partition in others:
                try:
                    await copy_to(layout.name(partition))
                except LogError as error:
                    # The originals have not been sent, and have other numbers in their batch.
                    named = in_partition(with_outcome(error, False), self._topic, partition)
                    named.metadata.pop("recordNumber", None)
                    raise named from None

        await gather(work() for _ in range(_SEARCHES_MAX))

    async def _check_ids(
        self, read: Snapshot, records: Sequence[NewRecord], deadline: float
    ) -> None:
        """A record without a key is deduplicated only in the partition of its ID."""
        ids = [record.id for record in records if record.id is not None and not record.key]
        if ids and not read.is_named:
            layout = await self._producer_of(self._topic).find_layout(deadline)
            if any(layout.partition_of(b"", id) != read.partition for id in ids):
                raise self._spanning()

    def _spanning(self) -> LogError:
        message = (
            f'Cannot use these keys and records of topic "{self._topic}" in one call: they belong '
            "to several partitions, and a call is atomic only within one"
        )
        return LogError(message, "invalid_argument", "KEYS_SPAN_PARTITIONS", {"topic": self._topic})

    async def _snapshot(self, keys: Sequence[bytes], partition: int | None) -> Snapshot:
        return await call_partition(
            self._topic,
            partition,
            lambda name: self._read(name, Snapshot(keys, is_named=name != self._topic)),
        )

    async def _read(self, name: str, read: Snapshot) -> Snapshot:
        """Fill the snapshot, with several calls if the records do not fit in one response."""
        while len(read.records) < len(read.keys):
            request = GetLatestRequest(
                topic=name,
                keys=read.keys[len(read.records) :][:_CALL_KEYS_MAX],
                read_offset=read.offset,
                topic_id=read.topic_id,
            )
            try:
                response = await self._transport.call(
                    "LogService/GetLatest", request, GetLatestResponse, is_patient=True
                )
            except LogError as error:
                if error.reason != "OFFSET_OUT_OF_RANGE" or read.offset is None:
                    raise
                # A deletion, compaction or retention has passed the snapshot.
                read.records, read.offset = [], None
                continue
            read.offset, read.topic_id = response.read_offset, response.topic_id
            if response.HasField("partition"):
                read.partition = response.partition
                name = partition_name(self._topic, response.partition)
            read.records += (
                Record(one.record, response.partition) if one.HasField("record") else None
                for one in response.results
            )
        return read

    async def _read_each(self, count: int, keys: Sequence[bytes]) -> list[Record | None]:
        """Read each key in its own partition of a topic that is partitioned by key."""
        layout = Layout(self._topic, 0, count)
        groups: dict[int, list[bytes]] = {}
        for key in keys:
            groups.setdefault(layout.partition_of(key, None) or 0, []).append(key)
        found: dict[bytes, Record | None] = {}
        remaining = iter(groups.items())

        async def work() -> None:
            for partition, own in remaining:
                try:
                    read = await self._read(layout.name(partition), Snapshot(own))
                except LogError as error:
                    raise in_partition(error, self._topic, partition) from None
                found.update(zip(own, read.records, strict=True))

        await gather(work() for _ in range(_SEARCHES_MAX))
        return [found[key] for key in keys]

    async def _search(self, layout: Layout, keys: Sequence[bytes]) -> list[Record | None]:
        """Find the record of each key with the latest append time in any partition."""
        latest: list[Record | None] = [None] * len(keys)
        partitions = iter(range(layout.count))

        async def search() -> None:
            for partition in partitions:
                try:
                    read = Snapshot(keys, topic_id=layout.topic_id)
                    await self._read(layout.name(partition), read)
                except LogError as error:
                    raise in_partition(error, self._topic, partition) from None
                for at, (new, old) in enumerate(zip(read.records, latest, strict=True)):
                    if new and (not old or (new.time, partition) > (old.time, old.partition)):
                        latest[at] = new

        try:
            await gather(search() for _ in range(_SEARCHES_MAX))
        except LogError as error:
            if not has_grown(error):
                raise
            return await self._search(Layout.of(self._topic, error), keys)
        return latest

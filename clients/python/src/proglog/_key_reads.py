"""How a transaction reads keys: from a server, or from the records that a test has given."""

from collections.abc import Sequence
from typing import NamedTuple

from ._errors import LogError
from ._gen.log_service_pb2 import ConsumeResponse
from ._gen.record_pb2 import READ_CONSISTENCY_LINEARIZABLE
from ._keys import Keys
from ._partitions import Layout, call_partition, partition_name
from ._records import Record
from ._selection import CONSUME, OMITTED, Selection
from ._tasks import gather
from ._transport import Transport

_SEARCHES_MAX = 8
_PAGE_RECORDS_MAX = 10_000


class Source(NamedTuple):
    """A topic, or the partition of it that the caller has chosen."""

    transport: Transport
    reader: Keys
    topic: str
    partition: int | None


class KeyState(NamedTuple):
    """What a read has found out about a key in one partition."""

    source: Source
    key: bytes
    partition: int | None
    """It is None unless the topic is partitioned."""
    topic_id: int
    since: int
    last: Record | None
    is_partial: bool = False
    """The read began after the key's last record, if there is one."""

    @property
    def is_named(self) -> bool:
        """The request has named the partition, so the key may also have records in others."""
        return self.source.partition is not None and self.partition is not None


class ServerReads:
    async def states(self, source: Source, keys: Sequence[bytes]) -> list[KeyState]:
        """A topic that is partitioned by client gives a state for each key in each partition."""
        parts: dict[int | None, list[bytes]] = {}
        try:
            found = await source.reader.begin(keys, source.partition)
        except LogError as error:
            if error.reason == "PARTITION_REQUIRED" and source.partition is None:
                return await self._search(source, keys, Layout.of(source.topic, error).count)
            if error.reason != "KEYS_SPAN_PARTITIONS":
                raise
            layout = Layout(source.topic, count=int(error.metadata["partitionCount"]))
            for key in keys:
                parts.setdefault(layout.partition_of(key, None), []).append(key)
            if len(parts) == 1:
                raise
            return await self._read_all([(source, part) for part in parts.values()])
        return [
            KeyState(source, key, found.partition, found.topic_id, found.offset or 0, last)
            for key, last in zip(keys, found.records, strict=True)
        ]

    async def _search(self, source: Source, keys: Sequence[bytes], count: int) -> list[KeyState]:
        return await self._read_all([(source._replace(partition=n), keys) for n in range(count)])

    async def _read_all(self, parts: Sequence[tuple[Source, Sequence[bytes]]]) -> list[KeyState]:
        states: list[KeyState] = []
        rest = iter(parts)

        async def read() -> None:
            for source, keys in rest:
                states.extend(await self.states(source, keys))

        await gather(read() for _ in range(_SEARCHES_MAX))
        return states

    async def history(
        self, source: Source, key: bytes, start: int
    ) -> tuple[list[Record], KeyState]:
        """Read the records of a key in one partition, from an offset on."""
        selection = Selection(source.topic, key, OMITTED, None)
        request = selection.request(
            source.topic,
            0,
            consistency=READ_CONSISTENCY_LINEARIZABLE,
            max_records=_PAGE_RECORDS_MAX,
        )
        request.offset, request.require_uncompacted = start, True

        async def consume(name: str) -> ConsumeResponse:
            request.topic = name
            return await source.transport.call(CONSUME, request, ConsumeResponse, is_patient=True)

        page = await call_partition(source.topic, source.partition, consume)
        partition = page.partition if page.HasField("partition") else None
        name = source.topic if partition is None else partition_name(source.topic, partition)
        request.topic_id, end = page.topic_id, page.high_watermark
        records: list[Record] = []
        while True:
            records += (Record(one, partition or 0) for one in page.records)
            since = page.resume_offset
            if since >= end:
                break
            request.offset, request.clean_offset = since, page.clean_offset
            page = await consume(name)
        last = records[-1] if records else None
        is_partial = last is None and start > 0
        return records, KeyState(source, key, partition, request.topic_id, since, last, is_partial)


class GivenReads:
    def __init__(self) -> None:
        self.records: dict[str, list[Record]] = {}
        """The records of each topic."""

    def state(self, source: Source, key: bytes) -> KeyState:
        records = self.records.get(source.topic, [])
        last = next((one for one in reversed(records) if one.key == key), None)
        return KeyState(source, key, None, 0, len(records), last)

    async def states(self, source: Source, keys: Sequence[bytes]) -> list[KeyState]:
        return [self.state(source, key) for key in keys]

    async def history(
        self, source: Source, key: bytes, start: int
    ) -> tuple[list[Record], KeyState]:
        records = self.records.get(source.topic, [])[start:]
        return [one for one in records if one.key == key], self.state(source, key)

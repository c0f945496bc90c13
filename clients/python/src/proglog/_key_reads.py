"""How a transaction reads keys: from a server, or from the records that a test has given."""

from collections.abc import Sequence
from typing import NamedTuple

from ._errors import LogError
from ._gen.log_service_pb2 import ConsumeResponse
from ._gen.record_pb2 import READ_CONSISTENCY_LINEARIZABLE
from ._keys import Keys
from ._partitions import call_partition, partition_name
from ._records import Record
from ._selection import CONSUME, OMITTED, Selection
from ._transport import Transport

_PAGE_RECORDS_MAX = 10_000


class Source(NamedTuple):
    """A topic, or the partition of it that the caller has chosen."""

    transport: Transport
    reader: Keys
    topic: str
    partition: int | None
    is_part: bool = False
    """The library has chosen the partition, and covers the others itself."""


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
        """A topic that is partitioned by client gives a state for each key in each partition.

        Only the one with the key's latest record then has a last record.
        """
        found = await source.reader.look_up(keys, source.partition, source.is_part)
        is_spread = len({one.partition for one in found.snapshots}) > 1
        states = []
        for partition, topic_id, offset, numbers in found.snapshots:
            own = source._replace(partition=partition) if is_spread else source
            for at in numbers:
                record = found.records[at]
                last = record if record and record.partition == (partition or 0) else None
                states.append(KeyState(own, keys[at], partition, topic_id, offset, last))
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
        request.one_partition = source.partition is None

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

    def check(self, source: Source, key: bytes, offset: int | None) -> None:
        """Do for a test what the server does with an expectation."""
        last = self.state(source, key).last
        found = last.offset if last else None
        if found == offset or (offset is None and last and last.is_deletion):
            return
        has, expected = (
            "no record" if n is None else f"a last record at offset {n}" for n in (found, offset)
        )
        message = (
            f"Cannot commit the transaction: key {key[:100].decode(errors='replace')!r} of topic "
            f'"{source.topic}" has {has}, but {expected} was expected'
        )
        metadata = {"topic": source.topic} | ({} if found is None else {"lastOffset": str(found)})
        raise LogError(message, "failed_precondition", "OFFSET_MISMATCH", metadata)

    async def states(self, source: Source, keys: Sequence[bytes]) -> list[KeyState]:
        return [self.state(source, key) for key in keys]

    async def history(
        self, source: Source, key: bytes, start: int
    ) -> tuple[list[Record], KeyState]:
        records = self.records.get(source.topic, [])[start:]
        return [one for one in records if one.key == key], self.state(source, key)

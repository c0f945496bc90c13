"""Deletes keys in every partition that has them (ADR 105)."""

import math
from dataclasses import dataclass
from time import monotonic

from ._arguments import Data, Duration, to_flag, to_seconds
from ._errors import LogError, in_partition
from ._gen.log_service_pb2 import ListKeysRequest, ListKeysResponse
from ._gen.record_pb2 import READ_CONSISTENCY_LINEARIZABLE
from ._gen.topic_service_pb2 import EraseDeletedKeysRequest, EraseDeletedKeysResponse
from ._partitions import Layout, partition_name
from ._producer import Producer
from ._reasons import NEEDS_SMALLER_BATCH
from ._records import NewRecord, encode_batch
from ._selection import OMITTED, Selection
from ._tasks import gather
from ._transport import Transport

_PAGE_KEYS = 1_000
_PARTITIONS_AT_ONCE = 8
# Each call also covers the tombstones since the previous one, so short calls might never succeed.
_ERASURE_CALL_SECONDS = 600.0


@dataclass(frozen=True)
class DeletedKeys:
    """The result of `delete_keys`."""

    count: int
    """The number of keys. A key counts once for each partition that had it."""
    keeps_history: bool
    """Their earlier records stay readable, because the topic has `erase_deleted_keys=False`."""


class KeyDeletion:
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    def __init__(
        self,
        transport: Transport,
        topic: str,
        key: Data,
        key_prefix: Data,
        erase: bool,
        erase_timeout: Duration | None,
    ) -> None:
        if key is OMITTED and key_prefix is OMITTED:
            raise TypeError("pass either key or key_prefix")
        self._selection = Selection(topic, key, key_prefix, None)
        self._erases = to_flag(erase, "erase")
        self._erase_seconds = (
            math.inf if erase_timeout is None else to_seconds(erase_timeout, "erase_timeout")
        )
        self._transport = transport
        self._keys_max = _PAGE_KEYS
        self._count = 0
        self._keeps_history = False

    async def run(self) -> DeletedKeys:
        topic = self._selection.topic
        layout = Layout(topic)
        while True:
            try:
                await self._delete_in_all(layout)
                break
            except LogError as error:
                # After a growth, or when compaction has overtaken a list, it lists again.
                if error.reason != "OFFSET_OUT_OF_RANGE":
                    before, layout = layout, Layout.of(topic, error)
                    if layout == before:
                        raise
        if self._erases:
            key, is_prefix = self._selection.key, self._selection.is_prefix
            await self._transport.call(
                "TopicService/EraseDeletedKeys",
                EraseDeletedKeysRequest(
                    topic=topic, key=b"" if is_prefix else key, key_prefix=key if is_prefix else b""
                ),
                EraseDeletedKeysResponse,
                is_patient=True,
                wait=_ERASURE_CALL_SECONDS,
                deadline=monotonic() + self._erase_seconds,
            )
        return DeletedKeys(self._count, self._keeps_history)

    async def _delete_in_all(self, layout: Layout) -> None:
        partitions = iter(range(layout.count))

        async def work() -> None:
            for partition in partitions:
                name = layout.name(partition)
                try:
                    await self._delete_in(name, layout.topic_id)
                except LogError as error:
                    if layout.count == 1:
                        raise
                    raise in_partition(error, layout.topic, partition) from None

        await gather(work() for _ in range(_PARTITIONS_AT_ONCE))

    async def _delete_in(self, name: str, topic_id: int) -> None:
        key, is_prefix = self._selection.key, self._selection.is_prefix
        request = ListKeysRequest(
            topic=name,
            topic_id=topic_id,
            key=b"" if is_prefix else key,
            key_prefix=key if is_prefix else b"",
            deletable=True,
            page_size=_PAGE_KEYS,
            # Any other list would omit the keys behind an open transaction.
            consistency=READ_CONSISTENCY_LINEARIZABLE,
        )
        producer: Producer | None = None
        while True:
            page = await self._transport.call(
                "LogService/ListKeys", request, ListKeysResponse, is_patient=request.topic_id != 0
            )
            if page.HasField("partition"):
                request.topic = partition_name(self._selection.topic, page.partition)
            request.topic_id, request.page_token = page.topic_id, page.next_page_token
            if page.records:
                producer = producer or Producer(self._transport, request.topic)
                await self._remove(producer, page)
            self._keeps_history |= page.keeps_history
            if not page.next_page_token:
                return

    async def _remove(self, producer: Producer, page: ListKeysResponse) -> None:
        """Halve the batches for as long as the server finds them too large."""
        keys = [one.record.key for one in page.records]
        while part := keys[: self._keys_max]:
            batch = encode_batch(map(NewRecord.tombstone, part))
            batch.topic_id = page.topic_id
            try:
                await producer.send(batch, monotonic() + self._transport.timeout)
            except LogError as error:
                if error.may_be_done or len(part) == 1 or error.reason not in NEEDS_SMALLER_BATCH:
                    raise
                self._keys_max = (len(part) + 1) // 2
            else:
                del keys[: len(part)]
                self._count += len(part)

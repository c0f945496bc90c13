"""Lists, retries and skips the dead letters of a consumer group."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal, TypeAlias

from ._arguments import COUNT_MAX, to_count, to_partition
from ._gen import group_service_pb2 as pb
from ._partitions import call_partition
from ._records import Record
from ._transport import Transport

_PAGE_SIZE = 1_000
_OFFSETS_MAX = 10_000


@dataclass(frozen=True)
class DeadLetter:
    """A record that a consumer group has given up."""

    offset: int
    partition: int
    attempts: int
    reason: str
    """What the handler raised, cut to 200 bytes, or a note that the lease expired."""
    record: Record | None
    """None if the record has been removed, or the server is older than 0.5.0."""


Letters: TypeAlias = Iterable[DeadLetter] | Literal["all"]
Selection: TypeAlias = list[DeadLetter] | None


def to_selection(letters: Letters) -> Selection:
    """Return None for all dead letters."""
    if letters == "all":
        return None
    if isinstance(letters, Iterable) and not isinstance(letters, str):
        selection = list(letters)
        if all(isinstance(letter, DeadLetter) for letter in selection):
            return selection
    raise TypeError('expected dead letters from list_dead_letters(), or "all"')


class DeadLetters:
    def __init__(self, transport: Transport, topic: str, group: str) -> None:
        self._transport = transport
        self._topic, self._group = topic, group

    async def find(self, limit: int | None, partition: int | None) -> list[DeadLetter]:
        count = COUNT_MAX if limit is None else to_count(limit, "limit")
        only = to_partition(partition)
        return await call_partition(
            self._topic, only, lambda name: self._list(name, count, True, only or 0)
        )

    async def retry(self, letters: Selection) -> int:
        if letters is None:
            return await self._settle("RetryAside", self._topic, [])
        return await self._settle_each("RetryAside", letters)

    async def skip(self, letters: Selection) -> int:
        if letters is None:
            letters = await self._list(self._topic, COUNT_MAX, False, 0)
        return await self._settle_each("SkipAside", letters)

    async def _list(
        self, name: str, limit: int, has_records: bool, partition: int
    ) -> list[DeadLetter]:
        request = pb.ListAsideRequest(
            topic=name, group=self._group, include_records=has_records, include_partitions=True
        )
        letters: list[DeadLetter] = []
        while len(letters) < limit:
            request.page_size = min(_PAGE_SIZE, limit - len(letters))
            method = "GroupService/ListAside"
            page = await self._transport.call(method, request, pb.ListAsideResponse)
            for one in page.records:
                own = one.partition or partition
                record = Record(one.record, own) if one.HasField("record") else None
                letters.append(DeadLetter(one.offset, own, one.attempts, one.reason, record))
            if not page.next_page_token:
                break
            request.page_token = page.next_page_token
        return letters

    async def _settle_each(self, method: str, letters: list[DeadLetter]) -> int:
        """Make no call without offsets, which would select all dead letters."""
        by_partition: dict[int, list[int]] = {}
        for letter in letters:
            by_partition.setdefault(letter.partition, []).append(letter.offset)

        async def settle(partition: int, offsets: list[int]) -> int:
            return await call_partition(
                self._topic, partition, lambda name: self._settle(method, name, offsets)
            )

        count = 0
        for partition, offsets in by_partition.items():
            for at in range(0, len(offsets), _OFFSETS_MAX):
                count += await settle(partition, offsets[at : at + _OFFSETS_MAX])
        return count

    async def _settle(self, method: str, name: str, offsets: list[int]) -> int:
        request = getattr(pb, f"{method}Request")(topic=name, group=self._group, offsets=offsets)
        response: pb.RetryAsideResponse | pb.SkipAsideResponse = await self._transport.call(
            f"GroupService/{method}", request, getattr(pb, f"{method}Response"), is_repeatable=False
        )
        return response.count

"""Merges partitions from their newest records to their oldest, for lists and pages."""

import heapq
from collections import deque
from collections.abc import Sequence

from ._errors import LogError, in_partition
from ._gen.record_pb2 import ConsumedRecord
from ._records import Record
from ._tasks import gather


class Descent:
    """The records of one partition, newest first."""

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.records: deque[ConsumedRecord] = deque()
        self.has_more = True

    async def fetch(self) -> None:
        """Add the next response, which may have no records although more follow."""
        raise NotImplementedError


async def fill(topic: str, descents: Sequence[Descent]) -> None:
    """Fetch until each partition has a record or has ended."""

    async def fill_one(descent: Descent) -> None:
        try:
            while descent.has_more and not descent.records:
                await descent.fetch()
        except LogError as error:
            if len(descents) == 1:
                raise
            raise in_partition(error, topic, descent.partition) from None

    await gather(fill_one(one) for one in descents if one.has_more and not one.records)


def take(descents: Sequence[Descent], count: int) -> list[Record]:
    """Take up to `count` records after `fill`, until a partition needs its next response."""

    def entry(descent: Descent) -> tuple[int, int, Descent]:
        return -descent.records[0].append_time_unix_us, -descent.partition, descent

    ready = [entry(one) for one in descents if one.records]
    heapq.heapify(ready)
    taken: list[Record] = []
    while ready and len(taken) < count:
        *_, descent = heapq.heappop(ready)
        taken.append(Record(descent.records.popleft(), descent.partition))
        if descent.records:
            heapq.heappush(ready, entry(descent))
        elif descent.has_more:
            break
    return taken

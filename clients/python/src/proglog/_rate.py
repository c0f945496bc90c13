"""The rate limit of a worker.

There is a permit for each record of a period. A member reserves permits before it asks for records,
so it holds no record that would have to wait. A permit returns one period after its record began.
"""

import asyncio

from ._arguments import Duration, to_count, to_positive_seconds


class RateLimit:
    def __init__(self, limit: tuple[int, Duration]) -> None:
        if not isinstance(limit, tuple | list) or len(limit) != 2:
            raise TypeError(f"rate_limit must be a pair of records and period, not {limit!r}")
        self._free = to_count(limit[0], "the records of rate_limit", 1)
        self._period = to_positive_seconds(limit[1], "the period of rate_limit")
        # The free permits and the reserved ones.
        self.unspent = self._free
        self._line = asyncio.Lock()
        self._returned = asyncio.Event()

    async def take(self, count: int) -> int:
        """Wait for at least one permit, and take up to `count`."""
        async with self._line:
            while not self._free:
                self._returned.clear()
                await self._returned.wait()
            count = min(count, self._free)
            self._free -= count
            return count

    def give(self, count: int) -> None:
        self._free += count
        self._returned.set()

    def spend(self, count: int) -> None:
        """Use permits that were taken. They return after a period."""

        def restore() -> None:
            self.unspent += count
            self.give(count)

        self.unspent -= count
        asyncio.get_running_loop().call_later(self._period, restore)


class Permits:
    """The permits of one member."""

    def __init__(self, limit: RateLimit | None) -> None:
        self._limit = limit
        self._held = 0

    @property
    def may_wait(self) -> bool:
        return self._limit is not None and not self._held

    def is_limit_reached(self) -> bool:
        return self._limit is not None and not self._limit.unspent

    async def reserve(self, count: int) -> int:
        """Return how many of `count` records may begin, which is at least one."""
        if self._limit is None:
            return count
        self._held = self._held or await self._limit.take(count)
        return min(count, self._held)

    def keep(self, count: int) -> None:
        """Give the other permits back unused."""
        if self._limit is not None and self._held > count:
            self._limit.give(self._held - count)
            self._held = count

    def spend(self, count: int) -> int:
        """Use the permits for up to `count` records, and return their number."""
        if self._limit is not None:
            count = min(count, self._held)
            self._held -= count
            self._limit.spend(count)
        return count

"""Reads the records before a position, newest first."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from ._arguments import to_count
from ._cursor import parse_cursor
from ._gen.log_service_pb2 import ConsumeRequest, ConsumeResponse, ListKeysResponse
from ._gen.record_pb2 import READ_CONSISTENCY_LINEARIZABLE, READ_DIRECTION_NEWEST_FIRST
from ._partitions import call_partition
from ._reader import PAGE_BYTES_MIN
from ._records import Record
from ._selection import CONSUME, Selection
from ._transport import Transport

_LIMIT_MAX = 1_000

# Some records, and the cursor or page token after them, which is None at the end.
type Fetched = tuple[list[Record], str | None]


@dataclass(frozen=True)
class Page[V = Any]:
    """The result of `read_page`."""

    records: list[Record[V]]
    """Newest first. There are fewer than the limit only on the last page."""
    older: str | None
    """Pass it as `before` to get the next page. It is None if there is no older record."""
    cursor: str
    """Where the page began. A read from it returns exactly the records after the page."""


async def fill_page(
    at: str | None, limit: int, fetch: Callable[[str | None, int], Awaitable[Fetched]]
) -> Fetched:
    """Fetch `limit` records, or all that remain. A position is returned only if a record follows.

    `fetch` may return no records although more follow.
    """
    page: list[Record] = []
    while True:
        records, after = await fetch(at, max(limit - len(page), 1))
        if records and len(page) == limit:
            return page, at
        page += records
        if (at := after) is None:
            return page, None


def decode_page(response: ConsumeResponse | ListKeysResponse) -> list[Record]:
    """The records name their partitions if the response covers several."""
    return [Record(one, one.partition or response.partition) for one in response.records]


class PageRead:
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    def __init__(
        self, transport: Transport, selection: Selection, before: str | int | None, limit: int
    ) -> None:
        self._before: str | None = None
        self._offset: int | None = None
        if isinstance(before, str):
            parse_cursor(before, "before must be an offset or a whole cursor")
            self._before = before
        elif before is not None:
            self._offset = to_count(before, "before")
        self._limit = to_count(limit, "limit", 1, _LIMIT_MAX)
        self._transport = transport
        self._selection = selection
        self._start = ""

    async def run(self) -> Page[Any]:
        records, older = await fill_page(self._before, self._limit, self._fetch)
        return Page(records, older, self._start)

    async def _fetch(self, cursor: str | None, count: int) -> Fetched:
        selection = self._selection
        request = ConsumeRequest(
            key=selection.key,
            key_is_prefix=selection.is_prefix,
            direction=READ_DIRECTION_NEWEST_FIRST,
            cursor=cursor,
            offset=None if cursor else self._offset,
            max_records=count,
            max_bytes=PAGE_BYTES_MIN,
        )
        # Only a page from the end needs to know the true one.
        if cursor is None and self._offset is None:
            request.consistency = READ_CONSISTENCY_LINEARIZABLE

        async def call(name: str) -> ConsumeResponse:
            request.topic = name
            # The first request fails at once if no server responds, which may mean a wrong address.
            return await self._transport.call(
                CONSUME, request, ConsumeResponse, is_patient=bool(self._start)
            )

        response = await call_partition(selection.topic, selection.partition, call)
        self._start = self._start or response.start_cursor
        return decode_page(response), None if response.at_end else response.cursor

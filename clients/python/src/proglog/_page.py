"""Reads the records before a position, newest first."""

from dataclasses import dataclass
from typing import Any

from ._arguments import to_count
from ._cursor import Cursor, Position, format_cursor, parse_cursor
from ._errors import LogError, in_partition
from ._gen.log_service_pb2 import ConsumeRequest, ConsumeResponse
from ._gen.record_pb2 import READ_CONSISTENCY_LINEARIZABLE, READ_DIRECTION_NEWEST_FIRST
from ._newest_first import Descent, fill, take
from ._partitions import Layout, call_partition, has_grown, partition_name
from ._reader import PAGE_BYTES_MIN, PAGES_BYTES
from ._records import Record
from ._selection import CONSUME, Consume, Selection
from ._tasks import gather
from ._transport import Transport

_LIMIT_MAX = 1_000
_END = {"last_records": 0, "consistency": READ_CONSISTENCY_LINEARIZABLE}


@dataclass(frozen=True)
class Page[V = Any]:
    """The result of `read_page`."""

    records: list[Record[V]]
    """Newest first. There are fewer than the limit only on the last page."""
    older: str | None
    """Pass it as `before` to get the next page. It is None if there is no older record."""
    cursor: str
    """Where the page began. A read from it returns exactly the records after the page."""


class _Older(Descent):
    def __init__(self, partition: int, request: ConsumeRequest, consume: Consume) -> None:
        super().__init__(partition)
        self._request, self._consume = request, consume
        self.has_more = request.offset > 0

    async def fetch(self) -> None:
        response = await self._consume(self._request)
        self.records.extend(response.records)
        self._request.offset = response.resume_offset
        self.has_more = response.resume_offset > 0


class PageRead:
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    def __init__(
        self, transport: Transport, selection: Selection, before: str | int | None, limit: int
    ) -> None:
        self._cursor: Cursor | None = None
        self._offset: int | None = None
        if isinstance(before, str):
            self._cursor = parse_cursor(before, "before must be an offset or a whole cursor")
        elif before is not None:
            self._offset = to_count(before, "before")
        self._limit = to_count(limit, "limit", 1, _LIMIT_MAX)
        self._transport = transport
        self._selection = selection
        self._has_begun = False

    async def run(self) -> Page[Any]:
        while True:
            try:
                return await self._read(*await self._locate())
            except LogError as error:
                if not has_grown(error):
                    raise
                grown = Layout.of(self._selection.topic, error)
                self._cursor = self._cursor and self._cursor.extended(grown.topic_id, grown.count)

    async def _locate(self) -> tuple[Cursor, dict[int, str]]:
        """Return where the page begins, and the names of the partitions that it covers."""
        selection, cursor, topic = self._selection, self._cursor, self._selection.topic
        if cursor is not None and len(cursor.positions) > 1:
            only = await selection.partition_in(cursor, self._consume)
            layout = Layout(topic, cursor.topic_id, len(cursor.positions))
            layout.check(only or 0)
            numbers = range(layout.count) if only is None else [only]
            return cursor, {number: layout.name(number) for number in numbers}
        topic_id = cursor.topic_id if cursor else 0
        # With a given position, the request only finds the partition.
        start = _END if cursor is None and self._offset is None else {"last_records": 0}
        try:
            end = await call_partition(
                topic, selection.partition, lambda name: self._probe(name, topic_id, **start)
            )
        except LogError as error:
            if has_grown(error):
                raise
            layout = Layout.of(topic, error)
        else:
            name = partition_name(topic, end.partition) if end.HasField("partition") else topic
            position = _start_of(end) if self._offset is None else (self._offset, 0)
            return cursor or Cursor(end.topic_id, [position]), {end.partition: name}
        if cursor is not None:
            raise selection.refuse_single(cursor, layout)
        if self._offset is not None:
            advice = "pass a cursor, or the argument partition"
            raise layout.required("read before an offset", advice)
        names = {number: layout.name(number) for number in range(layout.count)}
        ends = await gather(
            self._resolve(number, name, layout.topic_id, **_END) for number, name in names.items()
        )
        return Cursor(layout.topic_id, ends), names

    async def _read(self, start: Cursor, names: dict[int, str]) -> Page[Any]:
        topic, is_merged = self._selection.topic, len(start.positions) > 1

        async def descend(partition: int, name: str) -> _Older:
            position = start.positions[partition if is_merged else 0]
            if position is None and start.time_us:
                position = await self._resolve(
                    partition,
                    name,
                    start.topic_id,
                    append_time_unix_us=start.time_us,
                    include_open_transactions=start.includes_open,
                )
            request = self._selection.request(
                name,
                start.topic_id,
                offset=position[0] if position else 0,
                direction=READ_DIRECTION_NEWEST_FIRST,
                # One more record shows whether the page is the last.
                max_records=self._limit + 1,
                max_bytes=min(PAGE_BYTES_MIN, PAGES_BYTES // len(names)),
            )
            return _Older(partition, request, self._consume)

        descents = await gather(descend(*one) for one in names.items())
        records: list[Record] = []
        while True:
            await fill(topic, descents)
            taken = take(descents, self._limit - len(records))
            if not taken:
                break
            records += taken
        older: list[Position] = [None] * len(start.positions)
        for one in descents:
            if one.records:
                older[one.partition if is_merged else 0] = (one.records[0].offset + 1, 0)
        text = format_cursor(Cursor(start.topic_id, older)) if any(older) else None
        return Page(records, text, format_cursor(start))

    async def _resolve(self, partition: int, name: str, topic_id: int, **start: Any) -> Position:
        try:
            return _start_of(await self._probe(name, topic_id, **start))
        except LogError as error:
            raise in_partition(error, self._selection.topic, partition) from None

    async def _probe(self, name: str, topic_id: int, **start: Any) -> ConsumeResponse:
        """Read forwards, because a backward read does not tell at which offset it has begun."""
        return await self._consume(self._selection.request(name, topic_id, max_records=1, **start))

    async def _consume(self, request: ConsumeRequest) -> ConsumeResponse:
        # The first request fails at once if no server responds, which may mean a wrong address.
        is_patient, self._has_begun = self._has_begun, True
        return await self._transport.call(CONSUME, request, ConsumeResponse, is_patient=is_patient)


def _start_of(response: ConsumeResponse) -> Position:
    offset = response.records[0].offset if response.records else response.resume_offset
    return offset, response.clean_offset

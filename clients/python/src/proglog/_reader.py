"""Reads a topic page by page, and follows it with long polls.

Partitions are merged by append time. The merge waits for a page that is on its way. For a partition
that fails or is slow, it waits only if the order of a key depends on that. Each partition has at
most one page and one call, and calls start only while the program waits for records, so an
abandoned read does no work.
"""

import asyncio
import heapq
import math
import time
from collections import deque
from dataclasses import dataclass, field
from datetime import datetime
from time import monotonic
from typing import Any

from ._arguments import Start, start_fields, to_count, to_flag, to_micros
from ._cursor import Cursor, PageCursors, Position, parse_cursor
from ._errors import LogError, in_partition
from ._gen.log_service_pb2 import ConsumeRequest, ConsumeResponse
from ._gen.record_pb2 import (
    READ_CONSISTENCY_COMMITTED,
    READ_CONSISTENCY_LINEARIZABLE,
    READ_DIRECTION_NEWEST_FIRST,
    ConsumedRecord,
)
from ._link_window import LinkWindow
from ._partitions import Layout, call_partition, has_grown
from ._records import Record
from ._selection import CONSUME, Selection
from ._tasks import Tasks, gather
from ._transport import Outage, Transport

_WAIT_SECONDS = 5
# With many partitions, polls last longer, so that an idle read makes about this many per second.
_IDLE_POLLS_PER_SECOND = 32
# If no awaited page arrives for this time, the other partitions continue without it.
_PATIENCE_SECONDS = 1.0
# One page of every partition has about this size.
PAGES_BYTES = 16 * 2**20
PAGE_BYTES_MIN = 500_000
_RECORD_OVERHEAD_BYTES = 128

# `Read.next_page` returns this very list in place of a page when the read has caught up.
CAUGHT_UP: list[Record] = []
# It returns this one if only the cursor has moved, and `_reports_moves` asks for that.
MOVED: list[Record] = []


@dataclass(eq=False)
class _Feed:
    """The records of one partition that wait for the program."""

    partition: int
    name: str
    topic_id: int
    start: dict[str, Any]
    clean_offset: int = 0
    end: int | None = None
    first_end: int | None = None
    """The high watermark of its first response, or 0 if it begins there."""
    split_offset: int = 0
    is_past_split: bool = False
    records: deque[ConsumedRecord] = field(default_factory=deque)
    is_behind: bool = True
    is_done: bool = False
    is_fetching: bool = False
    outage: Outage | None = None
    window: LinkWindow = field(default_factory=lambda: LinkWindow(PAGE_BYTES_MIN))


class Source:
    """Supplies the records or batches of an iteration."""

    def __init__(self) -> None:
        self.follows = self.is_open = self.is_closed = False
        self._stopped: asyncio.Future[None] | None = None

    async def next_page(self) -> list[Any]:
        """Return the next items, or none at the end."""
        raise NotImplementedError

    def stopped(self) -> asyncio.Future[None]:
        """Return a future that is done once the source is closed."""
        self._stopped = self._stopped or asyncio.get_running_loop().create_future()
        return self._stopped

    def close(self) -> None:
        self.stopped().cancel()


class Read(Source):
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    _reports_moves = False

    def __init__(
        self,
        transport: Transport,
        selection: Selection,
        start: Start,
        until: int | datetime | None,
        follows: bool,
        reports_caught_up: bool = False,
    ) -> None:
        super().__init__()
        is_cursor = isinstance(start, str) and start not in ("start", "end")
        self._cursor = parse_cursor(str(start)) if is_cursor else None
        self._start = {} if is_cursor else start_fields(start)
        self._selection = selection
        self._partition = selection.partition
        self.follows = to_flag(follows, "follow")
        self._until_offset = self._until_us = math.inf
        if isinstance(until, datetime):
            self._until_us = to_micros(until, "until")
        elif until is not None:
            self._until_offset = to_count(until, "until")
        self._has_until = until is not None
        if self._has_until and self.follows:
            raise TypeError("pass either until or follow, not both")
        self._transport = transport
        self._topic = selection.topic
        self._feeds: list[_Feed] = []
        self._reports_caught_up = reports_caught_up
        # The first high watermark of each partition, and the partitions that were read up to it.
        self._first_ends: dict[int, int] = {}
        self._reached: set[int] = set()
        self._topic_id = 0
        self._time_us = 0
        self._includes_open = self._has_grown = self._is_before_split = False
        self._past_split_count = 0
        self._positions: list[Position] = [None]
        self._reported: Cursor | None = None
        self._awaited: set[_Feed] = set()
        self._failure: Exception | None = None
        self._changed = asyncio.Event()
        self._fetches = Tasks()

    async def next_page(self) -> list[Any]:
        while True:
            try:
                return await self._next_page()
            except LogError as error:
                if not has_grown(error):
                    raise
                await self._prepare_for(Layout.of(self._topic, error))

    async def _prepare_for(self, grown: Layout) -> None:
        """Extend the position of the read by the partitions that were added."""
        self._selection.is_by_key, self._has_grown = grown.is_by_key, True
        if self.is_open:
            self._start_at(self._mark().extended(grown), self._selection.partition_after(grown))
        elif self._cursor is not None:
            if grown.is_by_key and len(self._cursor.positions) == 1:
                await self._selection.check_before_split(self._cursor, self._first_call)
            self._cursor = self._cursor.extended(grown)
        self._failure = None
        self._awaited.clear()

    async def _next_page(self) -> list[Record]:
        try:
            if not self.is_open:
                await self._open()
                self.is_open = True
            if self._until_offset < math.inf and len(self._feeds) > 1:
                is_by_key = self._selection.is_by_key
                layout = Layout(self._topic, self._topic_id, len(self._feeds), is_by_key)
                advice = "pass a datetime, or the argument partition"
                raise layout.required("read until an offset", advice)
            while True:
                self._changed.clear()
                if self._failure is not None:
                    raise self._failure
                if self._is_caught_up():
                    self._reports_caught_up = False
                    return CAUGHT_UP
                self._fetch_all()
                has_records = any(feed.records for feed in self._feeds)
                if not self._awaited and not any(map(self._is_needed, self._feeds)):
                    if has_records:
                        return self._merge()
                    if self._reports_moves and self._mark() != self._reported:
                        return MOVED
                if not has_records and all(feed.is_done for feed in self._feeds):
                    return []
                try:
                    patience = _PATIENCE_SECONDS if self._awaited else None
                    await asyncio.wait_for(self._changed.wait(), patience)
                except TimeoutError:
                    self._awaited.clear()
        except Exception:
            self._fetches.cancel()
            raise

    def _is_needed(self, feed: _Feed) -> bool:
        """Whether the partition may have an earlier record of a key that another one has.

        A follower that has caught up needs none: a key then moves only when the topic grows.
        After a split, the cursors of later records could otherwise be before that split, and would
        then not cover those records.
        """
        if (self._selection.is_by_key and not self._has_grown) or feed.records or feed.is_done:
            return False
        end = feed.first_end
        return not self.follows or end is None or feed.start.get("offset", 0) < end

    def close(self) -> None:
        self._fetches.cancel()
        super().close()

    async def _open(self) -> None:
        cursor = self._cursor
        if cursor is not None and len(cursor.positions) > 1:
            return await self._resume_all(cursor)
        try:
            return await self._open_one(cursor)
        except LogError as error:
            if has_grown(error):
                raise
            layout = Layout.of(self._topic, error)
        if cursor is not None:
            raise self._selection.refuse_single(cursor, layout)
        if "offset" in self._start:
            raise layout.required("read from an offset", "pass a cursor, or the argument partition")
        self._selection.is_by_key = layout.is_by_key
        last = self._start.get("last_records")
        self._topic_id, self._positions = layout.topic_id, [None] * layout.count
        self._time_us = self._start.get("append_time_unix_us", 0)
        self._includes_open = last is not None
        if last is not None:
            self._time_us = time.time_ns() // 1_000
        self._feeds = [self._feed(layout, number) for number in range(layout.count)]
        if last == 0:
            for feed in self._feeds:
                feed.start, feed.first_end = self._start, 0
        elif last is not None:
            await self._find_last(last)

    async def _open_one(self, cursor: Cursor | None) -> None:
        """Read a topic with one partition, or the partition of the key or of the argument."""
        feed = _Feed(0, self._topic, 0, self._start)
        if cursor is not None:
            self._time_us, self._positions = cursor.time_us, list(cursor.positions)
            self._includes_open = cursor.includes_open
            feed = self._feed(Layout(self._topic, cursor.topic_id), 0)

        async def call(name: str) -> ConsumeResponse:
            feed.name = name
            return await self._first_call(self._request(feed))

        response = await call_partition(self._topic, self._partition, call)
        self._feeds = [feed]
        self._receive(feed, response)

    async def _resume_all(self, cursor: Cursor) -> None:
        self._start_at(cursor, await self._selection.partition_in(cursor, self._first_call))

    def _start_at(self, cursor: Cursor, only: int | None) -> None:
        layout = Layout(self._topic, cursor.topic_id, len(cursor.positions))
        layout.check(only or 0)
        self._topic_id, self._time_us = cursor.topic_id, cursor.time_us
        self._positions, self._includes_open = list(cursor.positions), cursor.includes_open
        self._is_before_split, self._past_split_count = cursor.is_before_split, 0
        numbers = range(layout.count) if only is None else [only]
        self._feeds = [self._feed(layout, number) for number in numbers]

    async def _find_last(self, count: int) -> None:
        """Read newest first, to find where the last records of the whole topic begin."""
        newest: list[tuple[int, int, int]] = []

        async def search(feed: _Feed) -> None:
            request = self._request(feed)
            request.ClearField("start")
            request.direction = READ_DIRECTION_NEWEST_FIRST
            request.consistency = READ_CONSISTENCY_LINEARIZABLE
            request.max_records = min(request.max_records, count)
            while True:
                try:
                    deadline = monotonic() + _WAIT_SECONDS if self.follows else None
                    response = await self._transport.call(
                        CONSUME, request, ConsumeResponse, is_patient=True, deadline=deadline
                    )
                except LogError as error:
                    if self.follows and error.is_retryable:
                        return
                    raise in_partition(error, self._topic, feed.partition) from None
                if not request.HasField("offset"):
                    self._move(feed, response.high_watermark, response.clean_offset)
                    feed.end = None if self.follows else response.high_watermark
                    feed.split_offset = response.split_offset
                for record in response.records:
                    entry = (record.append_time_unix_us, feed.partition, record.offset)
                    if len(newest) < count:
                        heapq.heappush(newest, entry)
                    elif heapq.heappushpop(newest, entry) is entry:
                        return
                if response.resume_offset == 0:
                    return
                request.offset = response.resume_offset

        await gather(search(feed) for feed in self._feeds)
        self._time_us = newest[0][0] if len(newest) == count else 0
        for _, partition, offset in newest:
            position = self._positions[partition]
            if position is not None and offset < position[0]:
                self._positions[partition] = (offset, position[1])
        for feed in self._feeds:
            feed.start, feed.clean_offset = self._start_of(feed.partition)
            if (end := feed.end) is not None and feed.start["offset"] == end:
                # A partition without any of the records is not asked again.
                empty = ConsumeResponse(resume_offset=end, high_watermark=end)
                empty.split_offset = feed.split_offset
                self._receive(feed, empty)

    def _feed(self, layout: Layout, partition: int) -> _Feed:
        return _Feed(partition, layout.name(partition), layout.topic_id, *self._start_of(partition))

    def _start_of(self, partition: int) -> tuple[dict[str, Any], int]:
        position = self._positions[partition]
        if position is not None:
            return {"offset": position[0]}, position[1]
        if not self._time_us:
            return {}, 0
        start = {"append_time_unix_us": self._time_us}
        return {**start, "include_open_transactions": self._includes_open}, 0

    def _mark(self) -> Cursor:
        flags = self._includes_open, self._is_before_split
        return Cursor(self._topic_id, tuple(self._positions), self._time_us, *flags)

    async def _first_call(self, request: ConsumeRequest) -> ConsumeResponse:
        is_endless = self.follows and self._transport.waits_for_server
        deadline = math.inf if is_endless else None

        async def call() -> ConsumeResponse:
            return await self._transport.call(CONSUME, request, ConsumeResponse, deadline=deadline)

        what = f'read "{self._topic}"'
        return await (self._transport.begin(what, call) if self.follows else call())

    def _request(self, feed: _Feed) -> ConsumeRequest:
        share = min(feed.window.size, PAGES_BYTES // len(self._positions))
        request = self._selection.request(
            feed.name,
            feed.topic_id,
            clean_offset=feed.clean_offset,
            max_bytes=share,
            max_records=share // _RECORD_OVERHEAD_BYTES,
            **feed.start,
        )
        if not self.follows:
            request.consistency = READ_CONSISTENCY_LINEARIZABLE
        elif not feed.is_behind:
            # The next poll gets the remaining records, so this one needs no confirmation.
            request.consistency = READ_CONSISTENCY_COMMITTED
            request.wait.seconds = max(_WAIT_SECONDS, len(self._feeds) // _IDLE_POLLS_PER_SECOND)
        return request

    def _fetch_all(self) -> None:
        for feed in self._feeds:
            if not (feed.records or feed.is_done or feed.is_fetching):
                feed.is_fetching = True
                if feed.is_behind and feed.outage is None:
                    self._awaited.add(feed)
                self._fetches.start(self._fetch(feed))

    async def _fetch(self, feed: _Feed) -> None:
        try:
            if feed.outage is not None:
                await self._transport.pause(feed.outage)
            request, began = self._request(feed), monotonic()
            response = await self._transport.attempt(
                CONSUME, request, ConsumeResponse, wait=request.wait.seconds
            )
            is_full = response.resume_offset < response.high_watermark
            feed.window.transferred(request.max_bytes if is_full else 0, monotonic() - began)
            if "last_records" in feed.start and feed not in self._awaited:
                # The read has stopped waiting for this response, so the end may have moved.
                feed.start, _ = self._start_of(feed.partition)
            else:
                self._receive(feed, response)
        except LogError as error:
            feed.outage = feed.outage or Outage(f'read "{feed.name}"', error)
            feed.outage.error = error
            feed.window.reset()
            is_late = not self.follows and feed.outage.seconds > self._transport.timeout
            if is_late or not error.is_retryable:
                is_merged = len(self._positions) > 1
                named = in_partition(error, self._topic, feed.partition) if is_merged else error
                self._failure = self._failure or named
            elif "last_records" in feed.start:
                # The read starts where the partition ended then, not when it is back.
                feed.start, _ = self._start_of(feed.partition)
        except Exception as error:
            self._failure = error
        finally:
            feed.is_fetching = False
            self._awaited.discard(feed)
            self._changed.set()

    def _receive(self, feed: _Feed, response: ConsumeResponse) -> None:
        if len(self._positions) == 1:
            # If the key has selected the partition, a split can change it.
            self._topic_id = feed.topic_id = response.topic_id
            feed.partition = response.partition
        resume = response.resume_offset
        feed.records.extend(response.records)
        if not self.follows:
            feed.end = response.high_watermark if feed.end is None else feed.end
            if self._has_until and (past := next(filter(self._is_past, feed.records), None)):
                feed.end = min(feed.end, past.offset)
            resume = min(resume, feed.end)
            feed.is_done = resume == feed.end
            while feed.records and feed.records[-1].offset >= feed.end:
                feed.records.pop()
        feed.start = {"offset": resume}
        feed.clean_offset = response.clean_offset or feed.clean_offset
        feed.is_behind = not feed.is_done and (not self.follows or resume < response.high_watermark)
        feed.outage = None
        feed.split_offset = response.split_offset
        offset = feed.records[0].offset if feed.records else resume
        self._move(feed, offset, feed.clean_offset)
        self._note_split(feed, offset)
        end = response.high_watermark if feed.end is None else feed.end
        feed.first_end = end if feed.first_end is None else feed.first_end
        self._first_ends.setdefault(feed.partition, end)
        self._note_progress(feed)

    def _is_past(self, record: ConsumedRecord) -> bool:
        return record.offset >= self._until_offset or record.append_time_unix_us >= self._until_us

    def _note_progress(self, feed: _Feed) -> None:
        offset = feed.records[0].offset if feed.records else feed.start["offset"]
        if offset >= self._first_ends[feed.partition] or (feed.is_done and not feed.records):
            self._reached.add(feed.partition)

    def _note_split(self, feed: _Feed, offset: int) -> None:
        """Mark the cursor until every partition has been read up to its split."""
        if not feed.is_past_split and offset >= feed.split_offset:
            feed.is_past_split = True
            self._past_split_count += 1
        has_split = self._is_before_split or (feed.split_offset > 0 and len(self._feeds) > 1)
        self._is_before_split = has_split and self._past_split_count < len(self._feeds)

    def _is_caught_up(self) -> bool:
        return self._reports_caught_up and len(self._reached) == len(self._feeds)

    def _move(self, feed: _Feed, offset: int, clean_offset: int) -> None:
        self._positions[feed.partition if len(self._positions) > 1 else 0] = (offset, clean_offset)

    def _merge(self) -> list[Record]:
        """Take records until a partition that has more of them needs its next page."""
        is_merged = len(self._positions) > 1
        cursors = PageCursors(self._mark())
        changes, cursor_at = cursors.changes, cursors.at
        page: list[Record] = []
        ready = [
            (f.records[0].append_time_unix_us, f.partition, f) for f in self._feeds if f.records
        ]
        heapq.heapify(ready)
        while ready:
            _, partition, feed = ready[0]
            message = feed.records.popleft()
            offset = feed.start["offset"] if is_merged and not feed.records else message.offset + 1
            slot, position = partition if is_merged else 0, (offset, feed.clean_offset)
            self._positions[slot] = position
            changes.append((slot, position))
            page.append(Record(message, partition, cursor_at, len(page)))
            if self._is_before_split:
                self._note_split(feed, offset)
                cursors.before_split_count += self._is_before_split
            if not feed.records:
                self._move(feed, feed.start["offset"], feed.clean_offset)
            if self._reports_caught_up:
                self._note_progress(feed)
                if self._is_caught_up():
                    break
            if feed.records:
                heapq.heapreplace(ready, (feed.records[0].append_time_unix_us, partition, feed))
            elif feed.is_behind or self._is_needed(feed):
                break
            else:
                heapq.heappop(ready)
        return page

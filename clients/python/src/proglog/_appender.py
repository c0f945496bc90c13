"""Batches the appends to a topic, and distributes them over its partitions.

    any thread --> inbox --> a queue for each partition in use, with its own producer
                     ^                |
                     +----------------+   records without a key that a partition could not take,
                                          and all records if the topic was replaced

The records of a key stay in order because they take one queue. After a replacement, nothing leaves
the inbox until every old queue has returned its records.
"""

import asyncio
import math
import random
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from itertools import accumulate
from operator import attrgetter
from time import monotonic

from ._arguments import from_micros
from ._errors import LogError, closed, in_partition, timed_out, with_outcome
from ._keys import Keys
from ._link_window import LinkWindow
from ._partitions import Layout
from ._pending import OUTCOMES, OVERHEAD_BYTES, Append
from ._producer import Producer, Unavailable
from ._reasons import NEEDS_SMALLER_BATCH, OUTDATES_LAYOUT
from ._records import encode_batch, offsets_of
from ._tasks import Line, Tasks
from ._transport import Transport

PENDING_BYTES_MAX = 64 * 2**20
_BATCH_RECORDS_MAX = 10_000
_BATCH_BYTES_MIN = 2**20
# The deadlines in a batch differ by at most this part of the timeout.
_DEADLINE_SPREAD = 0.1
# A partition gets no records without a key while its call takes this long, or after it has failed.
_SLOW_SECONDS = 1.0
_AVOID_SECONDS = 5.0
_UNSEEN_MAX = 100_000
# A turn takes this part of the recent records, which count half after each second.
_TURN_PART = 1 / 64
# In a topic with more partitions, a turn lasts for a whole batch, because each partition in use
# costs a producer.
_SPREAD_PARTITIONS_MAX = 32


class Appender:
    """`offer` and `when_room` are for any thread; the rest runs on the loop."""

    def __init__(
        self,
        transport: Transport,
        loop: asyncio.AbstractEventLoop,
        topic: str,
        on_failure: Callable[[Appender], None],
    ) -> None:
        self.keys = Keys(transport, topic, self._producer_of)
        self._on_failure = on_failure
        self.transport = transport
        self.topic = topic
        self.layout: Layout | None = None
        self.has_limited_group = False
        """The latest acknowledgement reported a limited consumer group."""
        self.tasks = Tasks()
        self.line = Line()
        """The program's tasks that wait for room."""
        self._loop = loop
        self._queues: dict[int, _PartitionQueue] = {}
        self._producers: dict[str, Producer] = {}
        self._turn = random.randrange(2**30)
        self._recent_count, self._recent_at = 0.0, monotonic()
        self._returned: list[Append] = []
        self._pending: dict[int, Append] = {}
        self._router: asyncio.Task[None] | None = None
        # OUTCOMES guards the rest.
        self._inbox: list[Append] = []
        self._is_routing = False
        self.is_closed = False
        self._count = 0
        self._pending_bytes = 0
        self._room: Future[None] | None = None
        self._unseen: list[Append] = []
        self._forgotten: LogError | None = None

    def offer(self, append: Append) -> bool:
        """Queue a record, unless the buffer is full. A bulk append leaves half of it to others."""
        with OUTCOMES:
            if self.is_closed:
                raise closed()
            if not self._has_room(append):
                return False
            append.number = number = self._count
            append.deadline = monotonic() + self.transport.timeout
            self._count = number + 1
            self._pending_bytes += append.size
            if append.bulk is not None:
                append.bulk.take(number)
            # KeyboardInterrupt can come between any two lines. Only this one queues the record.
            self._inbox.append(append)
            if not self._is_routing:
                self._loop.call_soon_threadsafe(self._ensure_router)
                self._is_routing = True
        return True

    def when_room(self, append: Append, since: float) -> Future[None]:
        """Return a future for the next time at which `offer` is worth trying again."""
        with OUTCOMES:
            if append.bulk is None and monotonic() - since >= self.transport.timeout:
                message = f'Cannot append: the pending appends to "{self.topic}" fill the buffer'
                raise LogError(message, "resource_exhausted", is_retryable=True)
            room = self._room or Future()
            if self._room is None:
                room.set_running_or_notify_cancel()
                if self._has_room(append):
                    room.set_result(None)
                else:
                    self._room = room
            return room

    def take_unseen(self) -> LogError | None:
        """Return a failure that no caller has looked at, and forget all of them."""
        with OUTCOMES:
            errors = [one.error for one in self._unseen if one.error and not one.is_seen]
            errors += [self._forgotten] if self._forgotten else []
            self._unseen, self._forgotten = [], None
        return with_outcome(errors[0], any(one.may_be_done for one in errors)) if errors else None

    def close(self) -> None:
        with OUTCOMES:
            self.is_closed = True

    async def flush(self) -> None:
        """Wait for the records that are pending now."""
        with OUTCOMES:
            pending = [*self._pending.values(), *self._inbox]
        self._ensure_router()
        for append in reversed(pending):
            if not append.is_done:
                await asyncio.wrap_future(append.when_done())

    def succeed(
        self,
        appends: Sequence[Append],
        partition: int,
        offsets: Iterable[int],
        duplicates: Mapping[int, int],
        time_us: int,
    ) -> None:
        """`duplicates` has the partition of each duplicate's original, by its index."""
        time = from_micros(time_us)
        with OUTCOMES:
            for append, offset in zip(appends, offsets, strict=True):
                append.offset, append.partition, append.is_duplicate = offset, partition, False
            for index, home in duplicates.items():
                appends[index].is_duplicate, appends[index].partition = True, home
            for append in appends:
                append.time = time
            self._finish(appends)

    def fail(self, appends: Sequence[Append], error: LogError) -> None:
        with OUTCOMES:
            singles = [one for one in appends if one.bulk is None]
            unwatched = sum(one.waiters is None for one in singles)
            for append in appends:
                append.error = error
            if len(self._unseen) > _UNSEEN_MAX:
                unseen = (one.error for one in self._unseen if not one.is_seen)
                self._forgotten = self._forgotten or next(unseen, None)
                self._unseen = []
            self._unseen += singles
            self._finish(appends)
        if singles:
            self._on_failure(self)
        if unwatched:
            self.transport.warn('%d appends to "%s" have failed: %s', unwatched, self.topic, error)

    def take_back(self, appends: Iterable[Append]) -> None:
        self._returned += appends
        self._ensure_router()

    def has_other(self, layout: Layout, partition: int) -> bool:
        """Whether a partition besides this one can probably take records."""
        others = (queue for number, queue in self._queues.items() if number != partition)
        return len(self._queues) < layout.count or any(queue.is_healthy for queue in others)

    def _producer_of(self, name: str) -> Producer:
        if name not in self._producers:
            self._producers[name] = Producer(self.transport, name)
        return self._producers[name]

    def _has_room(self, append: Append) -> bool:
        limit = PENDING_BYTES_MAX if append.bulk is None else PENDING_BYTES_MAX // 2
        return self._pending_bytes == 0 or self._pending_bytes + append.size <= limit

    def _finish(self, appends: Sequence[Append]) -> None:
        for append in appends:
            del self._pending[append.number], append.record
            self._pending_bytes -= append.size
            if append.bulk is not None:
                append.bulk.finish(append)
            if append.waiters is not None:
                append.waiters.set_result(None)
        if self._room is not None:
            self._room.set_result(None)
            self._room = None

    def _ensure_router(self) -> None:
        if self._router is None or self._router.done():
            self._router = asyncio.create_task(self._route())

    async def _route(self) -> None:
        waiting: list[Append] = []
        while True:
            if self.layout is None and self._queues:
                for queue in list(self._queues.values()):
                    if queue.task is not None:
                        await queue.task
                self._queues.clear()
                # Another server may still report the layout that has just been refused.
                await asyncio.sleep(0.05)
            with OUTCOMES:
                waiting += self._inbox
                self._pending.update({append.number: append for append in self._inbox})
                self._inbox = []
                if not waiting and not self._returned:
                    self._is_routing = False
                    return
            if self._returned:
                waiting = sorted(self._returned + waiting, key=attrgetter("number"))
                self._returned = []
            is_fresh = self.layout is None
            if is_fresh:
                waiting = await self._find_layout(waiting)
            if self.layout is not None and self._dispatch(self.layout, waiting, is_fresh):
                waiting = []
            await asyncio.sleep(0)

    async def _find_layout(self, waiting: list[Append]) -> list[Append]:
        """Return the records that have not failed."""
        end = waiting[0].deadline + self.transport.timeout * _DEADLINE_SPREAD
        try:
            self.layout = await self._producer_of(self.topic).find_layout(waiting[0].deadline)
            self.has_limited_group = False
            return waiting
        except Exception as failure:
            error = with_outcome(_as_log_error(failure), False)
        # Later records have time left for another attempt.
        self.fail([one for one in waiting if one.deadline <= end or not error.is_retryable], error)
        return [one for one in waiting if not one.is_done]

    def _dispatch(self, layout: Layout, appends: Sequence[Append], is_fresh: bool) -> bool:
        """Return False, and take no record, if the layout has to be found again."""
        turn_left = 0.0
        by_partition: dict[int, list[Append]] = {}
        if layout.count == 1 and not any(one.partition for one in appends):
            by_partition[0], appends = list(appends), ()
        for append in appends:
            try:
                partition = _partition_of(layout, append)
            except LogError as error:
                # The topic may have been replaced by one that accepts the record.
                if not is_fresh:
                    self.layout = None
                    return False
                self.fail([append], error)
                continue
            append.is_movable = partition is None
            if partition is None:
                if turn_left <= 0:
                    turn_left = self._begin_turn(layout)
                turn_left -= 1
                self._recent_count += 1
                partition = self._turn
            by_partition.setdefault(partition, []).append(append)
        for partition, records in by_partition.items():
            queue = self._queues.get(partition)
            if queue is None:
                producer = self._producer_of(layout.name(partition))
                queue = self._queues[partition] = _PartitionQueue(self, layout, partition, producer)
            is_tight = layout.count > 1 and self._pending_bytes > PENDING_BYTES_MAX * 3 // 4
            is_stuck = queue.is_down and queue.task is not None
            if is_tight and is_stuck and queue.producer.failure:
                # The other partitions need the rest of the buffer.
                queue.fail(records, with_outcome(queue.producer.failure, False))
            else:
                queue.add(records)
        return True

    def _begin_turn(self, layout: Layout) -> float:
        """Select the next partition that works, and return how many records without a key it takes.

        A queue's limits are divided among its partitions, so every bulk must be spread evenly.
        Its turns therefore begin with single records, and grow with the rate of appends, so that a
        fast producer still sends large batches. In other topics, a turn lasts for a batch.
        """
        for _ in range(layout.count + 1):
            self._turn = (self._turn + 1) % layout.count
            queue = self._queues.get(self._turn)
            if queue is None or queue.is_healthy:
                break
        now = monotonic()
        self._recent_count *= 0.5 ** (now - self._recent_at)
        self._recent_at = now
        is_limited = layout.may_have_groups or self.has_limited_group
        is_spread = is_limited and layout.count <= _SPREAD_PARTITIONS_MAX
        return self._recent_count * _TURN_PART if is_spread else math.inf


def _partition_of(layout: Layout, append: Append) -> int | None:
    record, partition = append.record, append.partition
    own = layout.partition_of(record._key, record._id)
    if partition is None:
        if append.if_next_offset is not None and layout.count > 1:
            raise layout.required("append with if_next_offset")
        return own
    layout.check(partition)
    # The server would refuse the whole batch, with the records of other callers.
    if layout.is_by_key and record.key and own is not None and own != partition:
        raise layout.wrong(record.key, partition, own)
    return partition


def _as_log_error(failure: Exception) -> LogError:
    """An unexpected exception must still reach the callers that wait."""
    if isinstance(failure, LogError):
        return failure
    error = LogError(f"Cannot append: {failure!r}", "internal", may_be_done=True)
    error.__cause__ = failure
    return error


class _PartitionQueue:
    """The appends to one partition."""

    def __init__(self, owner: Appender, layout: Layout, partition: int, producer: Producer) -> None:
        self.producer = producer
        self.task: asyncio.Task[None] | None = None
        self.is_down = False
        """The retries of a batch have timed out, and no later batch has succeeded."""
        self._owner = owner
        self._layout = layout
        self._partition = partition
        self._waiting: deque[Append] = deque()
        self._records_max = _BATCH_RECORDS_MAX
        self._window = LinkWindow(_BATCH_BYTES_MIN)
        self._sent_at = 0.0
        self._progress_at = 0.0

    @property
    def is_healthy(self) -> bool:
        now = monotonic()
        if self.producer.failure is not None and now - self.producer.failed_at < _AVOID_SECONDS:
            return False
        return self.task is None or now - self._sent_at < _SLOW_SECONDS

    def add(self, appends: Iterable[Append]) -> None:
        self._waiting += appends
        if self.task is None:
            self._sent_at = monotonic()
            self.task = self._owner.tasks.start(self._run())

    def fail(self, appends: Sequence[Append], error: LogError) -> None:
        if self._layout.count > 1:
            error = in_partition(error, self._owner.topic, self._partition)
        self._owner.fail(appends, error)

    async def _run(self) -> None:
        while self._waiting and self._owner.layout is self._layout:
            batch, deadline = self._take()
            try:
                if batch:
                    await self._send(batch, deadline)
            except Unavailable:
                waiting = [*batch, *self._waiting]
                self._waiting = deque(one for one in waiting if not one.is_movable)
                self._owner.take_back(one for one in waiting if one.is_movable)
            except Exception as failure:
                self._refuse(batch, _as_log_error(failure))
        if self._waiting:
            self._owner.take_back(self._waiting)
            self._waiting.clear()
        self.task = None

    def _take(self) -> tuple[list[Append], float]:
        """Return the next batch and its deadline. A record with a condition is alone."""
        waiting, timeout = self._waiting, self._owner.transport.timeout
        # A bulk append may wait for as long as the batches before it succeed.
        extended = self._progress_at + timeout
        spread = timeout * _DEADLINE_SPREAD
        batch: list[Append] = []
        dropped: list[Append] = []
        size, size_max, first, now = 0, self._window.size, 0.0, monotonic()
        is_by_client = not self._layout.is_by_key
        while waiting and len(batch) < self._records_max:
            append = waiting[0]
            bulk, deadline = append.bulk, append.deadline
            if bulk is not None and deadline < extended:
                deadline = extended
            if bulk is not None and bulk.error and append.number > bulk.failed_number:
                dropped.append(waiting.popleft())
                continue
            if deadline <= now and not batch:
                dropped.append(waiting.popleft())
                continue
            # The dropped records fail first, so that their bulk append sends no later one.
            if dropped and not batch:
                break
            size += append.size - OVERHEAD_BYTES
            # With IDs, the response to a shortened retry would not tell what was appended.
            if append.record._options is not None:
                size_max = _BATCH_BYTES_MIN
            is_conditional = append.if_next_offset is not None
            is_apart = not -spread <= deadline - first <= spread
            if not batch:
                first = deadline
            elif size > size_max or is_conditional or is_apart:
                break
            # Tombstones and IDs cover the topic only for a batch whose partition was not named.
            if is_by_client and batch and append.partition != batch[0].partition:
                break
            batch.append(waiting.popleft())
            if is_conditional:
                break
        if dropped:
            late = timed_out(f"Cannot append: the record was not sent within {timeout} s")
            self.fail(dropped, with_outcome(self.producer.failure or late, False))
        return batch, first

    async def _send(self, batch: list[Append], deadline: float) -> None:
        request = encode_batch([append.record for append in batch])
        if not self._layout.is_by_key:
            request.covers_topic = batch[0].partition is None
        # The ID keeps the batch out of a later topic, whose partitions may have other keys.
        request.topic_id = self._layout.topic_id
        if batch[0].if_next_offset is not None:
            request.expected_next_offset = batch[0].if_next_offset

        def may_move() -> bool:
            is_movable = any(append.is_movable for append in batch)
            return is_movable and self._owner.has_other(self._layout, self._partition)

        size = sum(map(attrgetter("size"), batch)) - OVERHEAD_BYTES * len(batch)
        # A proxy may refuse or reset a grown batch, so its retries have the first size.
        retried_count = None
        if size > _BATCH_BYTES_MIN and len(batch) > 1:
            ends = list(accumulate(append.size - OVERHEAD_BYTES for append in batch))
            retried_count = max(1, bisect_right(ends, _BATCH_BYTES_MIN))
        self._sent_at = monotonic()
        response = await self.producer.send(request, deadline, may_move, retried_count)
        self._progress_at, self.is_down = monotonic(), False
        self._owner.has_limited_group = response.has_limited_group
        if len(request.records) < len(batch):
            self._window.hold()
            if response.last_offset - response.first_offset + 1 != len(batch):
                self._waiting.extendleft(reversed(batch[retried_count:]))
                del batch[retried_count:]
        self._window.transferred(size, self._progress_at - self._sent_at)
        self._records_max = min(self._records_max * 9 // 8 + 1, _BATCH_RECORDS_MAX)
        offsets, duplicates = offsets_of(response, len(batch))
        time_us = response.append_time_unix_us
        # An original may be in the partition that its key had before the topic grew.
        places = response.records
        homes = {at: places[at].partition if places else self._partition for at in duplicates}
        self._owner.succeed(batch, self._partition, offsets, homes, time_us)

    def _refuse(self, batch: list[Append], error: LogError) -> None:
        """Fail the records that an error is about. The others are sent again."""
        self.is_down |= error.is_retryable
        self._window.reset()
        number = error.metadata.get("recordNumber", "")
        if error.may_be_done:
            self.fail(batch, error)
        elif error.reason in OUTDATES_LAYOUT and monotonic() < batch[0].deadline:
            self._owner.layout = None
            self._owner.take_back(batch)
        elif number.isdecimal() and int(number) < len(batch):
            self.fail([batch.pop(int(number))], error)
            self._waiting.extendleft(reversed(batch))
        elif error.reason in NEEDS_SMALLER_BATCH and len(batch) > 1:
            self._records_max = (len(batch) + 1) // 2
            self._waiting.extendleft(reversed(batch))
        else:
            self.fail(batch, error)

"""The appends that wait for their outcome. Any thread may use these classes."""

import os
import threading
from concurrent.futures import Future
from datetime import datetime

from ._errors import LogError, with_outcome
from ._records import Appended, AppendedAll, NewRecord

# The memory of a pending append besides its record's bytes.
OVERHEAD_BYTES = 400

# Guards the outcomes of all appends. A lock for each would double the cost of an append.
OUTCOMES = threading.Lock()
if hasattr(os, "register_at_fork"):
    # A child process must not inherit the lock while another thread holds it.
    os.register_at_fork(
        before=OUTCOMES.acquire, after_in_parent=OUTCOMES.release, after_in_child=OUTCOMES.release
    )


class Append:
    """One record on its way. A future is made only when somebody waits for it."""

    __slots__ = (
        "bulk",
        "deadline",
        "error",
        "if_next_offset",
        "is_duplicate",
        "is_movable",
        "is_seen",
        "number",
        "offset",
        "partition",
        "record",
        "size",
        "time",
        "waiters",
    )

    # The appender sets these.
    number: int
    deadline: float
    offset: int
    is_duplicate: bool

    def __init__(
        self,
        record: NewRecord,
        partition: int | None,
        if_next_offset: int | None = None,
        bulk: Bulk | None = None,
    ) -> None:
        self.record = record
        self.size = record._size + OVERHEAD_BYTES
        self.partition = partition
        self.if_next_offset = if_next_offset
        self.bulk = bulk
        self.is_movable = False
        self.is_seen = False
        self.time: datetime | None = None
        self.error: LogError | None = None
        self.waiters: Future[None] | None = None

    def replace(self, record: NewRecord) -> None:
        """Change the record before it is queued."""
        self.record, self.size = record, record._size + OVERHEAD_BYTES

    @property
    def is_done(self) -> bool:
        return self.time is not None or self.error is not None

    def when_done(self) -> Future[None]:
        with OUTCOMES:
            if self.waiters is None:
                self.waiters = Future()
                # A waiter that gives up must not cancel it for the others.
                self.waiters.set_running_or_notify_cancel()
                if self.is_done:
                    self.waiters.set_result(None)
            return self.waiters

    def result(self) -> Appended:
        if self.error is not None:
            self.is_seen = True
            raise with_outcome(self.error, self.error.may_be_done)
        assert self.time is not None
        return Appended(self.offset, self.partition or 0, self.time, self.is_duplicate)


class Bulk:
    """The progress of one `append_all`. Its records after the first failure are not sent."""

    def __init__(self) -> None:
        self.error: LogError | None = None
        self.failed_number = 0
        self.refusal: LogError | None = None
        """Why a record could not be queued."""
        self._taken_count = 0
        self._appended_count = 0
        self._duplicate_count = 0
        self._last_offsets: dict[int, int] = {}
        self._last_number = -1
        self._failed_index = 0
        self._may_be_done = False
        self._indexes: dict[int, int] = {}
        self._end: Future[None] | None = None

    def take(self, number: int) -> None:
        """Count a record that was queued. The caller holds OUTCOMES."""
        self._indexes[number] = self._taken_count
        self._taken_count += 1

    def finish(self, append: Append) -> None:
        """Count an outcome. The caller holds OUTCOMES."""
        index = self._indexes.pop(append.number)
        if append.error is not None:
            self._may_be_done |= append.error.may_be_done
            if self.error is None or append.number < self.failed_number:
                self.error, self.failed_number = append.error, append.number
                self._failed_index = index
        elif append.is_duplicate:
            self._duplicate_count += 1
        else:
            self._appended_count += 1
            self._last_offsets[append.partition or 0] = append.offset
            if append.number > self._last_number:
                self._last_number = append.number
        if self._end is not None and not self._indexes:
            self._end.set_result(None)

    def when_done(self) -> Future[None]:
        """Call this once, after the last record."""
        with OUTCOMES:
            self._end = Future()
            self._end.set_running_or_notify_cancel()
            if not self._indexes:
                self._end.set_result(None)
            return self._end

    def result(self) -> AppendedAll:
        if self.error is not None:
            has_later = self._last_number > self.failed_number
            error = with_outcome(self.error, self._may_be_done or has_later)
            error.appended_count = self._failed_index
            raise error
        if self.refusal is not None:
            self.refusal.appended_count = self._taken_count
            raise self.refusal
        return AppendedAll(self._appended_count, self._duplicate_count, self._last_offsets)

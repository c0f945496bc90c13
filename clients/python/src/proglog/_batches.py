"""Reads a topic in batches, whose cursors also pass the records that are not selected."""

from dataclasses import dataclass
from datetime import datetime
from typing import Any

from ._arguments import Start
from ._cursor import format_cursor
from ._reader import CAUGHT_UP, MOVED, Read
from ._records import Record, typed
from ._selection import Selection
from ._transport import Transport
from ._values import Codec

_RECORDS_MAX = 1_000


@dataclass(frozen=True)
class Batch[V = Any]:
    """Consecutive records of a read. Store what you derive from them atomically with `cursor`."""

    records: list[Record[V]]
    """Up to 1,000 records. There are none if only the other attributes have changed."""
    cursor: str
    """The position after the batch. Pass it as `start` to resume without a gap or a repeat."""
    is_caught_up: bool
    """True once the batches so far have all records that existed when the read began."""


class BatchRead(Read):
    _reports_moves = True

    def __init__(
        self,
        transport: Transport,
        selection: Selection,
        start: Start,
        until: int | datetime | None,
        follows: bool,
        codec: Codec | None,
    ) -> None:
        super().__init__(transport, selection, start, until, follows, True)
        self._codec = codec

    async def next_page(self) -> list[Batch]:
        was_caught_up = not self._reports_caught_up
        records = await super().next_page()
        if not records and records is not CAUGHT_UP and records is not MOVED:
            return []
        typed(records, self._codec)
        if self._is_caught_up():
            self._reports_caught_up = False
        self._reported = self._mark()
        parts = [records[at : at + _RECORDS_MAX] for at in range(0, len(records), _RECORDS_MAX)]
        last = parts.pop() if parts else []
        return [
            *(Batch(part, part[-1].cursor, was_caught_up) for part in parts),
            Batch(last, format_cursor(self._mark()), not self._reports_caught_up),
        ]

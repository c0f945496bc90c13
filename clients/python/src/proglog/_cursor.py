"""Cursors, which are the same text in every client. Numbers are in base 36:

c POSITION - POSITION - ... - [TIME _] TOPIC_ID        POSITION = [OFFSET [_ CLEAN_OFFSET]]
"""

import functools
import re
from collections.abc import Sequence
from typing import NamedTuple, Protocol

from ._arguments import COUNT_MAX, to_count
from ._partitions import Layout

# The offset and the clean offset, or None for a partition that has not been read yet.
type Position = tuple[int, int] | None

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"
_PAIR = r"[0-9a-z]{1,11}(?:_[0-9a-z]{1,11})?"
_CURSOR = re.compile(rf"c(?:(?:{_PAIR})?-){{1,1024}}{_PAIR}")
_BEFORE_SPLIT = re.compile(r"c-*0[0-9a-z].*-")


class Cursor(NamedTuple):
    topic_id: int
    positions: Sequence[Position]
    time_us: int = 0
    """Where the partitions without a position start. 0 selects their first records."""
    includes_open: bool = False
    """They start before the transactions that were open then. TIME has a leading zero."""
    is_before_split: bool = False
    """A parent may have passed records that its children have yet to deliver. The first OFFSET
    has a leading zero."""

    def extended(self, grown: Layout) -> Cursor:
        """Return the cursor for a topic that has grown. A child continues where its parent was."""
        known = len(self.positions)
        positions = [
            self.positions[at % known] if grown.is_by_key or at < known else None
            for at in range(grown.count)
        ]
        time_us = self.time_us if None in self.positions else 0
        return self._replace(topic_id=grown.topic_id, positions=positions, time_us=time_us)


def format_cursor(cursor: Cursor) -> str:
    parts = list(map(_format_position, cursor.positions))
    # The position of a single partition always has its clean offset.
    if len(parts) == 1 and parts[0] and "_" not in parts[0]:
        parts[0] += "_0"
    if cursor.is_before_split and any(parts):
        first = next(at for at, part in enumerate(parts) if part)
        parts[first] = f"0{parts[first]}"
    mark = "0" if cursor.includes_open else ""
    time = f"{mark}{_digits(cursor.time_us)}_" if cursor.time_us > 0 and "" in parts else ""
    return f"c{'-'.join(parts)}-{time}{_digits(cursor.topic_id)}"


class PageCursors:
    """The cursors of a page of records. A cursor costs nothing until it is asked for."""

    def __init__(self, before: Cursor) -> None:
        self.changes: list[tuple[int, Position]] = []
        """For each record, the index of the position that it changes, and the new position."""
        self.before_split_count = 0
        """How many of the first records have a cursor with `is_before_split`."""
        self._before = before
        # How many changes the last cursor had, and its positions. The next one usually follows it.
        self._last = (0, before.positions)

    def at(self, index: int) -> str:
        count, known = self._last
        if len(known) == 1:
            count = index
        elif count > index + 1:
            count, known = 0, self._before.positions
        positions = list(known)
        for slot, position in self.changes[count : index + 1]:
            positions[slot] = position
        self._last = (index + 1, positions)
        is_before = index < self.before_split_count
        return format_cursor(self._before._replace(positions=positions, is_before_split=is_before))


def parse_cursor(
    text: str, expected: str = 'start must be "start", "end" or a whole cursor'
) -> Cursor:
    if _CURSOR.fullmatch(text):
        *parts, last = [[int(n, 36) for n in part.split("_") if n] for part in text[1:].split("-")]
        # A request with the ID 0 would accept any topic.
        if last[-1] != 0 and all(n <= COUNT_MAX for part in (*parts, last) for n in part):
            positions = [(part[0], sum(part[1:])) if part else None for part in parts]
            time_us, is_marked = sum(last[:-1]), text.rpartition("-")[2].startswith("0")
            is_before_split = _BEFORE_SPLIT.match(text) is not None
            return Cursor(last[-1], positions, time_us, time_us > 0 and is_marked, is_before_split)
    raise ValueError(f"{expected}, not {text[:40]!r}")


class Positioned(Protocol):
    @property
    def offset(self) -> int | None: ...

    @property
    def partition(self) -> int | None: ...


def cursor_covers(cursor: str, record: Positioned) -> bool:
    """Whether a read with this cursor has passed the result of an append or of a commit.

    Use it to wait until a read model has a user's own write. The read must include all
    partitions of the record's topic. For a read of only the record's partition, pass
    `Staged(offset)`, because such a cursor does not name its partition.
    """
    if not isinstance(cursor, str):
        raise TypeError(f"cursor must be a str, not {type(cursor).__name__}")
    parsed = parse_cursor(cursor, "cursor must be the whole cursor of a read")
    offset = to_count(record.offset, "the offset of a committed record")
    at = record.partition or 0
    # A split may have given the record to any later partition.
    holders = parsed.positions[at : None if parsed.is_before_split else at + 1]
    return bool(holders) and all(one is not None and one[0] > offset for one in holders)


# Successive cursors differ in one of up to 1,024 positions.
@functools.lru_cache(4_096)
def _format_position(position: Position) -> str:
    if position is None:
        return ""
    offset, clean_offset = position
    return f"{_digits(offset)}_{_digits(clean_offset)}" if clean_offset else _digits(offset)


def _digits(number: int) -> str:
    text = ""
    while number or not text:
        number, digit = divmod(number, 36)
        text = _DIGITS[digit] + text
    return text

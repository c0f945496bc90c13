"""Cursors, which are the same text in every client. Numbers are in base 36:

c POSITION - POSITION - ... - [TIME _] TOPIC_ID        POSITION = [OFFSET [_ CLEAN_OFFSET]]
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

from ._arguments import COUNT_MAX

# The offset and the clean offset, or None for a partition that has not been read yet.
Position: TypeAlias = tuple[int, int] | None

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"
_PAIR = r"[0-9a-z]{1,11}(?:_[0-9a-z]{1,11})?"
_CURSOR = re.compile(rf"c(?:(?:{_PAIR})?-){{1,1024}}{_PAIR}")


class Cursor(NamedTuple):
    topic_id: int
    positions: Sequence[Position]
    time_us: int = 0
    """Where the partitions without a position start. 0 selects their first records."""


def format_cursor(cursor: Cursor) -> str:
    parts = []
    for position in cursor.positions:
        if position is None:
            parts.append("")
        elif position[1] == 0 and len(cursor.positions) > 1:
            parts.append(_digits(position[0]))
        else:
            parts.append(f"{_digits(position[0])}_{_digits(position[1])}")
    time = f"{_digits(cursor.time_us)}_" if cursor.time_us > 0 and "" in parts else ""
    return f"c{'-'.join(parts)}-{time}{_digits(cursor.topic_id)}"


def parse_cursor(text: str) -> Cursor:
    if _CURSOR.fullmatch(text):
        *parts, last = [[int(n, 36) for n in part.split("_") if n] for part in text[1:].split("-")]
        # A request with the ID 0 would accept any topic.
        if last[-1] != 0 and all(n <= COUNT_MAX for part in (*parts, last) for n in part):
            positions = [(part[0], sum(part[1:])) if part else None for part in parts]
            return Cursor(last[-1], positions, sum(last[:-1]))
    raise ValueError(f'start must be "start", "end" or a whole cursor, not {text[:40]!r}')


def _digits(number: int) -> str:
    text = ""
    while number or not text:
        number, digit = divmod(number, 36)
        text = _DIGITS[digit] + text
    return text

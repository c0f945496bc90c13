"""Adapts the number of records that a worker asks for."""

from dataclasses import dataclass

# A worker asks for more records at once until they take about the first time. It
# releases those that it has not begun after the second, so that they do not wait for a slow one.
_TARGET_SECONDS = 0.12
SLOW_SECONDS = 0.2
_RECORDS_MAX = 100


@dataclass
class Tally:
    """What became of the records of one delivery."""

    done: int = 0
    failed: int = 0
    """They failed or were postponed."""
    wasted: int = 0
    """They followed such a record of their key, and must be downloaded again."""


class DeliverySize:
    """A wasted record lowers the size by more than a processed one raises it.

    So fewer records are wasted than processed, however the keys and the failures are distributed.
    """

    def __init__(self, batch_size: int | None) -> None:
        self.batch_size = batch_size
        self._size: float = batch_size or 1

    @property
    def count(self) -> int:
        return int(self._size)

    def shrink(self, tally: Tally) -> None:
        """A slow handler has held up the rest of its delivery.

        If the size changed only when that handler ends, each free handler would take all of those
        records, begin one, and hold up the others again.
        """
        self._size = min(self._size, self.batch_size or tally.done + tally.failed + 1)

    def adapt(self, tally: Tally, seconds: float) -> None:
        size = self._size - 2 * tally.wasted
        grown = size + tally.done + tally.failed / 4
        fitting = (tally.done + tally.failed) * _TARGET_SECONDS / max(seconds, 0.001)
        if self.batch_size:
            size = grown
        else:
            size = size / 2 if seconds > SLOW_SECONDS else max(size, min(grown, fitting))
        self._size = max(1, min(size, self.batch_size or _RECORDS_MAX))

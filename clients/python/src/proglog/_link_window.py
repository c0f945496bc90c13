"""The size of the pages and batches that a client transfers one after another."""

import math
from time import monotonic

# The most that a server puts into one response, and that gRPC's proxies accept by default.
_BYTES_MAX = 4_000_000
# Below this time, a larger window would only cost memory.
_NEAR_SECONDS = 0.01
# A window should take less than this, so that it stays far from any timeout.
_SLOW_SECONDS = 1.0
_HOLD_SECONDS = 60.0


class LinkWindow:
    def __init__(self, size_min: int) -> None:
        self.size = self._size_min = size_min
        self._held_until = -math.inf

    def reset(self) -> None:
        self.size = self._size_min

    def hold(self) -> None:
        """Keep the first size for a while, because a larger one has failed."""
        self.reset()
        self._held_until = monotonic() + _HOLD_SECONDS

    def transferred(self, size: int, seconds: float) -> None:
        if seconds > _SLOW_SECONDS or monotonic() < self._held_until:
            self.reset()
        elif 2 * size > self.size and _NEAR_SECONDS <= seconds < _SLOW_SECONDS / 2:
            self.size = min(2 * self.size, _BYTES_MAX)

"""Ends the retries of one `transact` or `transaction` that an open transaction blocks."""

from time import monotonic

from ._errors import LogError


class ConflictTimeout:
    """Under ordinary contention, each run reads at a later offset, and the retries continue."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        # The read offset of each partition's last conflict, and when it first had one.
        self._last: dict[str, tuple[str, float]] = {}

    def note(self, conflict: LogError) -> None:
        """Raise TRANSACTION_PENDING if the read offset has not advanced within the timeout."""
        topic = conflict.metadata.get("topic", "")
        offset = conflict.metadata.get("unchangedSince", "")
        last_offset, since = self._last.get(topic, (None, 0.0))
        if last_offset != offset:
            self._last[topic] = offset, monotonic()
        elif monotonic() - since >= self._timeout:
            message = (
                f'Cannot use the keys of topic "{topic}" yet: an open transaction holds up the '
                f"records from offset {offset} on; try again"
            )
            metadata = {"topic": topic, "stableOffset": offset}
            raise LogError(
                message, "unavailable", "TRANSACTION_PENDING", metadata, is_retryable=True
            ) from conflict

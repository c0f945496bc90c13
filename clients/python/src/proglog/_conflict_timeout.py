"""Ends the retries of one `transact` or `transaction`."""

from time import monotonic

from ._errors import LogError


class ConflictTimeout:
    """The client's timeout, which counts from the first conflict."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._deadline: float | None = None
        # The read offset of each partition's last conflict.
        self._offsets: dict[str, str] = {}
        self._error: LogError | None = None

    def note(self, conflict: LogError) -> None:
        """After the timeout, raise the conflict, or TRANSACTION_PENDING if reads do not advance."""
        topic = conflict.metadata.get("topic", "")
        offset = conflict.metadata.get("unchangedSince", "")
        if self._error is not None:
            raise self._error
        if self._deadline is None:
            self._deadline = monotonic() + self._timeout
        if monotonic() < self._deadline:
            self._offsets[topic] = offset
            return
        message = f"Every attempt until the timeout had a conflict: {conflict}"
        code, reason, metadata = conflict.code, conflict.reason, conflict.metadata
        if self._offsets.get(topic) == offset:
            message = (
                f'Cannot use the keys of topic "{topic}" yet: an open transaction holds up the '
                f"records from offset {offset} on; try again"
            )
            code, reason = "unavailable", "TRANSACTION_PENDING"
            metadata = {"topic": topic, "stableOffset": offset}
        self._error = LogError(message, code, reason, metadata, is_retryable=True)
        raise self._error from conflict

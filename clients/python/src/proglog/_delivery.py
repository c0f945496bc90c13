"""A record in the hands of a handler."""

import threading
from collections.abc import Sequence
from typing import Any

from ._arguments import Duration, to_seconds
from ._gen.group_service_pb2 import InheritedOffsets
from ._gen.record_pb2 import ConsumedRecord
from ._records import Record
from ._staging import Staging
from ._transaction import Transaction

_RETRY_AFTER_SECONDS_MAX = 7 * 86_400


class PermanentError(Exception):
    """Raise it in a handler to dead-letter the record without further attempts."""


class UnknownJobError(Exception):
    """Raise it in a handler that does not know the kind of its job, to leave it to a newer worker.

    While the job is younger than the group's `decode_grace`, it is postponed without using an
    attempt. After that, the attempt fails. A value that is not of the topic's type does the same.
    """


class JobCanceledError(Exception):
    """The `cancel_reason` of a handler if somebody has canceled its job with `include_running`.

    The other jobs of a batch are delivered again, without using an attempt. In a group with one
    attempt, a batch is stopped only if all of its jobs are canceled, or its lease is lost.

    Attributes:
        jobs: The `job_identity` of each canceled job.
    """

    def __init__(self, jobs: Sequence[str]) -> None:
        super().__init__(jobs)
        self.jobs = tuple(jobs)

    def __str__(self) -> str:
        return f"Job {', '.join(self.jobs)} was canceled"


class Delivery[V = Any](Record[V]):
    """A record that a consumer group has delivered. For a test, use `proglog.testing.delivery`.

    Attributes:
        attempt: The number of this attempt to process the record, starting at 1.
        is_last_attempt: True if a failure of this attempt makes the record a dead letter.
        retry_seconds, dead_reason, error: The argument of `retry_after`, `dead_letter` or `fail`,
            whichever was called last. The other two are None.
    """

    __slots__ = (
        "_cancel_reason",
        "_canceled",
        "_is_cancel_watched",
        "_is_lease_watched",
        "_lease_lost",
        "_name",
        "_staging",
        "attempt",
        "dead_reason",
        "error",
        "group",
        "is_last_attempt",
        "retry_seconds",
    )

    def __init__(
        self,
        message: ConsumedRecord,
        partition: int,
        attempt: int,
        lease_lost: threading.Event,
        name: str = "",
        group: str = "",
        canceled: threading.Event | None = None,
        staging: Staging | None = None,
        max_attempts: int = 0,
        inherited: Sequence[InheritedOffsets] = (),
    ) -> None:
        super().__init__(message, partition)
        self._name = name
        # A split changes neither the idempotency key nor the job's ID. The oldest match counts.
        for origin in reversed(inherited):
            if self.offset < origin.end_offset:
                self._name = origin.original_name
            original = self.original_offset
            if (self.offset if original is None else original) < origin.end_offset:
                self._original_partition = origin.partition
        self._staging = staging or Staging(None)
        self.group = group
        self.attempt = attempt
        self.is_last_attempt = 0 < max_attempts <= attempt
        self._lease_lost = lease_lost
        self._is_lease_watched = False
        self._canceled = canceled or threading.Event()
        self._cancel_reason: Exception | None = None
        self._is_cancel_watched = False
        self.retry_seconds: float | None = None
        self.dead_reason: str | None = None
        self.error: Exception | None = None

    @property
    def canceled(self) -> threading.Event:
        """Set at the time limit, at the deadline of a shutdown, and when the job is canceled.

        The handler's result no longer counts then. If the job is canceled, a handler that has not
        been interrupted, and has accessed neither this nor `cancel_reason`, can still finish it.
        """
        self._is_cancel_watched = True
        return self._canceled

    @canceled.setter
    def canceled(self, event: threading.Event) -> None:
        self._canceled = event

    @property
    def cancel_reason(self) -> Exception | None:
        """Why `canceled` is set, such as a `JobCanceledError` or a `TimeoutError`."""
        self._is_cancel_watched = True
        return self._cancel_reason

    @cancel_reason.setter
    def cancel_reason(self, reason: Exception | None) -> None:
        self._cancel_reason = reason

    @property
    def lease_lost(self) -> threading.Event:
        """Set when the lease is lost, for example after a long network outage.

        Stop processing the record then, because another member may receive it. Once it is set, the
        result of a handler that has accessed it does not count.
        """
        self._is_lease_watched = True
        return self._lease_lost

    @lease_lost.setter
    def lease_lost(self, event: threading.Event) -> None:
        self._lease_lost = event

    @property
    def topic(self) -> str:
        return self._name.partition("~")[0]

    @property
    def idempotency_key(self) -> str:
        """The same on every attempt, and different for every other record of any topic.

        Store it with the result of the work, so that a repeated delivery has no effect.
        """
        return f"{self._name}:{self.offset}:{self._message.append_time_unix_us}"

    @property
    def transaction(self) -> Transaction:
        """What the handler stages here is appended atomically with the acknowledgement.

        If a key that it has read has changed, the record is delivered again without using an
        attempt. The records of a batch share one transaction. If only some of them are done, it is
        discarded, and the handler is called again with those.
        """
        return Transaction(self._staging)

    def retry_after(self, delay: Duration) -> None:
        """Have the record delivered again after up to 7 days, without using an attempt.

        It takes effect when the handler returns. Later records of the key wait for this one.
        """
        seconds = to_seconds(delay, "delay", _RETRY_AFTER_SECONDS_MAX)
        self.retry_seconds, self.dead_reason, self.error = seconds, None, None

    def dead_letter(self, reason: str) -> None:
        """Have the record dead-lettered without further attempts, when the handler returns."""
        if not isinstance(reason, str):
            raise TypeError(f"reason must be a str, not {type(reason).__name__}")
        self.retry_seconds, self.dead_reason, self.error = None, reason, None

    def fail(self, error: Exception) -> None:
        """Fail this record of a batch when the handler returns, as if it had raised `error`."""
        if not isinstance(error, Exception):
            raise TypeError(f"error must be an exception, not {type(error).__name__}")
        self.retry_seconds, self.dead_reason, self.error = None, None, error

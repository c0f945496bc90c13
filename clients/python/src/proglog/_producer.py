"""The idempotent producer of one partition.

The server appends a batch only once, as long as it has the same epoch and sequence number. So:

1. A batch that may have been appended is retried only under its original number.
2. If such a batch is given up, its number is not used again, because the lost attempt may still
   arrive. The epoch ends instead, and opening the next one fences that attempt.
"""

import asyncio
import uuid
from collections.abc import Callable
from time import monotonic

from ._errors import LogError, is_unavailable, timed_out, to_report, with_outcome
from ._gen.log_service_pb2 import (
    OpenProducerRequest,
    OpenProducerResponse,
    ProduceRequest,
    ProduceResponse,
)
from ._partitions import Layout
from ._reasons import IS_FAILED_CONDITION, IS_PRODUCER_OUT_OF_STEP
from ._tasks import Backoff
from ._transport import Transport

# The topic has forgotten the producer, or was replaced. No other client has the producer's ID, so
# only a restored topic can have a higher epoch for it.
_OUT_OF_STEP = IS_PRODUCER_OUT_OF_STEP | {"PRODUCER_FENCED"}
# The time for opening a producer, if another partition could take the records.
_TEST_SECONDS = 2.0


class Unavailable(Exception):
    """The partition is unavailable, and has appended nothing of the batch."""


class Producer:
    """Sends one batch at a time."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.failure: LogError | None = None
        """Why the last attempt failed, if a retry may succeed."""
        self.failed_at = 0.0
        self._transport = transport
        self._name = name
        self._id = uuid.uuid4().hex
        self._epoch: int | None = None
        self._sequence = 0
        self._time_us = 0
        self._turn = asyncio.Lock()

    async def find_layout(self, deadline: float) -> Layout:
        """Open the producer, which fails with the layout if the name is a partitioned topic's."""
        async with self._turn:
            return await self._find_layout(deadline)

    async def _find_layout(self, deadline: float) -> Layout:
        self._epoch = None
        try:
            response = await self._transport.call(
                "LogService/OpenProducer",
                OpenProducerRequest(topic=self._name, producer_id=self._id),
                OpenProducerResponse,
                is_patient=True,
                deadline=deadline,
            )
        except LogError as error:
            return Layout.of(self._name, with_outcome(error, False))
        self._epoch, self._sequence, self._time_us = response.epoch, 0, 0
        return Layout(self._name)

    async def send(
        self,
        request: ProduceRequest,
        deadline: float,
        may_move: Callable[[], bool] = lambda: False,
        retried_count: int | None = None,
    ) -> ProduceResponse:
        """Send a batch until it is appended or refused, or the deadline has passed.

        Raises Unavailable instead of retrying, if `may_move` says that another partition will do.

        With `retried_count`, retries have only that many of the records, and the others are removed
        from the request. The offsets of the response tell which of the two forms was appended.
        """
        async with self._turn:
            if monotonic() >= deadline:
                late = timed_out("Cannot append: earlier appends have used up the timeout")
                raise with_outcome(self.failure or late, False)
            return await self._send(request, deadline, may_move, retried_count)

    async def _send(
        self,
        request: ProduceRequest,
        deadline: float,
        may_move: Callable[[], bool],
        retried_count: int | None,
    ) -> ProduceResponse:
        backoff = Backoff()
        is_unknown = False
        reported: LogError | None = None
        try:
            while True:
                try:
                    if self._epoch is None:
                        test_end = monotonic() + _TEST_SECONDS
                        await self._open(min(deadline, test_end) if may_move() else deadline)
                    end = deadline if retried_count is None else (monotonic() + deadline) / 2
                    response = await self._produce(request, end)
                    is_unknown = False
                    return response
                except LogError as error:
                    reported = to_report(error, reported)
                    self.failure = reported if error.is_retryable else None
                    self.failed_at = monotonic()
                    # Without an epoch, the error is that of OpenProducer, and nothing was sent.
                    is_unknown |= self._epoch is not None and error.may_be_done
                    # If no server can be reached, another partition is no better.
                    is_down = error.code == "deadline_exceeded" or (
                        error.reason is not None and is_unavailable(error)
                    )
                    if is_down and not is_unknown and may_move():
                        self._epoch = None
                        raise Unavailable from None
                    if retried_count is not None:
                        del request.records[retried_count:]
                        retried_count = reported = None
                        continue
                    is_forgotten = error.reason in _OUT_OF_STEP and not is_unknown
                    if is_forgotten:
                        self._epoch = None
                    delay = backoff.next()
                    is_late = monotonic() + delay > deadline
                    if is_late or not (error.is_retryable or is_forgotten):
                        # The server recognizes a retry before it checks conditions, so a conflict
                        # proves that no attempt has succeeded. A topic that has grown says so.
                        is_conflict = error.reason in IS_FAILED_CONDITION
                        is_never_stored = is_conflict or error.metadata.get("stored") == "no"
                        may_be_done = is_unknown and not is_never_stored
                        raise with_outcome(reported, may_be_done) from error.__cause__
                await asyncio.sleep(delay)
        except BaseException as error:
            if is_unknown or not isinstance(error, LogError):
                self._epoch = None
            raise

    async def _open(self, deadline: float) -> None:
        request = OpenProducerRequest(topic=self._name, producer_id=self._id)
        response = await self._transport.attempt(
            "LogService/OpenProducer", request, OpenProducerResponse, deadline
        )
        self._epoch, self._sequence, self._time_us = response.epoch, 0, 0

    async def _produce(self, request: ProduceRequest, deadline: float) -> ProduceResponse:
        assert self._epoch is not None
        request.topic = self._name
        stamp = request.producer
        stamp.id, stamp.epoch, stamp.sequence = self._id, self._epoch, self._sequence
        response = await self._transport.attempt(
            "LogService/Produce", request, ProduceResponse, deadline
        )
        # Below feature level 8, a restored topic may know the epoch from an earlier topic.
        is_old = response.duplicate and response.append_time_unix_us < self._time_us
        if is_old and not response.duplicate_records:
            message = "Cannot append: the topic was replaced"
            raise LogError(message, "failed_precondition", "PRODUCER_UNKNOWN")
        self.failure = None
        self._sequence += 1
        self._time_us = response.append_time_unix_us
        return response

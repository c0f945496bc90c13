"""Inspects and changes one job of a consumer group, in both APIs."""

import asyncio
import re
import uuid
from collections.abc import Coroutine
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, cast

from ._arguments import (
    Duration,
    duration_fields,
    to_count,
    to_flag,
    to_micros,
    to_partition,
    to_seconds,
)
from ._cursor import Positioned
from ._errors import LogError, closed
from ._gen import group_service_pb2 as pb
from ._handles import GroupHandle, Handle
from ._partitions import call_partition
from ._tasks import Stopped, until_true, wait_for_end
from ._waiting import time_in

# It is below the time in which a server must answer an ordinary call.
_POLL_SECONDS = 5
_OUTAGE_PAUSE_SECONDS = 0.5

JobState = Literal[
    "delayed",
    "queued",
    "blocked",
    "running",
    "retrying",
    "dead-letter",
    "done",
    "canceled",
    "unknown",
]


@dataclass(frozen=True)
class JobStatus:
    """The state of one job in one consumer group."""

    state: JobState
    is_ended: bool
    """True if the state does not change unless somebody acts. Only "done" is a success."""
    attempts: int
    """The number of failed attempts. It is 0 once the job is done or canceled."""
    reason: str | None
    """The last failure of a job that is retrying or is a dead letter."""
    fail_time: datetime | None
    member: str | None
    """The worker that runs the job, or else the one whose attempt failed last."""
    due_time: datetime | None
    blocked_by: str | None
    """The ID of the retrying job or the dead letter for which a blocked job waits."""
    unknown_cause: str | None
    """Why the state is "unknown", such as "removed" after retention."""


def job_identity(job: Positioned | str) -> str:
    """Return a job's ID, such as "0-17": the partition and the offset that its append returned.

    It is the same for the result of an append, a duplicate of it, the record in a handler and an
    item of a listing. All libraries and the CLI accept it.
    """
    partition, offset, _ = _locate(job)
    return f"{partition}-{offset}"


def job_id(job: Positioned | str) -> str:
    """Return the ID of a job, followed by a time if one is known.

    With the time, a topic that was deleted and created again refuses the text instead of selecting
    another job. Use it only for that check. Otherwise use `job_identity`, whose results can be
    compared.
    """
    partition, offset, micros = _locate(job)
    return f"{partition}-{offset}-{micros}" if micros else f"{partition}-{offset}"


def _locate(job: Positioned | str) -> tuple[int, int, int]:
    """Return the partition, the offset, and the append time or 0."""
    partition: int | None
    offset: int | None
    if isinstance(job, str):
        match = re.fullmatch(r"(\d+)-(\d+)(?:-(\d+))?", job, re.ASCII)
        if match is None:
            raise ValueError(f'expected the ID of a job, such as "0-17", not {job[:100]!r}')
        partition, offset, micros = map(int, match.groups("0"))
    elif hasattr(job, "offset") and hasattr(job, "partition"):
        time = None if getattr(job, "is_duplicate", False) else getattr(job, "time", None)
        time = getattr(job, "_appended_time", time)
        original = getattr(getattr(job, "record", job), "original_offset", None)
        partition, offset = job.partition, job.offset if original is None else original
        partition = getattr(getattr(job, "record", job), "_original_partition", partition)
        micros = 0 if time is None else to_micros(time, "time")
    else:
        raise TypeError(f"expected the result of append() or its ID, not {type(job).__name__}")
    return to_partition(partition) or 0, to_count(offset, "offset"), to_count(micros, "time")


def _word(name: str, prefix: str) -> str:
    return name.removeprefix(prefix).lower().replace("_", "-")


def _to_status(job: pb.Job) -> JobStatus:
    cause = _word(pb.UnknownCause.Name(job.unknown_cause), "UNKNOWN_CAUSE_")
    blocked_by = job.blocking_job or f"{job.partition}-{job.blocking_offset}"
    return JobStatus(
        state=cast("JobState", _word(pb.JobState.Name(job.state), "JOB_STATE_")),
        is_ended=job.ended,
        attempts=job.attempts,
        reason=job.reason or None,
        fail_time=time_in(job, "fail_time_unix_us"),
        member=job.member or None,
        due_time=time_in(job, "due_time_unix_us"),
        blocked_by=blocked_by if job.HasField("blocking_offset") else None,
        unknown_cause=cause if job.unknown_cause else None,
    )


class _JobCalls(Handle):
    """Its coroutines run on the client's event loop."""

    def __init__(self, group: GroupHandle[Any], job: Positioned | str) -> None:
        super().__init__(group._root)
        self._topic = group._topic
        self._partition, offset, micros = _locate(job)
        self._identity = {"group": group.name, "offset": offset, "append_time_unix_us": micros}

    async def _call(self, method: str, **fields: object) -> JobStatus:
        async def call(name: str) -> Any:
            request = getattr(pb, f"{method}Request")(topic=name, **{**self._identity, **fields})
            response = getattr(pb, f"{method}Response")
            return await self._client.transport.call(f"GroupService/{method}", request, response)

        return _to_status((await call_partition(self._topic, self._partition, call)).job)

    async def _wait(self, timeout: Duration | None) -> JobStatus:
        seconds = None if timeout is None else to_seconds(timeout, "timeout")
        # The first call fails if no server responds, so that a wrong address is noticed.
        status = await self._call("GetJob")
        return status if status.is_ended else await self._until_ended(seconds)

    async def _until_ended(self, seconds: float | None) -> JobStatus:
        try:
            return await until_true(lambda: self._client.is_closing, self._poll_for(seconds))
        except Stopped:
            raise closed() from None

    async def _poll_for(self, seconds: float | None) -> JobStatus:
        try:
            return await asyncio.wait_for(self._poll(), seconds)
        except TimeoutError:
            raise TimeoutError(f"the job has not ended within {seconds:g} s") from None

    async def _poll(self) -> JobStatus:
        wait = duration_fields(min(_POLL_SECONDS, self._client.transport.timeout / 2))
        while True:
            try:
                if (status := await self._call("GetJob", wait=wait)).is_ended:
                    return status
            except LogError as error:
                if not error.is_retryable:
                    raise
                await asyncio.sleep(_OUTAGE_PAUSE_SECONDS)

    async def _cancel(self, all_groups: bool, include_running: bool) -> bool:
        status = await self._call(
            "CancelJob",
            all_groups=to_flag(all_groups, "all_groups"),
            include_running=to_flag(include_running, "include_running"),
        )
        if include_running and status.state == "running":
            status = await self._until_ended(None)
        return status.state == "canceled"

    async def _reschedule(
        self, delay: Duration | None, not_before: datetime | None, all_groups: bool
    ) -> JobStatus:
        if (delay is None) == (not_before is None):
            raise TypeError("reschedule() needs either delay or not_before")
        return await self._call(
            "RescheduleJob",
            delay=None if delay is None else duration_fields(to_seconds(delay, "delay")),
            not_before_unix_us=None if not_before is None else to_micros(not_before, "not_before"),
            all_groups=to_flag(all_groups, "all_groups"),
            request_id=uuid.uuid4().hex,
        )


class Job(_JobCalls):
    """A handle to one job in one consumer group."""

    def status(self) -> JobStatus:
        return self._client.call(self._call("GetJob")).result()

    def wait(self, timeout: Duration | None = None) -> JobStatus:
        """Wait until the job has ended, also through outages, or raise TimeoutError.

        Check `state`, because it also returns for a dead letter.
        """
        return self._until_done(self._wait(timeout))

    def _until_done[T](self, work: Coroutine[Any, Any, T]) -> T:
        waiting = self._client.call(work)
        try:
            wait_for_end(waiting)
            return waiting.result()
        finally:
            waiting.cancel()

    def cancel(self, *, all_groups: bool = False, include_running: bool = False) -> bool:
        """Return True if the job is canceled, and False if it is running, done or unknown.

        With `include_running`, the handler of a running job is
        canceled with a `JobCanceledError`, and the call waits until the job has ended.

        A delayed job can only be changed for all groups, so with several it needs `all_groups`.
        Once the job is due, that option fails with JOB_NOT_DELAYED.
        """
        return self._until_done(self._cancel(all_groups, include_running))

    def reschedule(
        self,
        *,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        all_groups: bool = False,
    ) -> JobStatus:
        """Move the time of a waiting job, or retry a dead letter. With `delay=0`, it is due now.

        Any other job fails with JOB_NOT_WAITING.
        """
        return self._client.call(self._reschedule(delay, not_before, all_groups)).result()


class AsyncJob(_JobCalls):
    """Like `proglog.Job`."""

    async def status(self) -> JobStatus:
        return await self._client.call_async(self._call("GetJob"))

    async def wait(self, timeout: Duration | None = None) -> JobStatus:
        """Wait until the job has ended, also as a dead letter, or raise TimeoutError."""
        return await self._client.call_async(self._wait(timeout))

    async def cancel(self, *, all_groups: bool = False, include_running: bool = False) -> bool:
        """Return True if the job is canceled, and False if it is running, done or unknown."""
        return await self._client.call_async(self._cancel(all_groups, include_running))

    async def reschedule(
        self,
        *,
        delay: Duration | None = None,
        not_before: datetime | None = None,
        all_groups: bool = False,
    ) -> JobStatus:
        """Move the time of a waiting job, or retry a dead letter. With `delay=0`, it is due now."""
        return await self._client.call_async(self._reschedule(delay, not_before, all_groups))

"""Runs a handler on the records of a consumer group.

The worker has a slot for each unit of concurrency, and polls for the partitions that have records
(ADR 27). Each of those waits for a slot, and has a *turn*: it receives and works until it is empty
or another waits. A topic without partitions needs no poll, because one Receive at a time waits for
its records. Either way, an idle worker has one call in flight.
"""

import asyncio
import contextlib
import inspect
import math
import threading
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from time import monotonic
from typing import Any, TypedDict

from ._admin import GroupAdmin
from ._arguments import (
    Duration,
    check_stop,
    to_count,
    to_positive_seconds,
    to_seconds,
)
from ._attempt import RELEASED, Attempt, Interrupted, Outcomes, failure
from ._committer import Committer
from ._delivery import Delivery, JobCanceledError
from ._delivery_size import DeliverySize
from ._delivery_work import DeliveryWork
from ._errors import LogError
from ._failure_log import FailureLog
from ._gen import group_service_pb2 as pb
from ._member import Lease, Member, new_worker_id, persist
from ._partitions import partition_name
from ._rate import Permits, RateLimit
from ._records import identity_of, typed
from ._staging import Staging
from ._tasks import Stopped, Tasks, poll, until, until_true
from ._transport import ANSWER_SECONDS, Transport
from ._values import Codec

_CONCURRENCY_MAX = 1_000
_WAIT_SECONDS = 10
# A server counts a worker for 10 seconds after its last call.
_ANNOUNCE_SECONDS = 4
BATCH_SIZE_MAX = 1_000
# A canceled handler has this long to end, before its records are settled without it.
_GRACE_SECONDS = 1.0

# In place of a partition: the topic itself, as long as it has no partitions.
_WHOLE = -1

_REFRESH_SECONDS = 0.05
_TURN_SECONDS = 0.05
# A Receive that takes this long gives up its slot and its permits, so that a partition without a
# leader holds up no other.
_STALL_SECONDS = 0.5
# Its records then wait this long for permits, before they are released.
_REGAIN_SECONDS = 5.0
# A partition may lack the group for this long, while the group is being created.
_MISSING_SECONDS_MAX = 30.0


class WorkerOptions(TypedDict, total=False):
    """The options of `run` and `run_batches`."""

    concurrency: int
    """How many calls of the handler run at the same time, from 1 (the default) to 1,000."""
    stop: threading.Event | asyncio.Event | None
    """Stops the worker when it is set."""
    handler_timeout: Duration | None
    """A handler that runs for longer is canceled, and its attempt fails."""
    shutdown_timeout: Duration | None
    """How long a stopping worker waits for its handlers. It then cancels them, and releases their
    records without using an attempt."""
    rate_limit: tuple[int, Duration] | None
    """This worker begins at most so many records in any period of this length."""


class Worker:
    """Checks its arguments on the caller's thread. `stop` and `abort` are for any thread."""

    def __init__(
        self,
        transport: Transport,
        group: GroupAdmin,
        codec: Codec | None,
        handle: Callable[[Attempt], asyncio.Future[object]],
        batch_size: int | None,
        /,
        concurrency: int = 1,
        stop: threading.Event | asyncio.Event | None = None,
        handler_timeout: Duration | None = None,
        shutdown_timeout: Duration | None = None,
        rate_limit: tuple[int, Duration] | None = None,
        **unknown: object,
    ) -> None:
        if unknown:
            names = ", ".join(WorkerOptions.__annotations__)
            raise TypeError(f"unknown option {min(unknown)!r}; expected one of {names}")
        check_stop(stop)
        self._handler_seconds: float | None = None
        if handler_timeout is not None:
            self._handler_seconds = to_positive_seconds(handler_timeout, "handler_timeout")
        self._shutdown_seconds = math.inf
        if shutdown_timeout is not None:
            self._shutdown_seconds = to_seconds(shutdown_timeout, "shutdown_timeout")
        self._rate_limit = None if rate_limit is None else RateLimit(rate_limit)
        self._codec, self._size = codec, DeliverySize(batch_size)
        self._concurrency = to_count(concurrency, "concurrency", 1, _CONCURRENCY_MAX)
        self._transport = transport
        self._admin = group
        self._topic, self._group = group.topic, group.name
        self._handle = handle
        self._is_stop_set: Callable[[], bool] = (lambda: False) if stop is None else stop.is_set
        self._is_stop_called = False
        self._failure: Exception | None = None
        self._id = new_worker_id()
        self._members: list[Member] = []
        self._leases: defaultdict[str, set[Lease]] = defaultdict(set)
        self._is_partitioned = False
        # The member whose Receive waits for records of the whole topic.
        self._waiter: Member | None = None
        # The partitions whose last Receive got all the records that it asked for.
        self._full: set[int] = set()
        # For each handler in progress, a function that cancels it with an error.
        self._cancels: set[Callable[[Exception], None]] = set()
        self._failures = FailureLog(transport)
        self._stops: set[str] = set()
        self._tasks = Tasks()
        self._slots = asyncio.Semaphore(concurrency)
        self._idle: defaultdict[int, list[Member]] = defaultdict(list)
        # The turns of each partition that wait for a slot, and that wait for a Receive.
        self._queued: set[int] = set()
        self._receiving: Counter[int] = Counter()
        self._received = asyncio.Event()

    def stop(self) -> None:
        self._is_stop_called = True

    def abort(self) -> None:
        """Stop as if the deadline of the shutdown had passed."""
        self._shutdown_seconds = 0
        self.stop()

    async def run(self) -> None:
        self._stopped = asyncio.create_task(poll(self.is_stopping))
        aborting = asyncio.create_task(self._abort_at_deadline())
        self._committer = Committer(self._transport, self._concurrency, self._stopped, aborting)
        try:
            self._spawn(self._begin())
            await self._tasks.wait()
            deadline = monotonic() + min(ANSWER_SECONDS, self._transport.timeout)
            await asyncio.gather(*(member.close(deadline) for member in self._members))
        finally:
            self._stopped.cancel()
            aborting.cancel()
            self._tasks.cancel()
        if self._failure is not None:
            raise self._failure

    def is_stopping(self) -> bool:
        self._is_stop_called = self._is_stop_called or self._is_stop_set()
        return self._is_stop_called

    async def _abort_at_deadline(self) -> None:
        await self._stopped
        stopped_at = monotonic()
        await poll(lambda: monotonic() >= stopped_at + self._shutdown_seconds)
        for cancel in self._cancels:
            cancel(Interrupted())

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        async def guarded() -> None:
            try:
                await work
            except Stopped:
                pass
            except Exception as error:
                self._fail(error)

        self._tasks.start(guarded())

    def _fail(self, error: Exception) -> None:
        self._failure = self._failure or error
        self.stop()

    async def _begin(self) -> None:
        deadline = math.inf if self._transport.waits_for_server else None
        request = pb.FindReadyPartitionsRequest(
            topic=self._topic, group=self._group, member=self._id
        )
        what = f'work on "{self._topic}" in "{self._group}"'
        call = self._transport.begin(
            what,
            lambda: self._transport.call(
                "GroupService/FindReadyPartitions",
                request,
                pb.FindReadyPartitionsResponse,
                deadline=deadline,
            ),
        )
        response = await until(self._stopped, call)
        if response.partition_count > 1:
            self._start_polls(response)
        else:
            self._enqueue(_WHOLE)
            await until(self._stopped, self._announce(request))

    async def _announce(self, request: pb.FindReadyPartitionsRequest) -> None:
        """Keep the worker counted while it waits for its rate limit, and so does not receive."""
        method, response = "GroupService/FindReadyPartitions", pb.FindReadyPartitionsResponse
        while not self._is_partitioned:
            await asyncio.sleep(_ANNOUNCE_SECONDS)
            if self._waiter is None:
                # The calls that get records report any lasting error.
                with contextlib.suppress(LogError):
                    deadline = monotonic() + _ANNOUNCE_SECONDS
                    await self._transport.call(method, request, response, deadline=deadline)

    def _start_polls(self, response: pb.FindReadyPartitionsResponse) -> None:
        if not self._is_partitioned:
            self._is_partitioned = True
            self._spawn(self._poll(response))

    def _new_member(self, name: str) -> Member:
        member_id = f"{self._id}-{len(self._members)}"
        member = Member(
            self._transport, name, self._group, member_id, self._stops, self._leases[name]
        )
        self._members.append(member)
        return member

    def _reserve(self, permits: Permits, count: int) -> Awaitable[int]:
        reserving = permits.reserve(count)
        return until(self._stopped, reserving) if permits.may_wait else reserving

    async def _work(self, member: Member, lease: Lease, partition: int, permits: Permits) -> None:
        async def process(received: list[pb.ReceivedRecord]) -> Outcomes:
            staging, canceled = Staging(self._transport), threading.Event()
            shared = lease.lost, lease.source, self._group, canceled, staging, lease.max_attempts
            records: list[Delivery] = [
                Delivery(one.record, partition, one.attempt, *shared, lease.inherited)
                for one in received
            ]
            attempt = Attempt(typed(records, self._codec), lease.has_total_order, staging)
            error = await self._call(attempt, lease)
            staging.is_ended = True
            is_job_canceled = isinstance(records[0]._cancel_reason, JobCanceledError)
            if is_job_canceled and (error is not None or attempt.may_be_cut_short):
                return attempt.outcomes(RELEASED)
            if lease.lost.is_set() and any(one._is_lease_watched for one in records):
                # The handler may have returned with its work unfinished.
                return attempt.outcomes(RELEASED)
            outcomes = attempt.outcomes(None if error is None else failure(error))
            if not staging.is_used or (error is not None and canceled.is_set()):
                return outcomes

            def again(offsets: set[int]) -> Awaitable[Outcomes]:
                return process([one for one in received if one.record.offset in offsets])

            return await self._committer.finish(member, lease, attempt, outcomes, again)

        work = DeliveryWork(member, lease, permits, self._failures, process, self.is_stopping)
        await work.run(self._size)

    async def _call(self, attempt: Attempt, lease: Lease) -> BaseException | None:
        """Call the handler, and return the error that applies to all its records."""
        loop, call = asyncio.get_running_loop(), self._handle(attempt)
        cause: Exception | None = None

        def cancel(error: Exception) -> None:
            nonlocal cause
            if cause is None and not call.done():
                cause = error
                attempt.cancel(error)
                loop.call_later(_GRACE_SECONDS, abandon)

        def interrupt(reason: Exception) -> None:
            # The handler is not abandoned, because its job keeps its key until it has stopped.
            lease.interrupt = None
            if cause is None and not call.done():
                attempt.cancel(reason)

        def abandon() -> None:
            if not call.done():
                call.set_result(None)
                message = 'The canceled handler of job %s of "%s" in group "%s" is still running'
                job = identity_of(attempt.first)
                self._transport.warn(message, job, self._topic, self._group)

        timer = None
        if (limit := self._handler_seconds) is not None:
            late = TimeoutError(f"The handler exceeded its time limit of {limit:g} s")
            timer = loop.call_later(limit, cancel, late)
        self._cancels.add(cancel)
        lease.interrupt = interrupt
        with contextlib.suppress(Exception):
            await call
        self._cancels.remove(cancel)
        lease.interrupt = None
        if timer is not None:
            timer.cancel()
        if (error := call.exception() if cause is None else cause) is not None:
            if isinstance(error, Interrupted):
                self.stop()
            return error
        result = call.result()
        if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            # The work has not been done, and no other record would fare better.
            kind = type(result).__name__
            self._fail(TypeError(f"the handler has returned an unfinished {kind}"))
            return Interrupted()
        return None

    async def _poll(self, response: pb.FindReadyPartitionsResponse) -> None:
        request = pb.FindReadyPartitionsRequest(
            topic=self._topic, group=self._group, member=self._id, wait={"seconds": _WAIT_SECONDS}
        )
        down_since: dict[int, float] = {}
        while True:
            down_since = self._note_unavailable(response.unavailable_partitions, down_since)
            for partition in response.ready_partitions:
                # A Receive in flight finds the same records.
                if not self._receiving[partition]:
                    self._enqueue(partition)
            if response.ready_partitions:
                # The server would name the same partitions again at once.
                self._received.clear()
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._received.wait(), _REFRESH_SECONDS)
            method = "GroupService/FindReadyPartitions"
            call = persist(self._transport, method, request, type(response), _WAIT_SECONDS)
            response, _ = await until(self._stopped, call)

    def _note_unavailable(
        self, partitions: Sequence[pb.UnavailablePartition], before: dict[int, float]
    ) -> dict[int, float]:
        since = {}
        for one in partitions:
            # This may only mean that the leader is busy, but it does not end an outage.
            if one.reason == "DEADLINE_EXCEEDED" and one.partition not in before:
                continue
            since[one.partition] = before.get(one.partition, monotonic())
            elapsed = monotonic() - since[one.partition]
            if one.partition not in before:
                message = 'Partition %d of "%s" is unavailable to group "%s": %s'
                self._transport.warn(message, one.partition, self._topic, self._group, one.error)
            elif one.reason == "GROUP_NOT_FOUND" and elapsed >= _MISSING_SECONDS_MAX:
                # Its own error then ends the work.
                self._enqueue(one.partition)
        return since

    def _enqueue(self, partition: int, is_double: bool = False) -> None:
        if partition not in self._queued and not self.is_stopping():
            self._queued.add(partition)
            self._spawn(self._turn(partition, is_double))

    async def _turn(self, partition: int, is_double: bool) -> None:
        is_whole = partition == _WHOLE
        slot, permits = _Slot(self._slots), Permits(self._rate_limit)

        def give_up() -> None:
            slot.release()
            permits.keep(0)

        try:
            await slot.take()
            self._queued.discard(partition)
            idle = self._idle[partition]
            if self.is_stopping():
                return
            if is_double:
                self._enqueue(partition)
            name = self._topic if is_whole else partition_name(self._topic, partition)
            member = idle.pop() if idle else self._new_member(name)
            ends_at = monotonic() + _TURN_SECONDS
            while not self.is_stopping():
                wanted = await self._reserve(permits, self._size.count)
                if is_whole:
                    lease = await self._receive_whole(member, wanted)
                else:
                    lease = await self._receive(member, partition, wanted, give_up)
                self._queue_next(partition, lease is not None and len(lease.records) == wanted)
                if lease is None:
                    break
                with member.renewing(lease):
                    if not permits.may_wait:
                        await slot.take()
                    else:
                        with contextlib.suppress(Stopped, TimeoutError):
                            # The turns that wait for the limit keep their slots for a period.
                            await until_true(permits.is_limit_reached, slot.take())
                            reserving = self._reserve(permits, len(lease.records))
                            await asyncio.wait_for(reserving, _REGAIN_SECONDS)
                    await self._work(member, lease, max(partition, 0), permits)
                is_wanted = not is_whole and self._slots.locked()
                # Outcomes must not wait for the rate limit.
                if permits.may_wait or (monotonic() >= ends_at and is_wanted):
                    break
        finally:
            give_up()
        await until(self._stopped, member.drain())
        idle.append(member)

    def _queue_next(self, partition: int, is_full: bool) -> None:
        """So one partition can occupy all slots, and several share them in rotation.

        Two full deliveries in a row begin two turns, which fills n slots in log n round trips.
        """
        if is_full:
            self._enqueue(partition, partition in self._full)
            self._full.add(partition)
            return
        self._full.discard(partition)
        if not self._is_partitioned and self._waiter is None:
            self._enqueue(_WHOLE)

    async def _receive_whole(self, member: Member, count: int) -> Lease | None:
        self._waiter = self._waiter or member
        wait = _WAIT_SECONDS if member is self._waiter else 0
        try:
            return await until(self._stopped, member.receive(count, wait))
        except LogError as error:
            if error.reason != "PARTITION_REQUIRED":
                raise
            member.take_back_outcomes()
            self._start_polls(pb.FindReadyPartitionsResponse())
            return None
        finally:
            if wait:
                self._waiter = None

    async def _receive(
        self, member: Member, partition: int, count: int, on_stall: Callable[[], None]
    ) -> Lease | None:
        self._receiving[partition] += 1
        timer = asyncio.get_running_loop().call_later(_STALL_SECONDS, on_stall)
        try:
            return await until(self._stopped, member.receive(count, 0))
        finally:
            timer.cancel()
            self._receiving[partition] -= 1
            if not self._queued and not any(self._receiving.values()):
                self._received.set()


class _Slot:
    def __init__(self, slots: asyncio.Semaphore) -> None:
        self._slots = slots
        self._is_held = False

    async def take(self) -> None:
        if not self._is_held:
            self._is_held = await self._slots.acquire()

    def release(self) -> None:
        if self._is_held:
            self._is_held = False
            self._slots.release()

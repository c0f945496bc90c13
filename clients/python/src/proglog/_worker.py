"""Runs a handler on the records of a consumer group.

A topic with one partition gets a member for each unit of concurrency. For a partitioned topic
(ADR 58), the worker has that many slots, and polls for the partitions that have records. Each of
those waits for a slot, and has a *turn*: it receives and works until it is empty or another waits.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import math
import uuid
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from time import monotonic
from typing import Any

from ._admin import GroupAdmin
from ._arguments import Start, start_fields, to_count
from ._errors import LogError
from ._gen import group_service_pb2 as pb
from ._member import Lease, Member, persist
from ._partitions import partition_name
from ._records import Delivery
from ._tasks import Stopped, Tasks, until
from ._transport import ANSWER_SECONDS, Transport
from ._warnings import warn

_CONCURRENCY_MAX = 1_000
_WAIT_SECONDS = 10
# A member takes more records at once as long as it is done with them in the first time. It
# releases those that it has not begun after the second, so that they do not wait for a slow one.
_QUICK_SECONDS = 0.05
_SLOW_SECONDS = 0.2
_AT_ONCE_MAX = 100
_STOP_CHECK_SECONDS = 0.1

_REFRESH_SECONDS = 0.05
_TURN_SECONDS = 0.05
# A Receive that takes this long gives up its slot, so that a partition without a leader holds up
# no other.
_STALL_SECONDS = 0.5
# A partition may lack the group for this long, while the group is being created.
_MISSING_SECONDS_MAX = 30.0
# The server stores this many bytes of the reason for a failure.
_REASON_LENGTH_MAX = 200


def failure_reason(error: BaseException) -> str:
    """Describe an exception and its cause, for people who look at dead letters."""
    parts = []
    for one in filter(None, (error, error.__cause__)):
        parts.append(type(one).__name__)
        with contextlib.suppress(Exception):
            parts.append(str(one)[: _REASON_LENGTH_MAX // (2 if error.__cause__ else 1)])
    return _valid(": ".join(filter(None, parts)))


def _valid(text: str) -> str:
    return text.encode(errors="replace").decode()


class Interrupted(Exception):
    """A handler was ended by the program's shutdown. That is no fault of its record."""


class Worker:
    """Checks its arguments on the caller's thread. `stop` is for any thread."""

    def __init__(
        self,
        transport: Transport,
        group: GroupAdmin,
        handle: Callable[[Delivery], Awaitable[object]],
        concurrency: int,
        start: Start | None,
        is_stop_set: Callable[[], bool] | None,
    ) -> None:
        self._concurrency = to_count(concurrency, "concurrency", 1, _CONCURRENCY_MAX)
        self._start = start
        if start is not None:
            start_fields(start)
        self._transport = transport
        self._admin = group
        self._topic, self._group = group.topic, group.name
        self._handle = handle
        self._is_stop_set = is_stop_set or (lambda: False)
        self._is_stop_called = False
        self._failure: Exception | None = None
        self._id = uuid.uuid4().hex
        self._members: list[Member] = []
        self._at_once = 1
        self._tasks = Tasks()
        self._slots = asyncio.Semaphore(concurrency)
        self._idle: defaultdict[int, list[Member]] = defaultdict(list)
        # The turns of each partition that wait for a slot, and that wait for a Receive.
        self._queued: set[int] = set()
        self._receiving: Counter[int] = Counter()
        self._received = asyncio.Event()

    def stop(self) -> None:
        self._is_stop_called = True

    async def run(self) -> None:
        self._stopped = asyncio.create_task(self._wait_for_stop())
        try:
            self._spawn(self._begin())
            await self._tasks.wait()
            deadline = monotonic() + min(ANSWER_SECONDS, self._transport.timeout)
            await asyncio.gather(*(member.close(deadline) for member in self._members))
        finally:
            self._stopped.cancel()
            self._tasks.cancel()
        if self._failure is not None:
            raise self._failure

    def is_stopping(self) -> bool:
        self._is_stop_called = self._is_stop_called or self._is_stop_set()
        return self._is_stop_called

    async def _wait_for_stop(self) -> None:
        while not self.is_stopping():
            await asyncio.sleep(_STOP_CHECK_SECONDS)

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
        # The first call fails if no server responds, so that a wrong address is noticed.
        deadline = math.inf if self._transport.waits_for_server else None
        request = pb.FindReadyPartitionsRequest(topic=self._topic, group=self._group)
        if self._start is not None:
            await until(self._stopped, self._admin.create(self._start, "keep", {}, deadline))
        call = self._transport.call(
            "GroupService/FindReadyPartitions",
            request,
            pb.FindReadyPartitionsResponse,
            deadline=deadline,
        )
        try:
            response = await until(self._stopped, call)
        except LogError as error:
            # Servers before 0.5.0 have no partitions.
            if error.code != "unimplemented":
                raise
            response = pb.FindReadyPartitionsResponse(partition_count=1)
        if response.partition_count > 1:
            return await self._poll(response)
        for _ in range(self._concurrency):
            self._spawn(self._serve(self._new_member(self._topic)))

    def _new_member(self, name: str) -> Member:
        member = Member(self._transport, name, self._group, f"{self._id}-{len(self._members)}")
        self._members.append(member)
        return member

    async def _serve(self, member: Member) -> None:
        while not self.is_stopping():
            lease = await until(self._stopped, member.receive(self._at_once, _WAIT_SECONDS))
            if lease is not None:
                with member.renewing(lease):
                    await self._work(member, lease, 0)

    async def _work(self, member: Member, lease: Lease, partition: int) -> None:
        began_at = monotonic()
        rest = list(lease.records)
        flushes = Tasks()

        def release() -> None:
            member.settle(lease.id, rest, pb.OUTCOME_RELEASED)
            rest.clear()

        def on_slow() -> None:
            release()
            flushes.start(member.flush())

        timer = asyncio.get_running_loop().call_later(_SLOW_SECONDS, on_slow)
        try:
            while rest and not self.is_stopping() and not lease.lost.is_set():
                one = rest.pop(0)
                lease.open_offset = one.record.offset
                delivery = Delivery(one.record, partition, one.attempt, lease.lost, member.topic)
                outcome, reason, delay = await self._attempt(delivery, member.topic)
                # Another member may have the records already.
                if lease.lost.is_set():
                    return
                member.settle(lease.id, [one], outcome, reason, delay)
                # Later records of its key must wait for it.
                if outcome != pb.OUTCOME_DONE:
                    break
            release()
        finally:
            timer.cancel()
            await flushes.wait()
            elapsed = monotonic() - began_at
            if elapsed < _QUICK_SECONDS:
                self._at_once = min(self._at_once * 2, _AT_ONCE_MAX)
            elif elapsed > _SLOW_SECONDS:
                self._at_once = (self._at_once + 1) // 2

    async def _attempt(self, delivery: Delivery, name: str) -> tuple[pb.Outcome, str, float | None]:
        try:
            result = await self._handle(delivery)
        except Interrupted:
            self.stop()
            return pb.OUTCOME_RELEASED, "", None
        except Exception as error:
            message = 'Attempt %d at offset %d of "%s" has failed in group "%s"'
            details = (delivery.attempt, delivery.offset, name, self._group)
            await asyncio.wrap_future(warn(message, *details, error=error))
            return pb.OUTCOME_FAILED, failure_reason(error), None
        if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            # The work has not been done, and no other record would fare better.
            kind = type(result).__name__
            self._fail(TypeError(f"the handler has returned an unfinished {kind}"))
            return pb.OUTCOME_RELEASED, "", None
        if delivery._dead_reason is not None:
            return pb.OUTCOME_SET_ASIDE, _valid(delivery._dead_reason[:_REASON_LENGTH_MAX]), None
        delay = delivery._retry_seconds
        return pb.OUTCOME_DONE if delay is None else pb.OUTCOME_RELEASED, "", delay

    async def _poll(self, response: pb.FindReadyPartitionsResponse) -> None:
        request = pb.FindReadyPartitionsRequest(
            topic=self._topic, group=self._group, wait={"seconds": _WAIT_SECONDS}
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
                with contextlib.suppress(asyncio.TimeoutError):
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
                warn(message, one.partition, self._topic, self._group, one.error)
            elif one.reason == "GROUP_NOT_FOUND" and elapsed >= _MISSING_SECONDS_MAX:
                # Its own error then ends the work.
                self._enqueue(one.partition)
        return since

    def _enqueue(self, partition: int) -> None:
        if partition not in self._queued and not self.is_stopping():
            self._queued.add(partition)
            self._spawn(self._turn(partition))

    async def _turn(self, partition: int) -> None:
        slot = _Slot(self._slots)
        try:
            await slot.take()
            self._queued.discard(partition)
            idle = self._idle[partition]
            if self.is_stopping():
                return
            name = partition_name(self._topic, partition)
            member = idle.pop() if idle else self._new_member(name)
            ends_at = monotonic() + _TURN_SECONDS
            while not self.is_stopping():
                wanted = self._at_once
                lease = await self._receive(member, partition, wanted, slot)
                if lease is None:
                    break
                # So one partition can occupy all slots, and several share them in rotation.
                if len(lease.records) == wanted:
                    self._enqueue(partition)
                with member.renewing(lease):
                    await slot.take()
                    await self._work(member, lease, partition)
                if monotonic() >= ends_at and self._slots.locked():
                    break
        finally:
            slot.release()
        await until(self._stopped, member.drain())
        idle.append(member)

    async def _receive(
        self, member: Member, partition: int, count: int, slot: _Slot
    ) -> Lease | None:
        self._receiving[partition] += 1
        timer = asyncio.get_running_loop().call_later(_STALL_SECONDS, slot.release)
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

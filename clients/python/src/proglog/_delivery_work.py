"""Passes the records of one delivery to the handler, singly or as a batch, and settles them.

A record that is not done releases only the later records of its key. A batch that fails as a whole
is divided within its lease: each such failure halves the size of the following calls, and two
successes in a row double it. So only a job that fails alone uses an attempt.

The cancellation of a job cancels the call of the handler that has it, and no further call begins
while the batch has that job. The unsettled records are released after the handler has ended:
the server cancels that job, and delivers the others again.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from time import monotonic

from ._attempt import RELEASED, Outcomes
from ._delivery import JobCanceledError
from ._delivery_size import SLOW_SECONDS, DeliverySize, Tally
from ._failure_log import FailureLog
from ._gen import group_service_pb2 as pb
from ._member import Lease, Member
from ._rate import Permits
from ._tasks import Tasks


class DeliveryWork:
    def __init__(
        self,
        member: Member,
        lease: Lease,
        permits: Permits,
        failures: FailureLog,
        process: Callable[[list[pb.ReceivedRecord]], Awaitable[Outcomes]],
        is_stopping: Callable[[], bool],
    ) -> None:
        self._member, self._lease, self._permits = member, lease, permits
        self._failures, self._process, self._is_stopping = failures, process, is_stopping
        # The records that the handler has not seen, and the unsettled ones of the current batch.
        self._rest = list(lease.records)
        self._batch: list[pb.ReceivedRecord] = []
        # Those of them that the handler has now.
        self._running: list[pb.ReceivedRecord] = []
        self._tally = Tally()
        self._flushes = Tasks()
        self._is_slow = False

    async def run(self, size: DeliverySize) -> None:
        began_at = monotonic()
        self._permits.keep(len(self._rest))
        timer = asyncio.get_running_loop().call_later(SLOW_SECONDS, self._on_slow, size)
        self._lease.on_canceled = self._on_canceled
        try:
            while self._rest and not self._must_end():
                count = self._permits.spend(min(len(self._rest), size.batch_size or 1))
                self._batch, self._rest = self._rest[:count], self._rest[count:]
                if not count or not await self._finish_batch():
                    break
            timer.cancel()
            if not self._lease.lost.is_set():
                self._member.release(self._lease.id, self._batch + self._rest)
            await self._failures.flush()
        finally:
            timer.cancel()
            self._lease.on_canceled = None
            self._permits.keep(0)
            await self._flushes.wait()
            self._member.drop_committed(self._lease)
            size.adapt(self._tally, monotonic() - began_at)

    def _must_end(self) -> bool:
        if self._is_stopping() or self._lease.lost.is_set():
            return True
        canceled = self._lease.canceled
        return bool(canceled) and any(one.record.offset in canceled for one in self._batch)

    def _on_canceled(self) -> None:
        canceled = self._lease.canceled
        offsets = [one.record.offset for one in self._running if one.record.offset in canceled]
        # With one attempt, the other jobs must not run again, so they continue while leased.
        must_finish = self._lease.max_attempts == 1 and not self._lease.lost.is_set()
        keeps_others = len(offsets) < len(self._running) and must_finish
        if offsets and not keeps_others and self._lease.interrupt:
            jobs = [self._member.describe(self._lease, one)[0] for one in offsets]
            self._lease.interrupt(JobCanceledError(jobs))
        # If the job's outcome could not be sent, it keeps the lease from being renewed.
        if self._is_slow:
            self._flushes.start(self._flush())

    def _on_slow(self, size: DeliverySize) -> None:
        """From now on, outcomes do not wait for the next Receive."""
        self._is_slow = True
        if self._rest:
            size.shrink(self._tally)
        self._member.release(self._lease.id, self._rest)
        self._rest = []
        self._permits.keep(0)
        self._flushes.start(self._flush())

    async def _flush(self) -> None:
        self._member.drop_committed(self._lease)
        await self._member.flush()

    async def _finish_batch(self) -> bool:
        """Return False if the work on the delivery must end."""
        size = whole = len(self._batch)
        successes = 0
        while self._batch:
            self._lease.open_offset = self._batch[-1].record.offset
            if self._is_slow:
                await self._flushes.wait()
                await self._flush()
            if self._must_end():
                return False
            part = self._running = self._batch[:size]
            outcomes = await self._process(part)
            self._running = []
            shared = next((one for _, one, _ in outcomes if one.is_shared), None)
            if shared is not None:
                if len(part) == whole:
                    self._failures.report_division(outcomes[0][0], whole, shared)
                size, successes = (len(part) + 1) // 2, 0
                continue
            outcomes = self._report(outcomes)
            # The worker itself has given up. Other outcomes are sent however late they are,
            # because only the server knows whether they still count.
            if all(one == RELEASED for _, one, _ in outcomes):
                return False
            del self._batch[:size]
            successes = successes + 1 if self._settle(outcomes) else 0
            if successes >= 2:
                size *= 2
        return True

    def _report(self, outcomes: Outcomes) -> Outcomes:
        reported, shown = [], None
        for record, outcome, is_behind in outcomes:
            error = outcome.error
            # Records that fail with the same error get one traceback.
            if error is not None and error is shown:
                outcome = outcome._replace(error=None)
            shown = error
            outcome = self._failures.report(self._lease, record, outcome, is_behind)
            reported.append((record, outcome, is_behind))
        return reported

    def _settle(self, outcomes: Outcomes) -> bool:
        """Return whether all the records are done."""
        for fields, same in itertools.groupby(outcomes, lambda one: one[1][:3]):
            self._member.settle(self._lease.id, [one.offset for one, _, _ in same], *fields)
        blocked: set[bytes] = set()
        for record, outcome, is_behind in outcomes:
            if outcome.kind == pb.OUTCOME_DONE:
                self._tally.done += 1
                self._lease.done.append(record.offset)
            elif is_behind:
                self._tally.wasted += 1
            else:
                self._tally.failed += 1
                blocked.add(record.key)
        if blocked:
            self._batch = self._release_blocked(self._batch, blocked)
            self._rest = self._release_blocked(self._rest, blocked)
        return not blocked

    def _release_blocked(
        self, records: list[pb.ReceivedRecord], keys: set[bytes]
    ) -> list[pb.ReceivedRecord]:
        """Return the other records."""
        behind: list[pb.ReceivedRecord] = []
        others: list[pb.ReceivedRecord] = []
        for one in records:
            key = one.record.record.key
            is_behind = self._lease.has_total_order or (key and key in keys)
            (behind if is_behind else others).append(one)
        self._tally.wasted += len(behind)
        self._member.release(self._lease.id, behind)
        return others

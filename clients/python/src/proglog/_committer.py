"""Commits the transactions of a worker's handlers."""

import asyncio
from collections.abc import Awaitable, Callable

from ._attempt import DONE, RELEASED, Attempt, Outcome, Outcomes, failure
from ._errors import LogError
from ._gen import group_service_pb2 as pb
from ._member import Lease, Member
from ._staging import Staging, conflict_backoff, is_conflict
from ._tasks import Stopped, until
from ._transport import Transport


class Committer:
    def __init__(
        self,
        transport: Transport,
        concurrency: int,
        stopped: asyncio.Future[None],
        aborted: asyncio.Future[None],
    ) -> None:
        self._transport = transport
        self._unpaused_count = concurrency
        # They are done at the start and at the deadline of a shutdown.
        self._stopped, self._aborted = stopped, aborted
        self._conflicts = conflict_backoff()

    async def finish(
        self,
        member: Member,
        lease: Lease,
        attempt: Attempt,
        outcomes: Outcomes,
        run_again: Callable[[set[int]], Awaitable[Outcomes]],
    ) -> Outcomes:
        """Return the final outcomes of an attempt whose handler has used its transaction."""
        kinds = {
            one.offset: outcome.kind for one, outcome, _ in outcomes if attempt.has_passed(one)
        }
        done = [offset for offset, kind in kinds.items() if kind == pb.OUTCOME_DONE]
        has_failed = not {pb.OUTCOME_FAILED, pb.OUTCOME_SET_ASIDE}.isdisjoint(kinds.values())
        try:
            if self._aborted.done():
                raise Stopped
            if len(done) == len(kinds):
                committing = self._commit(member, lease, attempt.staging, done)
                return attempt.outcomes(await until(self._aborted, committing))
            if has_failed and (error := await until(self._aborted, attempt.staging.check_reads())):
                place = member.describe(lease, min(kinds))
                return attempt.outcomes(await self._after_error(place, error))
        except Stopped:
            return attempt.outcomes(RELEASED)
        if not done:
            return outcomes
        # The records that are done run again, because the outputs may stem from one that has
        # failed. If they were released instead, the server would not count a failure behind them,
        # and would deliver the same batch forever.
        again = {one[0].offset: one for one in await run_again(set(done))}
        return [again.get(one[0].offset, one) for one in outcomes]

    async def _commit(
        self, member: Member, lease: Lease, staging: Staging, offsets: list[int]
    ) -> Outcome:
        """Releasing or failing a record is safe even if the commit may have succeeded.

        Only its latest delivery can be committed, and only once.
        """
        settlement = member.begin_commit(lease, offsets)
        try:
            await staging.commit(settlement)
        except LogError as error:
            return await self._after_error(member.describe(lease, offsets[0]), error)
        lease.committed_offset = offsets[-1]
        self._conflicts.relax()
        return DONE

    async def _after_error(self, place: tuple[str, str, str], error: LogError) -> Outcome:
        """A failed transaction uses an attempt only if the server would refuse it again."""
        if error.reason == "LEASE_LOST":
            self._transport.warn('Lost the lease on job %s of "%s" in group "%s"', *place)
            return RELEASED
        if error.is_retryable or error.reason in ("CONDITION_EXPIRED", "COMMIT_UNKNOWN"):
            self._transport.warn('Releasing job %s of "%s" in group "%s": %s', *place, error)
        elif not is_conflict(error):
            return failure(error)
        return await self._back_off()

    async def _back_off(self) -> Outcome:
        """Pause the handler, because its next record would often meet the same conflict.

        If all other handlers are pausing, postpone its records instead, so that a blocked key
        cannot stop the whole worker.
        """
        delay = self._conflicts.next()
        if self._unpaused_count == 1:
            return RELEASED._replace(delay=delay)
        self._unpaused_count -= 1
        try:
            await asyncio.wait([self._stopped], timeout=delay)
        finally:
            self._unpaused_count += 1
        return RELEASED

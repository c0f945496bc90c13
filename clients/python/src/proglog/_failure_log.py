"""Turns the failures of a worker into settlements and log entries."""

import asyncio
import logging
import math
import random
from concurrent.futures import Future
from time import monotonic, time

from ._attempt import Outcome
from ._delivery import Delivery
from ._gen import group_service_pb2 as pb
from ._member import Lease
from ._records import identity_of
from ._transport import Transport

# An unknown job is postponed for a tenth of its age within these limits, and for up to half of
# that again.
_POSTPONE_SECONDS_MIN = 1
_POSTPONE_SECONDS_MAX = 20
_UNKNOWN_LOG_SECONDS = 60
# Without a grace, an unknown job gets this many attempts, because released programs wait for its
# dead letter.
_UNKNOWN_ATTEMPTS_MAX = 5


class FailureLog:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._unknown_logged_at = -math.inf
        self._logged: Future[None] | None = None

    def report(self, lease: Lease, record: Delivery, outcome: Outcome, is_behind: bool) -> Outcome:
        """Log a failure, unless its record is behind another one. Return its settlement."""
        if outcome.is_unknown:
            age = max(0, time() - record.time.timestamp())
            if age < lease.decode_grace:
                return self._postpone(record, outcome, age)
            if not is_behind and not lease.decode_grace and record.attempt >= _UNKNOWN_ATTEMPTS_MAX:
                outcome = Outcome(pb.OUTCOME_SET_ASIDE, outcome.reason, error=outcome.error)
        if is_behind or outcome.kind not in (pb.OUTCOME_FAILED, pb.OUTCOME_SET_ASIDE):
            return outcome
        is_last = outcome.kind == pb.OUTCOME_SET_ASIDE or 0 < lease.max_attempts <= record.attempt
        if is_last and not lease.lost.is_set():
            effect = ", and the record is now a dead letter"
            self._log(record, outcome, effect, logging.ERROR, _blockage(lease, record))
        else:
            self._log(record, outcome, "")
        return outcome

    def report_division(self, first: Delivery, count: int, outcome: Outcome) -> None:
        if not outcome.is_unknown:
            effect = f" in a batch of {count}, and is repeated in smaller batches"
            self._log(first, outcome, effect)

    async def flush(self) -> None:
        """Wait for the entries, so that a slow logger does not let them pile up."""
        if self._logged is not None and not self._logged.done():
            await asyncio.wrap_future(self._logged)

    def _postpone(self, record: Delivery, outcome: Outcome, age: float) -> Outcome:
        if monotonic() - self._unknown_logged_at >= _UNKNOWN_LOG_SECONDS:
            self._unknown_logged_at = monotonic()
            effect = ", and the record is left for a newer worker (logged at most once a minute)"
            self._log(record, outcome, effect)
        least = min(max(age / 10, _POSTPONE_SECONDS_MIN), _POSTPONE_SECONDS_MAX)
        summary = outcome.reason.partition("\n")[0]
        return Outcome(pb.OUTCOME_RELEASED, summary, least * random.uniform(1, 1.5))

    def _log(
        self,
        record: Delivery,
        outcome: Outcome,
        effect: str,
        level: int = logging.WARNING,
        advice: str = "",
    ) -> None:
        names = ("attempt", "offset", "topic", "partition", "group")
        fields = {name: getattr(record, name) for name in names} | {"job": identity_of(record)}
        self._logged = self._transport.warn(
            'Attempt %d at job %s of "%s" has failed in group "%s"%s: %s',
            *(fields[name] for name in ("attempt", "job", "topic", "group")),
            effect,
            outcome.reason.partition("\n")[0] + advice,
            error=outcome.error,
            level=level,
            fields=fields,
        )


def _blockage(lease: Lease, record: Delivery) -> str:
    """Describe what a dead letter blocks, and the remedy."""
    if not lease.aside_blocks_key or not (record.key or lease.has_total_order):
        return ""
    blocked = "all later records" if lease.has_total_order else "its key"
    names = f"{record.topic} {record.group}"
    return (
        f". It blocks {blocked} until you run `proglog job retry {names} "
        f"{identity_of(record)}`, or the same with `cancel`. To continue after dead "
        f"letters, run `proglog queue update {names} --after-dead-letter continue`"
    )

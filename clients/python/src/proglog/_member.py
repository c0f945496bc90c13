"""One member of a consumer group in one partition: its calls, and the leases of its records."""

import asyncio
import contextlib
import copy
import logging
import math
import os
import re
import secrets
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from time import monotonic

from google.protobuf.message import Message

from ._arguments import duration_fields
from ._errors import LogError
from ._gen import group_service_pb2 as pb
from ._gen.transaction_service_pb2 import TransactionSettlement
from ._records import Record, identity_of
from ._transport import Outage, Transport

_RECEIVE = "GroupService/Receive"
_SETTLE = "GroupService/Settle"
# A lease is renewed after a quarter of its remaining time, but not more often than this.
_RENEW_SECONDS_MIN = 0.2
# How often the renewal of a lease that has ended is tried.
_LATE_RENEW_SECONDS = 1.0
# How often a member asks a group that has stopped at its limit of dead letters.
_STOPPED_POLL_SECONDS = 1


@dataclass(eq=False)
class Lease:
    """The records of one delivery."""

    id: int
    records: Sequence[pb.ReceivedRecord]
    ends_at: float
    open_offset: int
    """A record that is not settled yet. Renewing its lease renews that of the others."""
    max_attempts: int
    has_total_order: bool
    source: str
    """The name with which the idempotency keys of the records begin."""
    topic_id: int
    decode_grace: float
    aside_blocks_key: bool
    inherited: Sequence[pb.InheritedOffsets] = ()
    """Where the records from before a split were appended."""
    done: list[int] = field(default_factory=list)
    """The offsets of the records that are done."""
    committing_offset: int = -1
    committed_offset: int = -1
    """The last offset whose commit has begun, and the last one that has been committed."""
    lost: threading.Event = field(default_factory=threading.Event)
    canceled: set[int] = field(default_factory=set)
    """The offsets of canceled jobs. A lease that has no others is not renewed."""
    on_canceled: Callable[[], None] | None = None
    """Is called whenever the server reports one of them, and if the lease is then lost."""
    interrupt: Callable[[Exception], None] | None = None
    """Tells the handler in progress that its jobs were canceled."""

    def note_canceled(self, offsets: Sequence[int]) -> None:
        if offsets and (own := {one.record.offset for one in self.records} & set(offsets)):
            self.canceled |= own
            if self.on_canceled:
                self.on_canceled()


def new_worker_id() -> str:
    """Return `HOST.PID.RANDOM`, which tells an operator where a member runs."""
    host = re.sub(r"[^A-Za-z0-9_-]", "-", socket.gethostname().partition(".")[0])[-32:]
    return f"{host or 'unknown'}.{os.getpid()}.{secrets.token_hex(8)}"


async def persist[M: Message](
    transport: Transport,
    method: str,
    request: pb.ReceiveRequest | pb.SettleRequest | pb.FindReadyPartitionsRequest,
    response: type[M],
    wait: float = 0,
) -> tuple[M, float]:
    """Retry a call without limit. Return the response, and when its request was sent."""
    outage: Outage | None = None
    while True:
        sent_at = monotonic()
        try:
            result = await transport.attempt(method, request, response, wait=wait)
        except LogError as error:
            if not error.is_retryable:
                raise
            outage = outage or Outage(f'work on "{request.topic}" in "{request.group}"', error)
            outage.error = error
        else:
            transport.end_outage(outage)
            return result, sent_at
        await transport.pause(outage)
        if outage.is_lasting and wait and not isinstance(request, pb.SettleRequest):
            # The response then shows the end of the outage at once.
            request, wait = copy.copy(request), 0
            request.ClearField("wait")


class Member:
    """The server recognizes a retry by its sequence number, so a name is never used again."""

    def __init__(
        self,
        transport: Transport,
        topic: str,
        group: str,
        name: str,
        stops: set[str],
        leases: set[Lease],
    ) -> None:
        """The members of a worker share `stops`: the partitions in which the group has stopped.

        Those of one partition share `leases`, because any of them may learn of a cancellation.
        """
        self._transport, self._stops, self._leases = transport, stops, leases
        self.topic, self.group, self._name = topic, group, name
        self._receive_count = 0
        self._settle_count = 0
        # They go with the next call.
        self._settlements: list[pb.Settlement] = []
        self._unanswered: pb.ReceiveRequest | None = None

    async def receive(self, count: int, wait: int) -> Lease | None:
        """Waits for a group that has stopped at its limit of dead letters."""
        was_stopped = False
        while True:
            try:
                lease = await self._receive_once(count, wait)
            except LogError as error:
                if error.reason != "GROUP_ASIDE_FULL":
                    raise
                self._note_stop(error)
            else:
                if was_stopped:
                    self._stops.discard(self.topic)
                return lease
            # The server has applied the settlements.
            was_stopped, self._unanswered = True, None
            await asyncio.sleep(_STOPPED_POLL_SECONDS)

    def _note_stop(self, error: LogError) -> None:
        if self.topic not in self._stops:
            self._stops.add(self.topic)
            self._transport.warn(
                "%s. The worker waits until then. "
                "To list them, run: proglog queue dead-letters %s %s",
                error,
                self.topic.partition("~")[0],
                self.group,
                level=logging.ERROR,
            )

    async def _receive_once(self, count: int, wait: int) -> Lease | None:
        self._receive_count += 1
        request = self._unanswered = pb.ReceiveRequest(
            topic=self.topic,
            group=self.group,
            member=self._name,
            sequence=self._receive_count,
            settlements=self._settlements,
            max_records=count,
            wait={"seconds": wait},
            one_partition=True,
        )
        self._settlements = []
        response, sent_at = await persist(
            self._transport, _RECEIVE, request, pb.ReceiveResponse, wait
        )
        self._unanswered = None
        self._report_late(response.lost_count)
        self._note_canceled(response.canceled_offsets)
        if not response.records:
            return None
        ends_at = sent_at + response.lease_ends_after.ToNanoseconds() / 1e9
        first = response.records[0].record.offset
        lease = Lease(
            response.delivery_id,
            response.records,
            ends_at,
            first,
            response.max_attempts,
            bool(response.fencing_scope),
            response.original_name or self.topic,
            response.topic_id,
            response.decode_grace.ToNanoseconds() / 1e9,
            response.aside_blocks_key,
            response.inherited,
        )
        lease.note_canceled(response.canceled_offsets)
        return lease

    def _note_canceled(self, offsets: Sequence[int]) -> None:
        for lease in self._leases if offsets else ():
            lease.note_canceled(offsets)

    def settle(
        self,
        delivery_id: int,
        offsets: Sequence[int],
        outcome: pb.Outcome,
        reason: str = "",
        delay: float | None = None,
    ) -> None:
        """Note an outcome, which the next call reports."""
        last = self._settlements[-1] if reason and delay is None and self._settlements else None
        if last and (last.delivery_id, last.outcome, last.reason) == (delivery_id, outcome, reason):
            # In an outage, the reason would otherwise be sent once for each record.
            last.offsets.extend(offsets)
        elif offsets:
            settlement = pb.Settlement(
                delivery_id=delivery_id,
                offsets=offsets,
                outcome=outcome,
                reason=reason,
                delay=None if delay is None else duration_fields(delay),
            )
            self._settlements.append(settlement)

    def release(self, delivery_id: int, records: Sequence[pb.ReceivedRecord]) -> None:
        self.settle(delivery_id, [one.record.offset for one in records], pb.OUTCOME_RELEASED)

    def begin_commit(self, lease: Lease, offsets: Sequence[int]) -> TransactionSettlement:
        lease.committing_offset = offsets[-1]
        earlier = [offset for offset in lease.done if offset > lease.committed_offset]
        settlement = TransactionSettlement(
            topic=self.topic, topic_id=lease.topic_id, group=self.group
        )
        settlement.deliveries.add(delivery_id=lease.id, offsets=offsets, earlier_offsets=earlier)
        return settlement

    def drop_committed(self, lease: Lease) -> None:
        """Forget what a transaction has acknowledged, which the server would count as lost."""
        if lease.committed_offset >= 0:
            self._settlements = [
                one
                for one in self._settlements
                if (one.delivery_id, one.outcome) != (lease.id, pb.OUTCOME_DONE)
                or one.offsets[0] > lease.committed_offset
            ]

    async def flush(self) -> None:
        """Try once to report the outcomes. If that fails, the next call reports them."""
        sent, self._settlements = self._settlements, []
        try:
            if sent:
                await self._transport.attempt(_SETTLE, self._settling(sent), pb.SettleResponse)
        except LogError:
            self._settlements[:0] = sent

    async def drain(self) -> None:
        """Report the outcomes, with retries."""
        if self._settlements:
            request = self._settling(self._settlements)
            response, _ = await persist(self._transport, _SETTLE, request, pb.SettleResponse)
            self._settlements = []
            self._report_late(response.lost_count)

    def take_back_outcomes(self) -> None:
        """Keep the outcomes that a refused Receive has carried, for the next call."""
        if self._unanswered is not None:
            self._settlements[:0] = self._unanswered.settlements
            self._unanswered = None

    async def close(self, deadline: float) -> None:
        """Report the outcomes, and release whatever an interrupted Receive has got."""
        request = self._unanswered
        try:
            if request is not None:
                # If the server has not seen the call, it now delivers one record at most.
                request.max_records = 1
                request.ClearField("wait")
                response = await self._transport.call(
                    _RECEIVE, request, pb.ReceiveResponse, deadline=deadline
                )
                request = None
                self.release(response.delivery_id, response.records)
            if self._settlements:
                settling = self._settling(self._settlements)
                await self._transport.call(_SETTLE, settling, pb.SettleResponse, deadline=deadline)
        except LogError as error:
            if self._settlements or (request is not None and request.settlements):
                self._transport.warn('Group "%s" may deliver records again: %s', self.group, error)

    @contextlib.contextmanager
    def renewing(self, lease: Lease) -> Iterator[None]:
        if monotonic() >= lease.ends_at:
            lease.lost.set()
        task = asyncio.create_task(self._renew(lease))
        self._leases.add(lease)
        try:
            yield
        finally:
            self._leases.discard(lease)
            task.cancel()

    async def _renew(self, lease: Lease) -> None:
        """A handler may outlast its lease, so this continues until the server refuses."""
        while True:
            if (left := lease.ends_at - monotonic()) > 0:
                await asyncio.sleep(min(left, max(left / 4, _RENEW_SECONDS_MIN)))
            else:
                self._lose(lease)
                await asyncio.sleep(_LATE_RENEW_SECONDS)
            deadline = lease.ends_at if left > 0 else math.inf
            sent_at = monotonic()
            renewal = pb.Settlement(
                delivery_id=lease.id, offsets=[lease.open_offset], outcome=pb.OUTCOME_RENEWED
            )
            try:
                response = await self._transport.attempt(
                    _SETTLE, self._settling([renewal]), pb.SettleResponse, deadline
                )
            except LogError:
                continue
            self._note_canceled(response.canceled_offsets)
            if response.lost_count and renewal.offsets[0] not in response.canceled_offsets:
                # A commit may have settled the record. Its response shows if the lease was lost.
                if renewal.offsets[0] <= lease.committing_offset:
                    continue
                # If the work has moved on, this member may have settled the record itself.
                if renewal.offsets[0] != lease.open_offset:
                    continue
                break
            lease.ends_at = sent_at + response.lease_ends_after.ToNanoseconds() / 1e9
        self._lose(lease)

    def _lose(self, lease: Lease) -> None:
        if lease.lost.is_set():
            return
        lease.lost.set()
        if lease.canceled and lease.on_canceled:
            lease.on_canceled()
        if lease.open_offset > lease.committing_offset:
            message = 'Lost the lease on job %s of "%s" in group "%s"'
            self._transport.warn(message, *self.describe(lease, lease.open_offset))

    def describe(self, lease: Lease, offset: int) -> tuple[str, str, str]:
        """Return the identity, the topic and the group of a leased job."""
        topic, _, partition = self.topic.partition("~")
        message = next(one.record for one in lease.records if one.record.offset == offset)
        return identity_of(Record(message, int(partition or 0))), topic, self.group

    def _settling(self, settlements: Sequence[pb.Settlement]) -> pb.SettleRequest:
        self._settle_count += 1
        return pb.SettleRequest(
            topic=self.topic,
            group=self.group,
            member=self._name,
            sequence=self._settle_count,
            settlements=settlements,
        )

    def _report_late(self, count: int) -> None:
        if count:
            message = '%d records of "%s" in group "%s" were settled too late and redelivered'
            self._transport.warn(message, count, self.topic, self.group)

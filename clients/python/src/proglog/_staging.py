"""The outputs and conditions of a transaction, and its calls, which run on the client's loop."""

import asyncio
import secrets
from collections.abc import Sequence
from time import monotonic, time_ns
from typing import NamedTuple

from ._conflict_timeout import ConflictTimeout
from ._errors import LogError, to_report, with_outcome
from ._gen import transaction_service_pb2 as pb
from ._gen.record_pb2 import ConsumedRecord
from ._keys import Keys
from ._partitions import Layout, partition_name
from ._reasons import IS_FAILED_CONDITION
from ._records import NewRecord, Record, encode_batch
from ._tasks import Backoff, gather
from ._transport import Transport

# These refusals also hold for an earlier attempt that is still in the network.
_CONCLUSIVE = {*IS_FAILED_CONDITION, "LEASE_LOST"}


def is_conflict(error: LogError) -> bool:
    """Whether a commit had no effect, and may succeed if the keys are read again."""
    return not error.may_be_done and error.reason in IS_FAILED_CONDITION


def conflict_backoff() -> Backoff:
    return Backoff(0.005, 1.0)


def _name(topic: str, partition: int | None) -> str:
    return topic if partition is None else partition_name(topic, partition)


class Output(NamedTuple):
    topic: str
    partition: int | None
    record: NewRecord

    def may_overlap(self, topic: str, partition: int | None) -> bool:
        return self.topic == topic and (partition is None or self.partition in (partition, None))


class StagedRecord(Record):
    """An output as a reader gets it. It has no offset and no append time yet."""

    def __init__(self, output: Output) -> None:
        (record,) = encode_batch([output.record]).records
        super().__init__(ConsumedRecord(record=record), output.partition or 0)

    @property
    def offset(self) -> int:
        return -1

    def with_options(self, output: Output) -> StagedRecord:
        """Add the ID and the due time, as a server would now."""
        headers = self._message.record.headers
        for options in encode_batch([output.record]).record_options:
            if options.id:
                headers.add(name="proglog-id", value=options.id.encode())
            due = options.not_before_unix_us
            if options.HasField("delay"):
                due = time_ns() // 1_000 + options.delay.ToMicroseconds()
            if due:
                headers.add(name="proglog-not-before", value=b"%d" % due)
        return self


class Staging:
    def __init__(self, transport: Transport | None) -> None:
        self.transport = transport
        """It is None in the test of a handler, where nothing is committed."""
        self.outputs: list[Output] = []
        self.unawaited_count = 0
        self.is_ended = False
        # The offset of the earliest read of each key, by the name and ID of its partition.
        self._reads: dict[tuple[str, int, bytes], int] = {}
        self._snapshot_count = 0
        # The error of a read that may succeed later.
        self._outage: LogError | None = None

    @property
    def is_used(self) -> bool:
        return bool(self.outputs or self._snapshot_count or self._outage)

    def check_open(self) -> None:
        if self.is_ended:
            raise RuntimeError("cannot use a transaction after its handler or function has ended")

    def check_awaited(self) -> None:
        if self.unawaited_count:
            raise RuntimeError("an append of the transaction was not awaited")

    def add(self, output: Output) -> None:
        self.check_open()
        self.outputs.append(output)
        # Another thread may have begun the commit meanwhile.
        self.check_open()

    async def latest(
        self, reader: Keys, topic: str, keys: Sequence[bytes], partition: int | None
    ) -> list[Record | None]:
        staged = {one.record.key: one for one in self.outputs if one.may_overlap(topic, partition)}
        found: dict[bytes, Record | None] = {}

        async def read(some: Sequence[bytes]) -> None:
            try:
                snapshot = await reader.begin(some, partition, "read these keys in a transaction")
            except LogError as error:
                if error.is_retryable:
                    self._outage = error
                if error.reason != "KEYS_SPAN_PARTITIONS":
                    raise
                layout = Layout(topic, count=int(error.metadata["partitionCount"]))
                parts: dict[int | None, list[bytes]] = {}
                for key in some:
                    parts.setdefault(layout.partition_of(key, None), []).append(key)
                if len(parts) == 1:
                    raise
                await gather(map(read, parts.values()))
                return
            self._snapshot_count += 1
            found.update(zip(some, snapshot.records, strict=True))
            since = snapshot.offset or 0
            for key in some:
                place = _name(topic, snapshot.partition), snapshot.topic_id, key
                self._reads[place] = min(since, self._reads.get(place, since))

        if missing := [key for key in keys if key not in staged]:
            await read(missing)
        return [StagedRecord(staged[key]) if key in staged else found[key] for key in keys]

    async def commit(self, settlement: pb.TransactionSettlement | None = None) -> None:
        appends = self._appends()
        # A single read is linearizable, and checking it would need more than a grant on its keys.
        if not appends and settlement is None and self._snapshot_count < 2:
            return None
        while True:
            try:
                return await self._send(pb.CommitRequest(appends=appends, settlement=settlement))
            except LogError as error:
                # A topic with one partition has no NAME~0, so the request is repeated with NAME.
                name = error.metadata.get("topic", "")
                misnamed = [item for item in appends if item.topic == name and name.endswith("~0")]
                if error.reason != "TOPIC_NOT_FOUND" or error.may_be_done or not misnamed:
                    raise
                for item in misnamed:
                    item.topic = name.removesuffix("~0")

    async def try_commit(self, timeout: ConflictTimeout) -> bool:
        """Return False after a conflict."""
        try:
            await self.commit()
        except LogError as error:
            if is_conflict(error):
                timeout.note(error)
                return False
            raise
        return True

    async def was_inconsistent(self, timeout: ConflictTimeout) -> bool:
        """Whether the reads may have seen a state that never existed, and so caused an error."""
        error = await self.check_reads()
        if error is None or not is_conflict(error):
            return False
        timeout.note(error)
        return True

    async def check_reads(self) -> LogError | None:
        """Return a conflict among the reads, or a retryable error if a key is unavailable."""
        if self._outage is not None or self._snapshot_count == 0:
            return self._outage
        try:
            await self._send(pb.CommitRequest())
        except LogError as error:
            if is_conflict(error) or error.is_retryable:
                return error
        return None

    def _appends(self) -> list[pb.TransactionAppend]:
        """A record joins the last item of its name, unless a later one may have its partition."""
        items: list[list[Output]] = []
        for one in self.outputs:
            near = (
                item for item in reversed(items) if item[0].may_overlap(one.topic, one.partition)
            )
            if (last := next(near, None)) and last[0].partition == one.partition:
                last.append(one)
            else:
                items.append([one])
        batches = [encode_batch(one.record for one in item) for item in items]
        return [
            pb.TransactionAppend(
                topic=_name(item[0].topic, item[0].partition),
                records=batch.records,
                record_options=batch.record_options,
            )
            for item, batch in zip(items, batches, strict=True)
        ]

    async def _send(self, request: pb.CommitRequest) -> None:
        assert self.transport is not None
        has_effect = bool(request.appends) or request.HasField("settlement")
        snapshots: dict[tuple[str, int, int], list[bytes]] = {}
        for (name, topic_id, key), since in self._reads.items():
            snapshots.setdefault((name, topic_id, since), []).append(key)
        for (name, topic_id, since), keys in snapshots.items():
            request.conditions.add(topic=name, topic_id=topic_id, unchanged_since=since, keys=keys)
        request.id = secrets.token_hex(16)
        await _repeat(self.transport, request, has_effect)


async def _repeat(transport: Transport, request: pb.CommitRequest, has_effect: bool) -> None:
    """Send a request until its outcome is known. docs/internals/append-rules.md has the rules."""
    backoff, deadline = Backoff(), monotonic() + transport.timeout
    # The start of the first attempt that may have been committed.
    unknown_at: float | None = None
    reported: LogError | None = None
    while True:
        sent_at = monotonic()
        if unknown_at is not None:
            request.retry_age.FromMilliseconds(round((sent_at - unknown_at) * 1_000))
        try:
            await transport.attempt(
                "TransactionService/Commit", request, pb.CommitResponse, deadline
            )
            return
        except LogError as raised:
            if not raised.may_be_done and raised.reason in _CONCLUSIVE:
                raise
            error = raised
        if unknown_at is None and error.may_be_done and has_effect:
            unknown_at = sent_at
        reported = to_report(error, reported)
        may_learn_outcome = error.may_be_done and error.reason not in (None, "COMMIT_UNKNOWN")
        delay = backoff.next()
        if not (error.is_retryable or may_learn_outcome) or monotonic() + delay >= deadline:
            reported = with_outcome(reported, unknown_at is not None)
            if reported.may_be_done:
                reported.args = (f"The outcome of the transaction is unknown: {reported}",)
                reported.metadata = {**reported.metadata, "outcome": "unknown"}
            raise reported
        await asyncio.sleep(delay)

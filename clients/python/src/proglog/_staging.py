"""The outputs and conditions of a transaction, and its calls, which run on the client's loop."""

import asyncio
import contextlib
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from time import monotonic, time_ns
from typing import NamedTuple

from ._conflict_timeout import ConflictTimeout
from ._errors import LogError, to_report, with_outcome
from ._gen import transaction_service_pb2 as pb
from ._gen.log_service_pb2 import ExpectedKey
from ._gen.record_pb2 import ConsumedRecord
from ._key_reads import GivenReads, Source
from ._partitions import partition_name
from ._read_set import ReadSet
from ._reasons import IS_FAILED_CONDITION
from ._records import NewRecord, Record, encode_batch
from ._tasks import Backoff
from ._transport import Transport

# These refusals also hold for an earlier attempt that is still in the network.
_CONCLUSIVE = {*IS_FAILED_CONDITION, "LEASE_LOST", "DUPLICATE_RECORD"}


def is_conflict(error: LogError) -> bool:
    """Whether a commit had no effect, and may succeed if the keys are read again."""
    return not error.may_be_done and error.reason in ("KEY_CHANGED", "CONDITION_EXPIRED")


def conflict_backoff() -> Backoff:
    return Backoff(0.005, 1.0)


def _name(topic: str, partition: int | None) -> str:
    return topic if partition is None else partition_name(topic, partition)


@dataclass(slots=True)
class Staged:
    """The result of a staged record, which the commit fills in.

    Pass it to `cursor_covers`, `job_identity` or `Group.job`. If the response to the commit was
    lost, it is filled in only if the transaction has read or expected the record's key.
    """

    offset: int | None = None
    """The offset of the record, or of the first record with its ID."""
    partition: int | None = None
    is_duplicate: bool | None = None
    """The record was not appended, because it repeats an ID."""


class Output(NamedTuple):
    topic: str
    partition: int | None
    record: NewRecord
    result: Staged

    def may_overlap(self, topic: str, partition: int | None) -> bool:
        return self.topic == topic and (partition is None or self.partition in (partition, None))


class StagedRecord(Record):
    """An output as a reader gets it. It has no offset and no append time yet."""

    def __init__(self, output: Output, offset: int = -1) -> None:
        (record,) = encode_batch([output.record]).records
        super().__init__(ConsumedRecord(record=record), output.partition or 0)
        self._offset = offset

    @property
    def offset(self) -> int:
        return self._offset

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
        self.expectations: list[tuple[Source, bytes, int | None]] = []
        self.skips_duplicates = False
        self.unawaited_count = 0
        self.is_ended = False
        self._read_set = ReadSet()

    @property
    def is_used(self) -> bool:
        has_read = self._read_set.snapshot_count or self._read_set.outage
        return bool(self.outputs or self.expectations or has_read)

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

    def discard(self) -> None:
        self.outputs.clear()
        self.expectations.clear()

    def give(self, output: Output) -> None:
        if self.transport is not None:
            raise TypeError("only the transaction of a test delivery can be given records")
        if not isinstance(self._read_set.reads, GivenReads):
            self._read_set.reads = GivenReads()
        records = self._read_set.reads.records.setdefault(output.topic, [])
        records.append(StagedRecord(output, len(records)).with_options(output))

    def check_given(self) -> None:
        """Compare the expectations with the records that a test has given."""
        if isinstance(reads := self._read_set.reads, GivenReads):
            for expectation in self.expectations:
                reads.check(*expectation)

    def _outputs_of(self, topic: str, partition: int | None) -> list[Output]:
        return [one for one in self.outputs if one.may_overlap(topic, partition)]

    async def latest(self, source: Source, keys: Sequence[bytes]) -> list[Record | None]:
        staged = {one.record.key: one for one in self._outputs_of(source.topic, source.partition)}
        missing = list(dict.fromkeys(key for key in keys if key not in staged))
        found = await self._read_set.latest(source, missing) if missing else {}
        return [StagedRecord(staged[key]) if key in staged else found[key] for key in keys]

    async def read(self, source: Source, key: bytes, start: int) -> list[Record]:
        outputs = self._outputs_of(source.topic, source.partition)
        stored = await self._read_set.history(source, key, start)
        return [*stored, *(StagedRecord(one) for one in outputs if one.record.key == key)]

    async def commit(
        self,
        settlement: pb.TransactionSettlement | None = None,
        timeout: ConflictTimeout | None = None,
    ) -> None:
        # A single read is linearizable, and checking it would need more than a grant on its keys.
        has_work = self.outputs or self.expectations or settlement is not None
        if not has_work and self._read_set.snapshot_count < 2:
            return
        self.outputs = [self._placed(one) for one in self.outputs]
        items = self._items()
        request = pb.CommitRequest(
            appends=map(_encode, items),
            expectations=(_encode_expectation(*one) for one in self.expectations),
            settlement=settlement,
            skip_duplicates=self.skips_duplicates,
        )
        while True:
            try:
                response = await self._send(request, timeout)
                break
            except LogError as error:
                # A topic with one partition has no NAME~0, so the request is repeated with NAME.
                name = error.metadata.get("topic", "")
                named: list[pb.TransactionAppend | pb.KeyExpectation]
                named = [*request.appends, *request.expectations]
                misnamed = [one for one in named if one.topic == name and name.endswith("~0")]
                if error.reason != "TOPIC_NOT_FOUND" or error.may_be_done or not misnamed:
                    raise
                for item in misnamed:
                    item.topic = name.removesuffix("~0")
        if response.records:
            sent = (one.result for item in items for one in item)
            for result, stored in zip(sent, response.records, strict=True):
                result.offset, result.partition = stored.offset, stored.partition
                result.is_duplicate = stored.duplicate
        elif settlement is None:
            await self._find_results()

    async def try_commit(self, timeout: ConflictTimeout) -> bool:
        """Return False after a conflict."""
        try:
            await self.commit(None, timeout)
        except LogError as error:
            if is_conflict(error):
                timeout.note(error)
                return False
            raise
        return True

    async def was_inconsistent(self, timeout: ConflictTimeout) -> bool:
        """Whether the reads may have seen a state that never existed, and so caused an error."""
        error = await self.check_reads(timeout)
        if error is None or not is_conflict(error):
            return False
        timeout.note(error)
        return True

    async def check_reads(self, timeout: ConflictTimeout | None = None) -> LogError | None:
        """Return a conflict among the reads, or a retryable error if a key is unavailable."""
        if self._read_set.outage is not None or self._read_set.snapshot_count == 0:
            return self._read_set.outage
        try:
            await self._send(pb.CommitRequest(), timeout)
        except LogError as error:
            if is_conflict(error) or error.is_retryable:
                return error
        return None

    def _placed(self, output: Output) -> Output:
        """The server sends a tombstone to every partition that may have its key."""
        if output.partition is not None or output.record._deletes_key:
            return output
        return output._replace(partition=self._read_set.home_of(output.topic, output.record.key))

    def _items(self) -> list[list[Output]]:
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
        return items

    async def _send(
        self, request: pb.CommitRequest, timeout: ConflictTimeout | None
    ) -> pb.CommitResponse:
        """Renew the conditions whenever the records of other keys have made one expire."""
        assert self.transport is not None
        has_effect = bool(request.appends) or request.HasField("settlement")
        timeout, backoff = timeout or ConflictTimeout(self.transport.timeout), conflict_backoff()
        while True:
            request.id = secrets.token_hex(16)
            request.ClearField("retry_age")
            request.ClearField("conditions")
            request.conditions.extend(self._conditions())
            try:
                return await _repeat(self.transport, request, has_effect)
            except LogError as error:
                is_expired = is_conflict(error) and error.reason == "CONDITION_EXPIRED"
                if not is_expired or not request.conditions:
                    raise
                timeout.note(error)
                await asyncio.sleep(backoff.next())
                # If the keys cannot be read, the next run reports why.
                with contextlib.suppress(LogError):
                    if await self._read_set.renew():
                        continue
                raise

    def _conditions(self) -> list[pb.KeyCondition]:
        snapshots: dict[tuple[str, int, int], list[bytes]] = {}
        for one in self._read_set.conditions:
            name = _name(one.source.topic, one.partition)
            snapshots.setdefault((name, one.topic_id, one.since), []).append(one.key)
        return [
            pb.KeyCondition(topic=name, topic_id=topic_id, unchanged_since=since, keys=keys)
            for (name, topic_id, since), keys in snapshots.items()
        ]

    async def _find_results(self) -> None:
        """After a lost response, a key's records are its first since its read or expectation."""
        starts = [
            (one.source._replace(partition=one.partition), one.key, one.since)
            for one in self._read_set.conditions
        ]
        starts += ((s, key, 0 if last is None else last + 1) for s, key, last in self.expectations)
        for source, key, since in starts:
            outputs = self._outputs_of(source.topic, source.partition)
            own = [one for one in outputs if one.record.key == key and one.result.offset is None]
            if not own:
                continue
            # The commit has succeeded, so a failure only leaves the positions unknown.
            with contextlib.suppress(LogError):
                records, _ = await self._read_set.reads.history(source, key, since)
                # A key that was expected to have no record may have had some before a tombstone.
                if since == 0 and any(one.is_deletion for one in records):
                    continue
                found = [(one.id, one.value) for one in records[: len(own)]]
                if found != [(one.record.id, one.record.value) for one in own]:
                    continue
                for one, record in zip(own, records, strict=False):
                    one.result.offset, one.result.partition = record.offset, record.partition
                    one.result.is_duplicate = False


def _encode(item: Sequence[Output]) -> pb.TransactionAppend:
    batch, name = encode_batch(one.record for one in item), _name(item[0].topic, item[0].partition)
    return pb.TransactionAppend(
        topic=name, records=batch.records, record_options=batch.record_options
    )


def _encode_expectation(source: Source, key: bytes, offset: int | None) -> pb.KeyExpectation:
    name = _name(source.topic, source.partition)
    return pb.KeyExpectation(topic=name, keys=[ExpectedKey(key=key, last_offset=offset)])


async def _repeat(
    transport: Transport, request: pb.CommitRequest, has_effect: bool
) -> pb.CommitResponse:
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
            return await transport.attempt(
                "TransactionService/Commit", request, pb.CommitResponse, deadline
            )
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

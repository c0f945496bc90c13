"""Lists, retries and cancels records that wait: for their time, for a retry, or as dead letters."""

import functools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, NamedTuple, Protocol

from ._arguments import COUNT_MAX, from_micros, to_count, to_partition
from ._gen import group_service_pb2 as pb
from ._partitions import call_partition
from ._records import Record, typed
from ._transport import Transport
from ._values import Codec

_PAGE_SIZE = 1_000
_OFFSETS_MAX = 10_000


@dataclass(frozen=True)
class _FailedRecord[V = Any]:
    offset: int
    partition: int
    attempts: int
    reason: str
    """What the handler raised, in up to 1,000 bytes, or a note that the lease expired."""
    record: Record[V] | None
    """None if the record has been removed."""
    fail_time: datetime | None = None
    """When the last attempt failed, if that is known."""
    member: str | None = None
    """The worker of that attempt, as `HOST.PID.RANDOM`, if it is known."""


@dataclass(frozen=True)
class DeadLetter[V = Any](_FailedRecord[V]):
    """A record that a consumer group has given up."""


@dataclass(frozen=True)
class RetryingRecord[V = Any](_FailedRecord[V]):
    """A record that has failed or was postponed, and waits for its next attempt."""

    due_time: datetime | None = None


@dataclass(frozen=True)
class DelayedRecord[V = Any]:
    """A record that no consumer group has received, because it is not due."""

    offset: int
    partition: int
    due_time: datetime
    record: Record[V] | None
    """None if the record is corrupt."""


class Place(Protocol):
    """A listed record, or the result of an append."""

    @property
    def offset(self) -> int: ...
    @property
    def partition(self) -> int: ...


class _Place(NamedTuple):
    offset: int
    partition: int


type Letters = Iterable[DeadLetter] | Literal["all"]
type Selection = list[DeadLetter] | None


def to_selection(letters: Letters) -> Selection:
    """Return None for all dead letters."""
    if letters == "all":
        return None
    if isinstance(letters, Iterable) and not isinstance(letters, str):
        selection = list(letters)
        if all(isinstance(letter, DeadLetter) for letter in selection):
            return selection
    raise TypeError('expected dead letters from list_dead_letters(), or "all"')


def time_in(entry: Any, field: str) -> datetime | None:
    return from_micros(getattr(entry, field)) if entry.HasField(field) else None


class Waiting:
    """`group` is empty for delayed records, which belong to the topic."""

    def __init__(self, transport: Transport, topic: str, group: str, codec: Codec | None) -> None:
        self._transport = transport
        self._topic, self._codec = topic, codec
        self._scope = {"group": group} if group else {}

    async def dead_letters(self, limit: int | None, partition: int | None) -> list[DeadLetter]:
        entries = await self._list("ListAside", limit, partition)
        return [DeadLetter(**self._failure(one)) for one in entries]

    async def retrying(self, limit: int | None, partition: int | None) -> list[RetryingRecord]:
        return [
            RetryingRecord(**self._failure(one), due_time=time_in(one, "due_time_unix_us"))
            for one in await self._list("ListRetrying", limit, partition)
        ]

    async def delayed(self, limit: int | None, partition: int | None) -> list[DelayedRecord]:
        return [
            DelayedRecord(**self._entry(one), due_time=from_micros(one.due_time_unix_us))
            for one in await self._list("ListDelayed", limit, partition)
        ]

    async def retry(self, letters: Selection) -> int:
        if letters is None:
            return await self._settle("RetryAside", self._topic)
        return await self._settle_each("RetryAside", letters)

    async def skip(self, letters: Selection) -> int:
        if letters is None:
            letters = await self._list("ListAside", None, None, include_records=False)
        return await self._settle_each("SkipAside", letters)

    async def cancel_delayed(self, job: Place) -> bool:
        return await self._settle_each("CancelDelayed", [job]) > 0

    def _entry(self, one: pb.AsideRecord | pb.DelayedRecord) -> dict[str, Any]:
        record = Record(one.record, one.partition) if one.HasField("record") else None
        if record is not None and one.identity:
            record._original_partition = int(one.identity.partition("-")[0])
        typed([record], self._codec)
        return {"offset": one.offset, "partition": one.partition, "record": record}

    def _failure(self, one: pb.AsideRecord) -> dict[str, Any]:
        return {
            **self._entry(one),
            "attempts": one.attempts,
            "reason": one.reason,
            "fail_time": time_in(one, "fail_time_unix_us"),
            "member": one.member or None,
        }

    async def _list(
        self, method: str, limit: int | None, partition: int | None, **flags: bool
    ) -> list[Any]:
        count = COUNT_MAX if limit is None else to_count(limit, "limit")

        async def pages(name: str) -> list[Any]:
            fields: dict[str, object] = {"include_records": True, **flags}
            entries: list[Any] = []
            while len(entries) < count:
                fields["page_size"] = min(_PAGE_SIZE, count - len(entries))
                page = await self._call(method, name, fields, is_repeatable=True)
                for one in page.records:
                    one.partition = one.partition or partition or 0
                    # Millions of dead letters can be skipped, so their reasons are not kept.
                    is_whole = fields["include_records"]
                    entries.append(one if is_whole else _Place(one.offset, one.partition))
                if not page.next_page_token:
                    break
                fields["page_token"] = page.next_page_token
            return entries

        return await call_partition(self._topic, to_partition(partition), pages)

    async def _settle_each(self, method: str, places: Sequence[Place]) -> int:
        """Make no call without offsets, which would select all dead letters."""
        by_partition: dict[int | None, list[int]] = {}
        for one in places:
            if not (hasattr(one, "offset") and hasattr(one, "partition")):
                kind = type(one).__name__
                raise TypeError(f"expected a job with an offset and a partition, not {kind}")
            offset = to_count(one.offset, "offset")
            by_partition.setdefault(to_partition(one.partition), []).append(offset)
        count = 0
        for partition, offsets in by_partition.items():
            for at in range(0, len(offsets), _OFFSETS_MAX):
                some = offsets[at : at + _OFFSETS_MAX]
                settle = functools.partial(self._settle, method, offsets=some)
                count += await call_partition(self._topic, partition, settle)
        return count

    async def _settle(self, method: str, name: str, /, **fields: object) -> int:
        return int((await self._call(method, name, fields, is_repeatable=False)).count)

    async def _call(
        self, method: str, name: str, fields: dict[str, object], *, is_repeatable: bool
    ) -> Any:
        return await self._transport.call(
            f"GroupService/{method}",
            getattr(pb, f"{method}Request")(topic=name, **self._scope, **fields),
            getattr(pb, f"{method}Response"),
            is_repeatable=is_repeatable,
        )

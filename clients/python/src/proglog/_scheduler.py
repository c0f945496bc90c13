"""Appends each occurrence of a recurring job once, however many schedulers run.

The latest record of the schedule's key names the last occurrence, and the next one is appended on
the condition that this key is unchanged. The caller alternates between `next` and `commit`, so that
its middleware runs in its own context.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Iterator
from datetime import datetime, timezone
from time import time
from typing import Any, TypeVar

from ._arguments import check_stop, to_name
from ._client import Client
from ._cron import Cron
from ._errors import LogError
from ._keys import Snapshot
from ._records import NewRecord, Record
from ._tasks import Stopped, poll, until
from ._transport import Outage

T = TypeVar("T")

_HEADER = "scheduled-time"
_AHEAD_SECONDS = 60
# The wall clock can jump, for example after a suspension.
_SLEEP_SECONDS = 1
# These errors are final for a call, but not for a schedule.
_PASSING_REASONS = ("TOPIC_REPLACED", "PARTITION_REQUIRED", "DELAYED_RECORDS_FULL")


def _time_of(record: Record) -> int:
    try:
        at = datetime.strptime(record.headers[_HEADER].decode(), "%Y-%m-%dT%H:%M:%S%z")
    except (KeyError, ValueError):
        at = record.time
    return int(at.timestamp())


class Scheduler:
    def __init__(
        self, client: Client, topic: str, name: str, cron: Cron, job: NewRecord, stop: Any
    ) -> None:
        check_stop(stop)
        if job.key or job._options:
            raise ValueError("a schedule sets the key, the ID and the time of its records")
        self._name = to_name(name, "schedule", 200)
        self._key = f"schedule:{self._name}".encode()
        self._client, self._keys = client, client.appender(topic).keys
        self._cron, self._job, self._stop = cron, job, stop
        self._began_at = int(time())
        # Retention may remove the record that names it.
        self._last: int | None = None
        self._outage: Outage | None = None
        self._is_abandoned = False

    def is_stopping(self) -> bool:
        is_set = self._stop is not None and self._stop.is_set()
        return is_set or self._is_abandoned or self._client.is_closing

    @contextlib.contextmanager
    def round(self) -> Iterator[None]:
        """Surround `next` and `commit`, and suppress the errors that another round can overcome."""
        try:
            yield
        except Stopped:
            pass
        except LogError as error:
            may_pass = error.is_retryable or error.may_be_done or error.reason in _PASSING_REASONS
            if not (may_pass or self.is_stopping()):
                raise
            self._outage = self._outage or Outage(f'schedule "{self._name}"', error)
            self._outage.error = error
        except BaseException:
            self._is_abandoned = True
            raise

    async def next(self) -> NewRecord:
        """Wait until it is time to append an occurrence."""
        return await self._until_stopped(self._next())

    async def commit(self, records: list[NewRecord]) -> None:
        if await self._until_stopped(self._keys.commit(self._read, records)) is not None:
            self._last = self._due
        self._outage = None

    async def _until_stopped(self, work: Awaitable[T]) -> T:
        stopped = asyncio.create_task(poll(self.is_stopping))
        try:
            return await until(stopped, work)
        finally:
            stopped.cancel()

    async def _read_key(self) -> Snapshot:
        try:
            return await self._keys.begin([self._key], None)
        except LogError as error:
            if error.reason != "PARTITION_REQUIRED":
                raise
            # Clients choose the partitions. A hash would select another one when some are added.
            return await self._keys.begin([self._key], 0)

    async def _next(self) -> NewRecord:
        if self._outage is not None:
            await self._client.transport.pause(self._outage)
        while True:
            self._read = await self._read_key()
            if (latest := self._read.records[0]) is not None:
                self._last = max(self._last or 0, _time_of(latest))
            self._due = self._cron.due(self._last or self._began_at, int(time()))
            if self._due - time() <= _AHEAD_SECONDS:
                break
            self._outage = None
            while self._due - time() > _AHEAD_SECONDS:
                await asyncio.sleep(_SLEEP_SECONDS)
        at = datetime.fromtimestamp(self._due, timezone.utc)
        return NewRecord(
            self._job.value,
            key=self._key,
            headers={**self._job.headers, _HEADER: f"{at:%Y-%m-%dT%H:%M:%SZ}".encode()},
            id=f"{self._name}@{self._due}",
            not_before=at,
        )

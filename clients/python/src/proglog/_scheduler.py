"""Appends each occurrence of a recurring job once, however many schedulers run.

The latest record of the schedule's key names the last occurrence, and the next one is appended on
the condition that this key is unchanged. The caller alternates between `next` and `commit`, so that
its middleware runs in its own context. ADR 70 explains the stored definition.
"""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextvars import copy_context
from datetime import UTC, datetime
from time import time
from typing import Any

from ._arguments import check_stop, to_flag, to_name
from ._client import Client
from ._cron import Cron
from ._errors import LogError
from ._gen import group_service_pb2 as pb
from ._keys import Lookup
from ._records import NewRecord, Record
from ._tasks import Stopped, until_true
from ._transport import Outage

_HEADER = "scheduled-time"
_AHEAD_SECONDS = 60
_REGISTER_SECONDS = 20
# A superseded definition applies again when the other one has been silent for this time.
_TAKEOVER_SECONDS = 60
_MICROS = 1_000_000
# These errors are final for a call, but not for a schedule.
_PASSING_REASONS = ("TOPIC_REPLACED", "PARTITION_REQUIRED", "DELAYED_RECORDS_FULL")

# An event loop keeps only weak references to its tasks.
_tasks: set[asyncio.Task[None]] = set()


class Scheduler:
    def __init__(
        self,
        client: Client,
        topic: str,
        name: str,
        cron: Cron,
        job: NewRecord,
        stop: Any,
        coalesce: bool,
    ) -> None:
        check_stop(stop)
        if job.key or job._options:
            raise ValueError("a schedule sets the key, the ID and the time of its records")
        self._name = to_name(name, "schedule", 200)
        self._key = f"schedule:{self._name}".encode()
        self._client, self._keys = client, client.appender(topic).keys
        self._cron, self._job, self._stop = cron, job, stop
        self._topic, self._coalesces = topic, to_flag(coalesce, "coalesce")
        # The start that a registration asks for, and the one that applies.
        self._proposed_start = self._start = int(time())
        # Retention may remove the record that names it.
        self._last = 0
        # A record of the key that is not an occurrence counts as one at its append time.
        self._manual = 0
        self._is_changed = self._is_superseded = self._is_held_back = False
        self._has_read_key = self._has_warned = False
        self._outage: Outage | None = None
        self._is_abandoned = False

    def is_stopping(self) -> bool:
        is_set = self._stop is not None and self._stop.is_set()
        return is_set or self._is_abandoned or self._client.is_closing

    def start_thread(self, run: Callable[[Scheduler], None]) -> Future[None]:
        ended: Future[None] = Future()
        ended.set_running_or_notify_cancel()
        ended.add_done_callback(self._report_end)

        def main() -> None:
            try:
                run(self)
            except BaseException as error:
                ended.set_exception(error)
            else:
                ended.set_result(None)

        name = f"proglog-schedule-{self._name}"
        threading.Thread(target=copy_context().run, args=[main], name=name, daemon=True).start()
        return ended

    def start_task(
        self, run: Callable[[Scheduler], Coroutine[Any, Any, None]]
    ) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(run(self))
        _tasks.add(task)
        task.add_done_callback(_tasks.discard)
        task.add_done_callback(self._report_end)
        return task

    def _report_end(self, ended: Future[None] | asyncio.Task[None]) -> None:
        if not ended.cancelled() and ended.exception() is not None:
            self._report(f"has stopped: {ended.exception()}", logging.ERROR)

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
        return await until_true(self.is_stopping, self._next())

    async def commit(self, records: list[NewRecord]) -> None:
        if await until_true(self.is_stopping, self._keys.commit(self._read, records)) is not None:
            self._last = self._due
        self._outage = None

    async def _read_key(self) -> Lookup:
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
            reported = self._next_times()
            await self._register(reported)
            self._proposed_start = max(self._proposed_start, int(time()) - _TAKEOVER_SECONDS)
            if not self._has_read_key or self._plan() == 0:
                self._read = await self._read_key()
                self._has_read_key = True
                if (latest := self._read.records[0]) is not None:
                    self._note_latest(latest)
                if self._plan() == 0:
                    break
            self._outage = None
            if self._next_times()[0] == reported[0]:
                await asyncio.sleep(self._plan())
        at = datetime.fromtimestamp(self._due, UTC)
        return NewRecord(
            self._job.value,
            key=self._key,
            headers={**self._job.headers, _HEADER: f"{at:%Y-%m-%dT%H:%M:%SZ}".encode()},
            id=f"{self._name}@{self._due}",
            not_before=at,
        )

    def _since(self) -> int:
        """Return the time after which occurrences are owed."""
        last = self._last
        # A last occurrence that the expression does not have reveals a change too.
        if last and not self._is_changed and last in (self._manual, self._cron.after(last - 1)):
            return last
        return max(last, self._start)

    def _plan(self) -> float:
        """Select the next occurrence. Return the seconds to pause, or 0 to append it."""
        self._due = self._cron.due(self._since(), int(time()))
        if self._is_superseded or self._is_held_back:
            return _REGISTER_SECONDS
        return max(0, min(self._due - _AHEAD_SECONDS - time(), _REGISTER_SECONDS))

    def _next_times(self) -> tuple[int, int]:
        """The second lets the server list the next run if this process ends after an append."""
        now = int(time())
        first = self._cron.after(max(self._since(), now if self._is_held_back else 0))
        return first, self._cron.after(max(first, now))

    def _note_latest(self, record: Record) -> None:
        try:
            at = datetime.strptime(record.headers[_HEADER].decode(), "%Y-%m-%dT%H:%M:%S%z")
        except KeyError, ValueError:
            at = record.time
            self._manual = int(at.timestamp())
        self._last = max(self._last, int(at.timestamp()))

    async def _register(self, next_times: tuple[int, int]) -> None:
        request = pb.RegisterScheduleRequest(
            topic=self._topic,
            name=self._name,
            cron=self._cron.expression,
            time_zone=self._cron.time_zone,
            start_time_unix_us=self._proposed_start * _MICROS,
            next_times_unix_us=[one * _MICROS for one in next_times],
            check_unfinished=self._coalesces,
        )
        try:
            response = await self._client.transport.call(
                "GroupService/RegisterSchedule", request, pb.RegisterScheduleResponse
            )
        except LogError as error:
            if error.is_retryable:
                raise
            self._is_held_back = False
            # The next append reports a missing topic.
            if not self._has_warned and (self._coalesces or error.code != "not_found"):
                self._has_warned = True
                self._report(f"is not stored, so it is neither listed nor coalesced: {error}")
            return
        stored = response.schedule
        if response.superseded and not self._is_superseded:
            other = f"{stored.cron} {stored.time_zone}"
            self._report(f"is superseded by {other!r}, and waits until its schedulers stop")
        self._is_superseded, self._is_held_back = response.superseded, response.last_unfinished
        self._is_changed |= response.changed
        self._start = stored.start_time_unix_us // _MICROS
        self._last = max(self._last, response.last_appended_time_unix_us // _MICROS)

    def _report(self, text: str, level: int = logging.WARNING) -> None:
        message, fields = 'the schedule "%s" of topic %s %s', {"topic": self._topic}
        self._client.transport.warn(
            message, self._name, self._topic, text, level=level, fields=fields
        )

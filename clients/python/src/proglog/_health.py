"""Keeps one health record for each address (ADR 85).

A frozen or cut-off server resets no connection, so without it a call would wait for its whole
timeout. docs/internals/client-routing.md describes the rule.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from time import monotonic

from ._errors import LogError, is_unavailable
from ._tasks import Stopped, Tasks, until

# How long a call waits before its address is checked. Long polls are usually quiet.
_QUIET_SECONDS = 1.0
_IDLE_QUIET_SECONDS = 2.0
# Soon after a failure, the first check comes early: the client may have moved to its cause.
_FAILOVER_SECONDS = 3.0
_FAILOVER_QUIET_SECONDS = 0.25
# The limits of the three steps of a check.
_PROBE_SECONDS = 0.5
_WITNESS_SECONDS = 2.0
_GRACE_SECONDS = 1.0
# Replaces the first and the third limit for an address that is suspect, or was silent recently.
_RECHECK_SECONDS = 0.1
_SILENT_SECONDS = 30.0
# The last part of each limit. After a blocked event loop, it lets responses be read.
_LATE_SECONDS = 0.05
# A call that cannot be repeated needs no check if its address has responded within this time.
_RECENT_SECONDS = 0.25
_ADDRESSES_MAX = 512


@dataclass
class _Record:
    heard_at: float = -math.inf
    heard_count: int = 0
    silent_at: float | None = None
    """When it left a probe unanswered. None if it has responded since."""
    check: asyncio.Task[str | None] | None = None

    def hear(self) -> None:
        self.heard_at, self.silent_at = monotonic(), None
        self.heard_count += 1


class Health:
    def __init__(
        self,
        urls: Sequence[str],
        probe: Callable[[str], Awaitable[bool]],
        on_silent: Callable[[str], None],
    ) -> None:
        self._urls = urls
        self._probe = probe
        self._on_silent = on_silent
        self._records: dict[str, _Record] = {}
        self._failed_at = -math.inf
        self._leader_lost_at = -math.inf
        self._tasks = Tasks()

    async def watch[T](
        self, url: str, call: Callable[[], Awaitable[T]], *, is_repeatable: bool, is_idle: bool
    ) -> T:
        """Make a call, unless its address fails a check before or, if it is repeatable, during it.

        Args:
            is_idle: The call is a long poll.
        """
        if all(other == url for other in self._urls):
            return await call()
        record = self._record(url)
        is_risky = not is_repeatable and monotonic() - record.heard_at > _RECENT_SECONDS
        is_doubted = record.silent_at is not None or self._is_suspect(record)
        if (is_risky or is_doubted) and (fault := await self._check(url)):
            raise _unavailable(url, fault, may_be_done=False)
        quiet = _IDLE_QUIET_SECONDS if is_idle else _QUIET_SECONDS
        failure = asyncio.create_task(self._wait_for_fault(url, quiet))
        try:
            result = await (until(failure, call()) if is_repeatable else call())
        except Stopped:
            self._failed_at = monotonic()
            raise _unavailable(url, failure.result(), may_be_done=True) from None
        except LogError as error:
            if is_unavailable(error):
                self._failed_at = monotonic()
            # The leader has not responded to a forwarded call.
            if error.reason == "NO_QUORUM" and "leaderId" in error.metadata:
                self._leader_lost_at = monotonic()
            raise
        finally:
            failure.cancel()
        record.hear()
        return result

    async def _wait_for_fault(self, url: str, quiet: float) -> str:
        is_early = monotonic() - self._failed_at < _FAILOVER_SECONDS
        await asyncio.sleep(_FAILOVER_QUIET_SECONDS if is_early else _QUIET_SECONDS)
        while True:
            left = self._record(url).heard_at + quiet - monotonic()
            if left <= 0 and (fault := await self._check(url)):
                return fault
            await asyncio.sleep(left if left > 0 else quiet)

    async def _check(self, url: str) -> str | None:
        """Return why calls should go to another server. Concurrent callers share one check."""
        record = self._record(url)
        if record.check is None or record.check.done():
            probes = Tasks()
            record.check = self._tasks.start(self._find_fault(url, record, probes))
            record.check.add_done_callback(lambda _: probes.cancel())
        return await asyncio.shield(record.check)

    async def _find_fault(self, url: str, record: _Record, probes: Tasks) -> str | None:
        heard_count, silent_at = record.heard_count, record.silent_at
        is_recheck = silent_at is not None and monotonic() - silent_at < _SILENT_SECONDS
        is_recheck |= self._is_suspect(record)
        first = probes.start(self._ask(url))
        await _any_true([first], _RECHECK_SECONDS if is_recheck else _PROBE_SECONDS)
        if record.heard_count != heard_count:
            return None

        # Unless another server is serving, the cause may be the client's own link or event loop.
        began_at = monotonic()
        answers = {one: probes.start(self._ask(one)) for one in {url, *self._urls}}
        if not await _any_true([first, *answers.values()], _WITNESS_SECONDS):
            return None

        grace = _RECHECK_SECONDS if is_recheck else _GRACE_SECONDS
        await _any_true([first, answers[url]], grace + 2 * (monotonic() - began_at))
        if record.heard_count != heard_count:
            return None
        if answers[url].done():
            return "the server is not ready"
        for one, answer in answers.items():
            if not (answer.done() or is_recheck):
                self._record(one).silent_at = monotonic()
        self._on_silent(url)
        return "the server stopped responding"

    async def _ask(self, url: str) -> bool:
        is_serving = await self._probe(url)
        if is_serving:
            self._record(url).hear()
        return is_serving

    def _is_suspect(self, record: _Record) -> bool:
        """Any address may be that of a leader that was just lost, until it responds."""
        return max(record.heard_at, monotonic() - _FAILOVER_SECONDS) < self._leader_lost_at

    def _record(self, url: str) -> _Record:
        if url not in self._records:
            if len(self._records) >= _ADDRESSES_MAX:
                del self._records[next(iter(self._records))]
            self._records[url] = _Record()
        return self._records[url]


async def _any_true(answers: Collection[asyncio.Task[bool]], seconds: float) -> bool:
    waiting = set(answers)
    for part in (seconds - _LATE_SECONDS, _LATE_SECONDS):
        end = monotonic() + part
        while waiting and (left := end - monotonic()) > 0:
            done, waiting = await asyncio.wait(
                waiting, timeout=left, return_when=asyncio.FIRST_COMPLETED
            )
            if any(answer.result() for answer in done):
                return True
    return False


def _unavailable(url: str, fault: str, *, may_be_done: bool) -> LogError:
    message = f"Cannot call {url}: {fault}"
    return LogError(message, "unavailable", is_retryable=True, may_be_done=may_be_done)

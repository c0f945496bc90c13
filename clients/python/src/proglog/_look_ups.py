"""Combines the concurrent look-ups of a client into few calls (ADR 112)."""

import asyncio
import threading
from collections import deque
from collections.abc import Sequence
from time import monotonic

from ._errors import closed
from ._keys import Keys
from ._records import Record
from ._tasks import Tasks, post

# With two calls in flight, the server works on one while the client handles the other.
_CALLS_MAX = 2
# A look-up waits at most this long for one of them to end.
_WAIT_SECONDS_MAX = 0.005
# A call takes half of the look-ups in progress, but at least this many of those that wait.
_SHARE_MIN = 16
_OWN_KEYS_MAX = 64
_CALL_KEYS_MAX = 256
_RESPONSE_BYTES_MAX = 2**20
# A combined call is given up after this multiple of the previous call's time, within these limits.
_PATIENCE_FACTOR = 4
_PATIENCE_SECONDS_MIN = 0.1
_PATIENCE_SECONDS_MAX = 1.0
# The result for one of the server's own keys can depend on the other keys of its call.
_RESERVED_BYTE = ord("$")

type Records = list[Record | None]
type _Target = tuple[Keys, int | None]


class _Waiter:
    __slots__ = ("began_at", "is_gone", "keys", "outcome", "ready", "target", "task")

    outcome: Records | BaseException

    def __init__(
        self, target: _Target, keys: Sequence[bytes], ready: threading.Lock | asyncio.Future[None]
    ) -> None:
        self.target, self.keys, self.ready = target, keys, ready
        self.began_at = monotonic()
        self.is_gone = False
        self.task: asyncio.Task[None] | None = None
        """That of its own call."""

    def result(self) -> Records:
        if isinstance(self.outcome, BaseException):
            raise self.outcome
        return self.outcome

    def cancel(self) -> None:
        self.is_gone = True
        if self.task is not None:
            self.task.cancel()


def _wake(waiters: Sequence[_Waiter]) -> None:
    """Interrupt each of the program's event loops only once."""
    by_loop: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
    for waiter in waiters:
        if isinstance(ready := waiter.ready, asyncio.Future):
            by_loop.setdefault(ready.get_loop(), []).append(ready)
        else:
            ready.release()
    for loop, futures in by_loop.items():

        def resolve(futures: list[asyncio.Future[None]] = futures) -> None:
            for future in futures:
                if not future.done():
                    future.set_result(None)

        post(loop, resolve)


class LookUps:
    """`run` and `run_async` are for the program's threads; the rest runs on the client's loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, tasks: Tasks, timeout: float) -> None:
        self.loop, self.tasks, self.timeout = loop, tasks, timeout
        self.patience = _PATIENCE_SECONDS_MIN
        self.lanes: dict[_Target, _Lane] = {}
        """Those with look-ups in progress."""
        # The rest is shared without a lock. If a signal handler used the client while its thread
        # held one, it would wait for the client's loop, and the loop for the lock.
        self._inbox: deque[_Waiter] = deque()
        self._round = 0
        """It is incremented before the inbox is emptied."""
        self._announced_round = -1
        self._announcer: asyncio.AbstractEventLoop | None = None
        self._is_closed = False

    def run(self, source: Keys, keys: Sequence[bytes], partition: int | None) -> Records:
        ready = threading.Lock()
        ready.acquire()
        waiter = _Waiter((source, partition), keys, ready)
        self._add(waiter)
        self._announce()
        # On Windows, Ctrl-C does not interrupt a wait without a timeout.
        while not ready.acquire(timeout=1):
            pass
        return waiter.result()

    async def run_async(
        self, source: Keys, keys: Sequence[bytes], partition: int | None
    ) -> Records:
        loop = asyncio.get_running_loop()
        ready: asyncio.Future[None] = loop.create_future()
        waiter = _Waiter((source, partition), keys, ready)
        self._add(waiter)
        # The other tasks that are ready add their look-ups first.
        if self._announcer is not loop:
            self._announcer = loop
            loop.call_soon(self._announce)
        try:
            await ready
        except asyncio.CancelledError:
            post(self.loop, waiter.cancel)
            raise
        return waiter.result()

    def close(self) -> None:
        """Refuse further look-ups. The others become tasks, or follow those that are."""
        self._is_closed = True
        self._take()

    def note_call(self, sent_at: float) -> None:
        """Take the start of a call that has just succeeded."""
        seconds = _PATIENCE_FACTOR * (monotonic() - sent_at)
        self.patience = min(max(seconds, _PATIENCE_SECONDS_MIN), _PATIENCE_SECONDS_MAX)

    def start_alone(self, waiter: _Waiter) -> asyncio.Task[None]:
        waiter.task = self.tasks.start(self._run_alone(waiter))
        return waiter.task

    def _add(self, waiter: _Waiter) -> None:
        if not self._is_closed:
            self._inbox.append(waiter)
        # `close` may have emptied the inbox in between.
        if self._is_closed:
            waiter.is_gone = True
            raise closed()

    def _announce(self) -> None:
        self._announcer = None
        if (current := self._round) != self._announced_round:
            post(self.loop, self._take)
            self._announced_round = current

    def _take(self) -> None:
        self._round += 1
        has_time = self.timeout > 2 * self.patience
        joined = set()
        for _ in range(len(self._inbox)):
            waiter = self._inbox.popleft()
            if waiter.is_gone:
                continue
            if not (has_time and _may_combine(waiter.keys)):
                self.start_alone(waiter)
                continue
            lane = self.lanes.get(waiter.target)
            if lane is None:
                lane = self.lanes[waiter.target] = _Lane(self, waiter.target)
            lane.waiting.append(waiter)
            joined.add(lane)
        for lane in joined:
            lane.send()

    async def _run_alone(self, waiter: _Waiter) -> None:
        (source, partition), sent_at = waiter.target, monotonic()
        try:
            deadline = waiter.began_at + self.timeout
            waiter.outcome = await source.latest(waiter.keys, partition, deadline)
            if waiter.keys:
                self.note_call(sent_at)
        except Exception as error:
            waiter.outcome = error
        except asyncio.CancelledError:
            waiter.outcome = closed()
            raise
        finally:
            _wake([waiter])


def _may_combine(keys: Sequence[bytes]) -> bool:
    for key in keys:
        if key[0] == _RESERVED_BYTE:
            return False
    return 0 < len(keys) <= _OWN_KEYS_MAX


class _Lane:
    """The look-ups that can share a call."""

    def __init__(self, owner: LookUps, target: _Target) -> None:
        self._owner, self._target = owner, target
        self.waiting: list[_Waiter] = []
        self._call_count = 0
        self._sent_count = 0
        """The look-ups of those calls."""
        self._repeating_count = 0
        """Those that a combined call has left without a result. Meanwhile, none are combined."""
        self._timer: asyncio.TimerHandle | None = None

    def send(self, is_due: bool = False) -> None:
        """`is_due` means that the look-ups have waited long enough."""
        waiting = [one for one in self.waiting if not one.is_gone]
        half = max(_SHARE_MIN, (len(waiting) + self._sent_count + 1) // 2)
        share = 1 if self._repeating_count else half
        while waiting and (is_due or share == 1 or self._call_count < _CALLS_MAX):
            count = key_count = 0
            for waiter in waiting[:share]:
                if (key_count := key_count + len(waiter.keys)) > _CALL_KEYS_MAX:
                    break
                count += 1
            self._start(waiting[:count])
            del waiting[:count]
        self.waiting = waiting
        if waiting:
            loop = self._owner.loop
            self._timer = self._timer or loop.call_later(_WAIT_SECONDS_MAX, self.send, True)
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._call_count + self._repeating_count == 0:
            del self._owner.lanes[self._target]

    def _start(self, waiters: list[_Waiter]) -> None:
        owner, count = self._owner, len(waiters)
        self._call_count += 1
        self._sent_count += count

        def end(_: object) -> None:
            self._call_count -= 1
            self._sent_count -= count
            self.send()

        if count == 1:
            owner.start_alone(waiters[0]).add_done_callback(end)
        else:
            owner.tasks.start(self._combine(waiters)).add_done_callback(end)

    async def _combine(self, waiters: list[_Waiter]) -> None:
        """A look-up gets all its records from this call, and so from one snapshot, or none."""
        owner, (source, partition), sent_at = self._owner, self._target, monotonic()
        keys = [key for waiter in waiters for key in waiter.keys]
        records: Records = []
        try:
            async with asyncio.timeout(owner.patience):
                records = await source.read_once(keys, partition, _RESPONSE_BYTES_MAX)
            owner.note_call(sent_at)
        except Exception:
            # The error may concern only one key. Each look-up gets its own from its own call.
            pass
        answered, end = [], 0
        for waiter in waiters:
            start, end = end, end + len(waiter.keys)
            if end <= len(records):
                waiter.outcome = records[start:end]
                answered.append(waiter)
            elif not waiter.is_gone:
                self._repeating_count += 1
                owner.start_alone(waiter).add_done_callback(self._end_repeating)
        _wake(answered)

    def _end_repeating(self, _: object) -> None:
        self._repeating_count -= 1
        self.send()

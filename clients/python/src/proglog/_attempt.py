"""One call of a handler: its records, its thread or task, and the outcome of each record."""

import asyncio
import contextlib
import contextvars
import inspect
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import NamedTuple

from ._delivery import Delivery, PermanentError, UnknownJobError
from ._failures import REASON_BYTES_MAX, failure_reason, shorten
from ._gen import group_service_pb2 as pb
from ._middleware import Middleware, enter, enter_async
from ._staging import Staging
from ._tasks import Threads, for_asyncio, wrap
from ._values import NotJSONError

type Handler = Callable[[list[Delivery]], object]


class Interrupted(Exception):
    """A handler was ended by the program's shutdown. That is no fault of its records."""


class Outcome(NamedTuple):
    kind: pb.Outcome
    reason: str = ""
    delay: float | None = None
    error: BaseException | None = None
    is_unknown: bool = False
    """A newer worker may know the job."""
    is_shared: bool = False
    """The failure concerns several jobs, and any of them may be its cause."""


type Outcomes = list[tuple[Delivery, Outcome, bool]]
"""Each record, its outcome, and whether it must wait for an earlier record."""

DONE = Outcome(pb.OUTCOME_DONE)
RELEASED = Outcome(pb.OUTCOME_RELEASED)
# Any other exception of a validator, such as a lost connection, says nothing about the value.
_MISMATCH = (ValueError, TypeError, AssertionError, RecursionError, UnknownJobError)


def failure(error: BaseException) -> Outcome:
    if isinstance(error, Interrupted):
        return RELEASED
    kind = pb.OUTCOME_SET_ASIDE if isinstance(error, PermanentError) else pb.OUTCOME_FAILED
    return Outcome(kind, failure_reason(error), None, error, isinstance(error, UnknownJobError))


def _undecodable(error: Exception) -> Outcome:
    reason = f"Cannot decode the record: {failure_reason(error)}"
    if isinstance(error, NotJSONError | PermanentError):
        return Outcome(pb.OUTCOME_SET_ASIDE, reason)
    return Outcome(pb.OUTCOME_FAILED, reason, is_unknown=isinstance(error, _MISMATCH))


def _lacks_data(record: Delivery, error: BaseException) -> bool:
    """Whether a handler took a tombstone's None for a value, as it would on every attempt."""
    is_of_none = isinstance(error, TypeError | AttributeError) and "NoneType" in str(error)
    return record.is_deletion and record._codec is not None and is_of_none


def _tombstone_error(cause: BaseException) -> PermanentError:
    error = PermanentError("The record is a tombstone, whose data is None; check it in the handler")
    error.__cause__ = cause
    return error


def _requested(record: Delivery) -> Outcome:
    if record.error is not None:
        return failure(record.error)
    if record.dead_reason is not None:
        return Outcome(pb.OUTCOME_SET_ASIDE, shorten(record.dead_reason, REASON_BYTES_MAX))
    return DONE if record.retry_seconds is None else RELEASED._replace(delay=record.retry_seconds)


class Attempt:
    def __init__(self, records: list[Delivery], has_total_order: bool, staging: Staging) -> None:
        self.staging = staging
        self.first = records[0]
        self._records = records
        self._has_total_order = has_total_order
        self._withheld: dict[Delivery, Outcome] = {}
        self.cancel_task: Callable[[], object] = lambda: None
        """Cancels the handler's task, if it has one."""
        self.is_task_canceled = False

    def cancel(self, reason: Exception) -> None:
        """Tell the handler to stop. It keeps the first reason."""
        for record in self._records:
            record._cancel_reason = record._cancel_reason or reason
        # The records share the event.
        self._records[0]._canceled.set()
        self.cancel_task()

    @property
    def may_be_cut_short(self) -> bool:
        """Whether `cancel` can have made the handler return with its work unfinished."""
        return self.is_task_canceled or any(one._is_cancel_watched for one in self._records)

    def decode(self) -> list[Delivery]:
        """Return the records for the handler. This runs the program's validators."""
        if self._records[0]._codec is None:
            return list(self._records)
        blocked: set[object] = set()
        for record in self._records:
            if self._lane(record) in blocked:
                self._withheld[record] = RELEASED
                continue
            try:
                _ = record.data
            except Exception as error:
                self._withheld[record] = _undecodable(error)
                blocked.add(self._lane(record))
        return [record for record in self._records if record not in self._withheld]

    def has_passed(self, record: Delivery) -> bool:
        """Whether the handler got the record."""
        return record not in self._withheld

    def undo_on_error(self, kind: type[BaseException] | None, *_: object) -> None:
        """Discard the outputs of a handler that has failed. Middleware may suppress its error."""
        if kind is not None:
            self.staging.discard()

    def outcomes(self, common: Outcome | None) -> Outcomes:
        """`common` applies to all records that the handler got."""
        if common and common.error is not None and len(self._records) - len(self._withheld) > 1:
            common = common._replace(is_shared=True)
        elif common and common.error is not None:
            passed = [record for record in self._records if self.has_passed(record)]
            if passed and _lacks_data(passed[0], common.error):
                common = failure(_tombstone_error(common.error))
        outcomes = []
        blocked: set[object] = set()
        for record in self._records:
            outcome = self._withheld.get(record) or common or _requested(record)
            is_behind = bool(blocked) and self._lane(record) in blocked
            # The server counts such a failure only if the group has no order.
            if is_behind and outcome.kind in (pb.OUTCOME_DONE, pb.OUTCOME_SET_ASIDE):
                outcome = RELEASED
            if outcome is not DONE:
                blocked.add(self._lane(record))
            outcomes.append((record, outcome, is_behind))
        return outcomes

    def _lane(self, record: Delivery) -> object:
        """The records of a lane stay in order."""
        return None if self._has_total_order else record.key or record.offset


class OnThreads:
    """Calls a blocking handler, each time in a new copy of `context`."""

    def __init__(
        self,
        handler: Handler,
        middleware: Sequence[Middleware],
        context: contextvars.Context,
        threads: Threads,
    ) -> None:
        self._handler, self._middleware, self._context = handler, middleware, context
        self._threads = threads
        self.exit: BaseException | None = None
        """The first SystemExit or KeyboardInterrupt of a handler."""

    def start(self, attempt: Attempt) -> asyncio.Future[object]:
        return self._threads.run(lambda: self._context.copy().run(self._call, attempt))

    def _call(self, attempt: Attempt) -> object:
        try:
            if records := attempt.decode():
                if not self._middleware:
                    return self._handler(records)
                with contextlib.ExitStack() as stack:
                    enter(stack, (one.handle(records) for one in self._middleware))
                    stack.push(attempt.undo_on_error)
                    return self._handler(records)
            return None
        except Exception:
            raise
        except BaseException as error:
            # gevent's timeouts are not instances of Exception.
            if type(error).__module__ == "gevent.timeout":
                raise TimeoutError from error
            self.exit = self.exit or error
            raise Interrupted from None
        finally:
            attempt.staging.is_ended = True


class OnLoop:
    """Calls a handler on the running loop, each time in a new copy of `context`."""

    def __init__(
        self,
        handler: Handler,
        middleware: Sequence[Middleware],
        context: contextvars.Context,
        is_stopping: Callable[[], bool],
    ) -> None:
        self._handler, self._middleware, self._context = handler, middleware, context
        self._is_stopping = is_stopping
        self._loop = asyncio.get_running_loop()
        self._tasks: dict[Attempt, asyncio.Task[object]] = {}

    def start(self, attempt: Attempt) -> asyncio.Future[object]:
        done: Future[object] = Future()
        done.set_running_or_notify_cancel()

        def begin() -> None:
            task = self._tasks[attempt] = self._loop.create_task(self._call(attempt))
            task.add_done_callback(end)

        def end(task: asyncio.Task[object]) -> None:
            del self._tasks[attempt]
            error = Interrupted() if task.cancelled() else task.exception()
            if error is None:
                done.set_result(task.result())
            else:
                # KeyboardInterrupt and SystemExit must not end the client's loop as well.
                done.set_exception(
                    for_asyncio(error) if isinstance(error, Exception) else Interrupted()
                )

        def cancel() -> None:
            if attempt in self._tasks and not self._tasks[attempt].done():
                attempt.is_task_canceled = True
                # If the loop was busy, the task has not begun, and would not call the handler.
                self._loop.call_soon(self._tasks[attempt].cancel)

        attempt.cancel_task = lambda: self._post(cancel)
        if not self._post(begin):
            done.set_exception(Interrupted())
        return wrap(done)

    def _post(self, function: Callable[[], None]) -> bool:
        try:
            self._loop.call_soon_threadsafe(function, context=self._context.copy())
        except RuntimeError:
            # The program has closed its loop without canceling the worker.
            return False
        return True

    async def _call(self, attempt: Attempt) -> object:
        try:
            if records := attempt.decode():
                async with contextlib.AsyncExitStack() as stack:
                    await enter_async(stack, (one.handle(records) for one in self._middleware))
                    if self._middleware:
                        stack.push(attempt.undo_on_error)
                    result = self._handler(records)
                    result = await result if inspect.isawaitable(result) else result
                    attempt.staging.check_awaited()
                    return result
            return None
        except asyncio.CancelledError as error:
            # When asyncio.run ends, it cancels this task together with that of the worker.
            await asyncio.sleep(0)
            if self._is_stopping():
                raise Interrupted from None
            raise RuntimeError("the handler was canceled") from error
        finally:
            attempt.staging.is_ended = True

"""Code that runs around appends and handlers."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from ._records import NewRecord

if TYPE_CHECKING:
    from ._delivery import Delivery

type Scope = (
    contextlib.AbstractContextManager[object] | contextlib.AbstractAsyncContextManager[object]
)


class Middleware:
    """Override one or both methods with a context manager, and pass an instance to `connect`.

    The same class works with both APIs. `proglog.aio` also accepts asynchronous context managers.
    """

    def append(self, topic: str, records: list[NewRecord]) -> Scope:
        """Surround an append, in its caller's context. It may replace the items of `records`.

        For `submit` and for each record of `append_all`, the block ends when the record is queued.
        In a transaction, it ends when the record is staged, and otherwise with the server's
        response. It cannot suppress an error.
        """
        return contextlib.nullcontext()

    def handle(self, records: Sequence[Delivery]) -> Scope:
        """Surround a call of a handler, which has one record unless it is a batch handler.

        If it suppresses the handler's exception, the handler counts as having returned.
        """
        return contextlib.nullcontext()


def to_middleware(middleware: Iterable[Middleware], *, is_async: bool) -> list[Middleware]:
    """Middleware that cannot work would otherwise fail every record."""
    items = list(middleware) if isinstance(middleware, Iterable) else None
    if items is None or not all(isinstance(one, Middleware) for one in items):
        raise TypeError("middleware must be a list of instances of proglog.Middleware")
    bare = (inspect.isgeneratorfunction, inspect.isasyncgenfunction, inspect.iscoroutinefunction)
    for method in (method for one in items for method in (one.append, one.handle)):
        if any(is_bare(method) for is_bare in bare):
            raise TypeError(f"{method.__qualname__} must return a context manager")
        if not is_async and inspect.isasyncgenfunction(inspect.unwrap(method)):
            raise TypeError(f"{method.__qualname__} is asynchronous; use proglog.aio")
    return items


def enter(stack: contextlib.ExitStack, scopes: Iterable[Any]) -> None:
    for scope in scopes:
        stack.enter_context(scope)


async def enter_async(stack: contextlib.AsyncExitStack, scopes: Iterable[Scope]) -> None:
    for scope in scopes:
        if isinstance(scope, contextlib.AbstractAsyncContextManager):
            await stack.enter_async_context(scope)
        else:
            stack.enter_context(scope)


@contextlib.contextmanager
def appending(
    middleware: Sequence[Middleware], topic: str, records: list[NewRecord]
) -> Iterator[list[NewRecord]]:
    with contextlib.ExitStack() as stack:
        try:
            changed = list(records)
            enter(stack, (one.append(topic, changed) for one in middleware))
            yield _checked(changed, len(records))
            return
        except BaseException as error:
            suppressed = error
            raise
    raise suppressed


@contextlib.asynccontextmanager
async def appending_async(
    middleware: Sequence[Middleware], topic: str, records: list[NewRecord]
) -> AsyncIterator[list[NewRecord]]:
    async with contextlib.AsyncExitStack() as stack:
        try:
            changed = list(records)
            await enter_async(stack, (one.append(topic, changed) for one in middleware))
            yield _checked(changed, len(records))
            return
        except BaseException as error:
            suppressed = error
            raise
    raise suppressed


def _checked(records: list[NewRecord], count: int) -> list[NewRecord]:
    if len(records) != count or not all(isinstance(one, NewRecord) for one in records):
        raise TypeError("middleware can only replace a record with another NewRecord")
    return records

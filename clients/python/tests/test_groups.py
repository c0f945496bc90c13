"""Handlers that misbehave, dead letters, and moving a group."""

import asyncio
import concurrent.futures
import threading
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import pytest

from proglog import Delivery, Group, NewRecord, Topic, aio
from proglog._connections import Connections


def work(
    group: Group, count: int, handler: Callable[[Delivery], object], **options: Any
) -> list[bytes]:
    """Handle this many records, and return their keys."""
    stop = threading.Event()
    keys = []

    def handle(record: Delivery) -> object:
        keys.append(record.key)
        if len(keys) == count:
            stop.set()
        return handler(record)

    group.run(handle, stop=stop, **options)
    return sorted(keys)


@pytest.mark.parametrize("kind", [StopIteration, concurrent.futures.CancelledError])
def test_any_exception_fails_the_attempt(topic: Topic, kind: type[Exception]) -> None:
    def handle(_: Delivery) -> None:
        raise kind

    topic.append("work")
    group = topic.create_group("g", max_attempts=1)
    work(group, 1, handle)
    assert [kind.__name__ in letter.reason for letter in group.list_dead_letters()] == [True]


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_handler_that_has_not_done_its_work_ends_the_worker(url: str, topic: Topic) -> None:
    async def forgets_await(_: Delivery) -> object:
        stop.set()
        return asyncio.sleep(0)

    async def main() -> None:
        async with aio.connect(url) as log:
            await log.topic(topic.name).group("g").run(forgets_await, stop=stop)

    stop = asyncio.Event()
    topic.append("work")
    group = topic.create_group("g", max_attempts=1)
    with pytest.raises(TypeError, match="unfinished coroutine"):
        work(group, 1, lambda _: asyncio.sleep(0))
    with pytest.raises(TypeError, match="unfinished generator"):
        work(group, 1, lambda record: (byte for byte in record.value))
    with pytest.raises(TypeError, match="unfinished coroutine"):
        asyncio.run(main())
    info = group.info()
    assert (info.lag, info.in_flight, info.dead_letters) == (1, 0, 0)


def test_a_closed_event_loop_fails_no_record(url: str, topic: Topic) -> None:
    group = topic.create_group("g", max_attempts=1)
    log, loop = aio.connect(url), asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)
    task = loop.create_task(log.topic(topic.name).group("g").run(lambda _: asyncio.sleep(0)))
    loop.run_until_complete(asyncio.sleep(0))
    loop.close()
    (running,) = log._client._workers.values()
    topic.append("work")
    concurrent.futures.wait([running], 10)
    asyncio.run(log.close())
    assert (task.done(), group.info().lag, group.info().dead_letters) == (False, 1, 0)


def test_a_stop_releases_the_records_of_an_interrupted_call(
    topic: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop = threading.Event()
    call = Connections.call

    async def lose_response(self: Connections, url: str, path: str, *rest: Any) -> object:
        response = await call(self, url, path, *rest)
        if path.endswith("/Receive") and not stop.is_set():
            stop.set()
            await asyncio.Event().wait()
        return response

    topic.append("work")
    group = topic.create_group("g")
    monkeypatch.setattr(Connections, "call", lose_response)
    group.run(lambda _: None, stop=stop)
    assert (group.info().lag, group.info().in_flight) == (1, 0)


@pytest.mark.parametrize("kind", ["topic", "partitioned"])
def test_dead_letters_and_seek(request: Any, kind: str) -> None:
    topic: Topic = request.getfixturevalue(kind)
    keys = [b"a", b"b", b"c", b"d", b"e"]
    topic.append_all(NewRecord("work", key=key) for key in keys)
    group = topic.create_group("g")
    work(group, 5, lambda record: record.dead_letter("invalid"))
    letters = group.list_dead_letters()
    assert sorted(letter.record.key for letter in letters if letter.record) == keys
    assert {letter.reason for letter in letters} == {"invalid"}
    assert len(group.list_dead_letters(limit=2)) == 2
    last = letters[-1]
    same = group.list_dead_letters(partition=last.partition)
    assert {letter.partition for letter in same} == {last.partition}

    assert (group.retry_dead_letters([]), group.retry_dead_letters([last])) == (0, 1)
    assert last.record and work(group, 1, lambda _: None) == [last.record.key]
    assert group.retry_dead_letters("all") == 4
    work(group, 4, lambda record: record.dead_letter("still invalid"))
    assert group.skip_dead_letters(letters[:1]) == 1
    assert (group.skip_dead_letters("all"), group.info().dead_letters) == (3, 0)

    assert group.seek("start") == 0
    assert group.info().lag == 5
    assert group.seek("end") == 5
    group.seek("start")
    work(group, 5, lambda record: record.dead_letter("invalid"))
    assert group.retry_dead_letters("all") == 5
    future = datetime(2100, 1, 1, tzinfo=UTC)
    assert (group.seek(future), group.seek(future, skip_unfinished=True)) == (0, 5)
    group.seek(-1, partition=last.partition)
    assert group.info().lag == 1

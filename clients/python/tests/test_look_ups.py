import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar

import pytest

from proglog import LogError, Topic, _look_ups, aio
from proglog._keys import Keys
from proglog._records import Record
from proglog._tasks import post

KEYS = [f"k{number}" for number in range(10)]


@pytest.fixture
def combined(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of keys of each combined call."""
    counts: list[int] = []
    original = Keys.read_once

    async def read_once(
        self: Keys, keys: Sequence[bytes], partition: int | None, bytes_max: int
    ) -> list[Record | None]:
        counts.append(len(keys))
        return await original(self, keys, partition, bytes_max)

    monkeypatch.setattr(Keys, "read_once", read_once)
    topic.append_all(topic.record(key, key=key) for key in KEYS)
    return counts


def test_look_ups_share_a_call_that_outlasts_a_cancellation_and_close(
    url: str, topic: Topic, combined: list[int]
) -> None:
    async def main() -> None:
        async with aio.connect(url) as log:
            own = log.topic(topic.name)
            canceled, *others = (asyncio.create_task(own.latest([key])) for key in KEYS)
            await asyncio.sleep(0)
            canceled.cancel()
        assert [record and record.text() for (record,) in await asyncio.gather(*others)] == KEYS[1:]
        assert canceled.cancelled()
        assert not log._client.look_ups.lanes
        with pytest.raises(LogError, match="closed"):
            await own.latest(KEYS)

    asyncio.run(main())
    assert combined in ([9], [10])


def test_an_asynchronous_token_function_runs_for_each_look_up_in_its_context(
    url: str, topic: Topic, combined: list[int]
) -> None:
    user: ContextVar[str] = ContextVar("user")
    seen = set()
    cached = ["any"]

    async def fetch() -> str:
        seen.add(user.get())
        raise OSError("no token")

    def token() -> str | Awaitable[str]:
        return cached[0] if cached else fetch()

    async def main() -> None:
        async def look_up(key: str) -> None:
            user.set(key)
            with pytest.raises(LogError, match="no token"):
                await log.topic(topic.name).latest([key])

        async with aio.connect(url, token=token) as log:
            with contextlib.suppress(LogError):
                await log.topic(topic.name).latest(KEYS)
            cached.clear()
            await asyncio.gather(*map(look_up, KEYS))

    asyncio.run(main())
    assert (seen, combined) == (set(KEYS), [])


def test_a_signal_handler_can_look_up_a_key_during_a_look_up(
    topic: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    found: list[Record | None] = []

    def post_and_interrupt(loop: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
        post(loop, function)
        monkeypatch.undo()
        found.extend(topic.latest(["of the handler"]))

    monkeypatch.setattr(_look_ups, "post", post_and_interrupt)
    program = threading.Thread(target=lambda: found.extend(topic.latest(["k"])), daemon=True)
    program.start()
    program.join(20)
    assert found == [None, None]

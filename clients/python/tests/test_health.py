import asyncio
from collections.abc import Callable

import pytest

from proglog import LogError, _health
from proglog._tasks import poll


@pytest.fixture(autouse=True)
def short_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("QUIET", "PROBE", "WITNESS", "GRACE", "RECHECK", "FAILOVER_QUIET"):
        monkeypatch.setattr(_health, f"_{name}_SECONDS", 0.01)


class Addresses:
    """Only those in `serving` respond to probes. Calls go to the address `a`."""

    def __init__(self, **serving: bool) -> None:
        self.serving = serving
        self.probe_count = 0
        self._health = _health.Health(["a", "b"], self._probe, lambda _: None)

    async def _probe(self, url: str) -> bool:
        self.probe_count += 1
        if url not in self.serving:
            await asyncio.Event().wait()
        return self.serving[url]

    async def call(self, is_done: Callable[[], bool]) -> str:
        async def work() -> str:
            await poll(is_done)
            return "done"

        try:
            return await self._health.watch("a", work, is_repeatable=True, is_idle=False)
        except LogError as error:
            return "given up" if error.may_be_done else "unsent"


def test_a_silent_address_gets_no_call_until_it_responds() -> None:
    async def main() -> None:
        addresses = Addresses(b=True)
        assert await addresses.call(lambda: False) == "given up"
        assert await addresses.call(lambda: True) == "unsent"
        addresses.serving["a"] = True
        assert await addresses.call(lambda: True) == "done"

    asyncio.run(main())


@pytest.mark.parametrize(
    ("serving", "outcome"),
    [
        ({"a": False, "b": True}, "given up"),
        ({"a": True, "b": True}, "done"),
        ({"b": False}, "done"),
        ({}, "done"),
    ],
)
def test_a_call_gives_up_only_for_a_better_server(serving: dict[str, bool], outcome: str) -> None:
    addresses = Addresses(**serving)
    assert asyncio.run(addresses.call(lambda: addresses.probe_count > 6)) == outcome

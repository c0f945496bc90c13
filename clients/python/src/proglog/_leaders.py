"""Finds the leaders of partitions, so that calls need not be forwarded (ADR 92).

The response to a forwarded call names the leader. That server is then sought in the background,
with health checks that carry no token. Until it is found, and again after any doubt, calls take
the usual route.
"""

import asyncio
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from time import monotonic

from ._connections import HEALTH_CHECK, SERVING, Connections, to_origin
from ._errors import LogError
from ._tasks import Backoff, Tasks

SERVER_ID_HEADER = "proglog-server-id"

# A program that makes fewer forwarded calls gains nothing from another connection.
_HINTS_MIN = 4
_PROBE_SECONDS = 2.0
_UNUSED_SECONDS = 60.0
_PARTITIONS_MAX = 10_000
_SERVERS_MAX = 256
# ID@HOST:PORT. The pattern admits nothing that could add a user or a path to a URL.
_HINT = re.compile(r"([\w.-]{1,64})@((?:[\w.-]{1,253}|\[[\da-fA-F:.]{2,45}\]):\d{1,5})", re.ASCII)


@dataclass(eq=False)
class Leader:
    id: str
    url: str | None = None
    """Where the server has proved to be reachable."""
    hint_count: int = 0
    heard_at: float = 0.0
    seek_at: float = 0.0
    is_lost: bool = False
    search: asyncio.Task[None] | None = None
    backoff: Backoff = field(default_factory=lambda: Backoff(1.0, 60.0))

    def lose(self) -> None:
        self.url, self.is_lost = None, True
        self.seek_at = monotonic() + self.backoff.next()


class Leaders:
    def __init__(
        self,
        connections: Connections,
        urls: Sequence[str],
        trusts: Callable[[str], bool],
        warn: Callable[..., object],
    ) -> None:
        self._connections = connections
        self._urls = urls
        self._trusts = trusts
        self._warn = warn
        self._partitions: dict[str, str] = {}
        self._servers: dict[str, Leader] = {}
        self._tasks = Tasks()

    async def find(self, partition: str) -> Leader | None:
        leader = self._servers.get(self._partitions.get(partition, ""))
        if leader is None:
            return None
        # Most calls for a partitioned topic would be forwarded, so they wait for the first search.
        if leader.search is not None and "~" in partition and not leader.is_lost:
            await asyncio.shield(leader.search)
        if monotonic() - leader.heard_at > _UNUSED_SECONDS:
            leader.url = None
        return leader

    def learn(self, partition: str, url: str, hint: object) -> None:
        """Take note of the header `proglog-forwarded-to` in a response from `url`."""
        match = _HINT.fullmatch(hint) if isinstance(hint, str) else None
        if match is None:
            self._partitions.pop(partition, None)
            return
        id, address = match.groups()
        leader = self._servers.get(id) or Leader(id)
        _put(self._partitions, partition, id, _PARTITIONS_MAX)
        _put(self._servers, id, leader, _SERVERS_MAX)
        leader.hint_count += 1
        is_worthwhile = leader.hint_count >= _HINTS_MIN or "~" in partition
        if is_worthwhile and not (leader.url or leader.search) and monotonic() >= leader.seek_at:
            leader.search = self._tasks.start(self._seek(leader, address, url))

    async def _seek(self, leader: Leader, address: str, forwarder: str) -> None:
        candidates = set(self._urls)
        scheme = "https" if any(url.startswith("https:") for url in self._urls) else "http"
        try:
            advertised = to_origin(f"{scheme}://{address}")
            if self._trusts(advertised):
                candidates.add(advertised)
        except Exception as error:
            self._warn("Cannot decide whether to call the leader at %s", address, error=error)
        probes = {self._tasks.start(self._is_at(leader, u)): u for u in candidates - {forwarder}}
        waiting = set(probes)
        while waiting and leader.url is None:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            leader.url = next((probes[probe] for probe in done if probe.result()), None)
        leader.search, leader.is_lost = None, False
        if leader.url is None:
            leader.lose()

    async def _is_at(self, leader: Leader, url: str) -> bool:
        try:
            response, headers = await self._connections.call(
                url, HEALTH_CHECK, b"", _PROBE_SECONDS, is_anonymous=url not in self._urls
            )
        except LogError:
            return False
        if response != SERVING or headers.get(SERVER_ID_HEADER) != leader.id:
            return False
        leader.heard_at = monotonic()
        return True


def _put[V](cache: dict[str, V], key: str, value: V, size_max: int) -> None:
    cache[key] = value
    if len(cache) > size_max:
        del cache[next(iter(cache))]

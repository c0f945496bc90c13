"""Keeps a client with several addresses in one cluster (ADR 85).

A server that has lost its data may have created a second cluster at its old address.
docs/internals/client-routing.md describes the rule.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from time import monotonic

from ._errors import LogError, timed_out
from ._tasks import Tasks

CLUSTER_ID_HEADER = "proglog-cluster-id"

# How long a survey waits for the first response, and then for the others.
_FIRST_RESPONSE_SECONDS = 2.0
_GRACE_SECONDS = 0.5
# Until a cluster has had a majority, calls repeat the survey in the background at this interval.
_REPEAT_SECONDS = 10.0


class ClusterChoice:
    def __init__(
        self,
        urls: Sequence[str],
        identify: Callable[[str], Awaitable[str | None]],
        warn: Callable[..., object],
    ) -> None:
        """`identify` returns an address's cluster ID, or "" if it is serving but reports none."""
        self._urls = list(dict.fromkeys(urls))
        self._identify = identify
        self._warn = warn
        self._id: str | None = None
        # A silent address keeps its entry, so that a slow response does not end a conflict.
        self._reported: dict[str, str] = {}
        self._had_majority = False
        self._has_response = False
        self._is_due = True
        self._repeat_at = 0.0
        self._running: asyncio.Task[None] | None = None
        self._last_warning = ""

    def heard(self) -> None:
        """Note a successful response. Calls then stop waiting for surveys that get none."""
        self._has_response = True

    def failed(self, url: str, error: LogError) -> None:
        """If another cluster has refused a call, the client may have to follow a restore."""
        if error.reason == "WRONG_SERVER" and "clusterId" in error.metadata and url in self._urls:
            self._reported[url] = error.metadata["clusterId"]
            self._is_due = True

    async def headers(self, url: str, deadline: float) -> list[tuple[str, str]]:
        """Return the header that names the cluster, or raise if the address must not be called."""
        if len(self._urls) < 2:
            return []
        if self._is_due or self._fault(url):
            done, _ = await asyncio.wait([self._start_survey()], timeout=deadline - monotonic())
            if not (done or self._fault(url)):
                raise timed_out(f"Cannot call {url}: the request timed out")
        elif not self._had_majority and monotonic() >= self._repeat_at:
            self._start_survey()
        if fault := self._fault(url):
            raise LogError(f"Cannot call {url}: {fault}", "unavailable", is_retryable=True)
        return [] if self._id is None else [(CLUSTER_ID_HEADER, self._id)]

    def _is_undecided(self) -> bool:
        return not self._had_majority and len(set(self._reported.values())) > 1

    def _fault(self, url: str) -> str | None:
        if self._is_undecided():
            listed = ", ".join(sorted(" to ".join(entry) for entry in self._reported.items()))
            fix = "stop the wrong server, or remove its address"
            return f"the addresses lead to different clusters ({listed}); {fix}"
        cluster = self._reported.get(url, self._id)
        if cluster == self._id:
            return None
        return f"it belongs to cluster {cluster}, but this client uses cluster {self._id}"

    def _start_survey(self) -> asyncio.Task[None]:
        if self._running is None or self._running.done():
            self._repeat_at = monotonic() + _REPEAT_SECONDS
            self._running = asyncio.create_task(self._survey())
        return self._running

    async def _survey(self) -> None:
        for url, cluster in (await self._ask_all()).items():
            if cluster:
                self._reported[url] = cluster
            else:
                self._reported.pop(url, None)
            self._has_response |= cluster is not None
        self._is_due = not self._has_response
        self._choose()

    async def _ask_all(self) -> dict[str, str | None]:
        """Return the results of the probes that have ended in time. A majority ends the wait."""
        results: dict[str, str | None] = {}
        probes, began_at = Tasks(), monotonic()

        async def ask(url: str) -> None:
            results[url] = await self._identify(url)

        def has_response() -> bool:
            return any(cluster is not None for cluster in results.values())

        for url in self._urls:
            probes.start(ask(url))
        try:
            await _wait(probes, has_response, _FIRST_RESPONSE_SECONDS)
            if has_response():
                grace = _GRACE_SECONDS + 2 * min(_FIRST_RESPONSE_SECONDS, monotonic() - began_at)
                await _wait(probes, lambda: self._majority(results.values()) is not None, grace)
        finally:
            probes.cancel()
        return results

    def _choose(self) -> None:
        previous = self._id
        if majority := self._majority(self._reported.values()):
            self._id, self._had_majority = majority, True
        elif not (self._had_majority or self._is_undecided()):
            self._id = next(iter(self._reported.values()), previous)
        if previous not in (None, self._id):
            message = "The addresses now lead to cluster %s instead of cluster %s"
            self._warn(message, self._id, previous)
        avoided = next(filter(self._fault, self._urls), None)
        warning = f"Cannot use {avoided}: {self._fault(avoided)}" if avoided else ""
        if warning not in ("", self._last_warning):
            self._warn("%s", warning)
        self._last_warning = warning

    def _majority(self, clusters: Iterable[str | None]) -> str | None:
        counts = Counter(clusters).items()
        return next((one for one, count in counts if one and 2 * count > len(self._urls)), None)


async def _wait(probes: Tasks, is_done: Callable[[], bool], seconds: float) -> None:
    # After a blocked event loop, the second part lets responses be read.
    for part in (0.8, 0.2):
        end = monotonic() + part * seconds
        while probes.running and not is_done() and (left := end - monotonic()) > 0:
            await asyncio.wait(probes.running, timeout=left, return_when=asyncio.FIRST_COMPLETED)

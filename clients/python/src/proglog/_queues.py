"""Creates a job queue: a topic, and a consumer group whose retries outlast an outage."""

import asyncio
import bisect
import itertools
from collections.abc import Callable, Mapping
from typing import Any, Literal

from ._admin import GroupAdmin, GroupInfo, TopicAdmin
from ._arguments import PARTITIONS_MAX, Duration, to_count, to_seconds
from ._errors import LogError
from ._transport import Transport

DAY = 86_400
_FIRST_DELAY_SECONDS = 1
_DELAY_SECONDS_MAX = 600
_ATTEMPTS_MAX = 10_000
_FLAGS = {
    "continue_past_dead_letters": "after-dead-letter",
    "lease": "lease",
    "decode_grace": "decode-grace",
    "holds_retention": "holds-retention",
    "max_concurrency": "max-concurrency",
    "max_rate": "max-rate",
    "rate_period": "rate-period",
    "skip_tombstones": "skip-tombstones",
}

type AfterDeadLetter = Literal["continue", "block"]


def _retry_times(first_delay: float, attempts: int) -> list[float]:
    """Return the least time from the first failure to each attempt."""
    delays = (min(first_delay * 2 ** min(n, 20), _DELAY_SECONDS_MAX) for n in range(attempts - 1))
    return list(itertools.accumulate(delays, initial=0))


def _print(value: Any) -> str:
    """Return a switch or a duration as the CLI takes it."""
    if isinstance(value, bool):
        return "on" if value else "off"
    ms = round(to_seconds(value, "a setting") * 1_000)
    return f"{ms}ms" if ms % 1_000 else f"{ms // 1_000}s"


def _print_policy(continues: Any) -> str:
    return "continue" if continues else "block"


_PRINTERS: dict[str, Callable[[Any], str]] = {
    "continue_past_dead_letters": _print_policy,
    "max_concurrency": str,
    "max_rate": str,
}


class QueuePlan:
    """The checked arguments of `create_queue`."""

    def __init__(
        self,
        after_dead_letter: AfterDeadLetter | None,
        retry_for: Duration,
        lease: Duration | None,
        retention: Duration | None,
        decode_grace: Duration | None,
        partitions: int | None,
    ) -> None:
        times = _retry_times(_FIRST_DELAY_SECONDS, _ATTEMPTS_MAX)
        self._retry_for = to_seconds(retry_for, "retry_for", times[-1])
        self._attempts = bisect.bisect_left(times, self._retry_for) + 1
        self._layout = {}
        if partitions is not None:
            self._layout["partitions"] = to_count(partitions, "partitions", 1, PARTITIONS_MAX)
        # The settings of the group that the caller has chosen.
        self._chosen: dict[str, object] = {}
        if after_dead_letter not in ("continue", "block", None):
            raise ValueError(
                f'after_dead_letter must be "continue" or "block", not {after_dead_letter!r}'
            )
        if after_dead_letter is not None:
            self._chosen["continue_past_dead_letters"] = after_dead_letter == "continue"
        for name, duration in (("lease", lease), ("decode_grace", decode_grace)):
            if duration is not None:
                self._chosen[name] = to_seconds(duration, name)
        self._retention = None if retention is None else to_seconds(retention, "retention")
        if self._retention:
            self._chosen["holds_retention"] = True

    def limit(self, concurrency: int | None, rate: int | None, period: Duration | None) -> None:
        """Add the limits for all workers together."""
        for name, count in (("max_concurrency", concurrency), ("max_rate", rate)):
            if count is not None:
                self._chosen[name] = to_count(count, name)
                # The server would refuse the group only after the topic has been created.
                if 0 < count < self._layout.get("partitions", 1):
                    raise ValueError(f"{name} must be at least 1 for each partition, not {count}")
        if period is not None:
            self._chosen["rate_period"] = to_seconds(period, "rate_period")

    def skip_tombstones(self, skips: bool | None) -> None:
        if skips not in (True, False, None):
            raise TypeError(f"skip_tombstones must be True or False, not {skips!r}")
        if skips is not None:
            self._chosen["skip_tombstones"] = skips

    async def create(self, transport: Transport, name: str, group_name: str) -> None:
        topic, group = TopicAdmin(transport, name), GroupAdmin(transport, name, group_name)
        info: GroupInfo | None = None
        has_topic = True
        # Looking first needs no permission to create.
        try:
            info = await group.info()
        except LogError as error:
            if error.reason not in ("TOPIC_NOT_FOUND", "GROUP_NOT_FOUND"):
                raise
            has_topic = error.reason == "GROUP_NOT_FOUND"
        if not has_topic:
            await topic.create("keep", {**self._layout, "retention_age": self._retention})
        elif self._layout:
            await topic.warn_of_differences(self._layout)

        if info is None:
            defaults = {"max_attempts": self._attempts, "skip_tombstones": True}
            await group.create("start", "keep", {**defaults, **self._chosen})
            # Another process may have been first, with other settings.
            info = await group.info()
        elif info.is_incomplete:
            # Its creator may have ended before all partitions had the group.
            try:
                await group.create("start", "keep", info.settings)
            except LogError as error:
                if error.code != "permission_denied":
                    raise
        of_topic = await self._compare(topic, group_name)
        for warning in (self._compare_group(group, info.settings), of_topic):
            if warning:
                await asyncio.wrap_future(transport.warn("%s", warning))

    def _compare_group(self, group: GroupAdmin, found: Mapping[str, Any]) -> str | None:
        facts, flags = [], []
        first_delay = to_seconds(found["retry_delay"], "retry_delay")
        lasts = _retry_times(first_delay, found["max_attempts"] or 1)[-1]
        if lasts < self._retry_for:
            facts.append(f"retries a job for only {int(lasts)} s")
            if not first_delay:
                flags.append(f"--retry-delay {_print(_FIRST_DELAY_SECONDS)}")
            flags.append(f"--retry-for {_print(self._retry_for)}")
        for name, asked in self._chosen.items():
            show = _PRINTERS.get(name, _print)
            if (kept := show(found.get(name, 0))) != show(asked):
                facts.append(f"its {_FLAGS[name]} is {kept}")
                flags.append(f"--{_FLAGS[name]} {show(asked)}")
        if not flags:
            return None
        command = " ".join(["proglog queue update", group.topic, group.name, *flags])
        return (
            f'Group "{group.name}" of "{group.topic}" already exists, '
            f"and {', and '.join(facts)}. To change that, run: {command}"
        )

    async def _compare(self, topic: TopicAdmin, group: str) -> str | None:
        if self._retention is None:
            return None
        try:
            kept = (await topic.info()).settings.get("retention_age") or 0
        except LogError as error:
            # A worker may be allowed to see only its group.
            if error.code != "permission_denied":
                raise
            return None
        if _print(kept) == _print(self._retention):
            return None
        return (
            f'Topic "{topic.name}" already exists, and its retention is '
            f"{_print(kept) if kept else 'unlimited'}. To change that, run: "
            f"proglog queue update {topic.name} {group} --retention {_print(self._retention)}"
        )

"""Creates a job queue: a topic, and a consumer group whose retries outlast an outage."""

from __future__ import annotations

import asyncio
import bisect
import itertools
import math

from ._admin import GroupAdmin, GroupInfo, TopicAdmin
from ._arguments import PARTITIONS_MAX, Duration, to_count, to_seconds
from ._errors import LogError
from ._transport import Transport

DAY = 86_400
_FIRST_DELAY_SECONDS = 1
_DELAY_SECONDS_MAX = 600
_ATTEMPTS_MAX = 10_000
_OPEN_RECORDS = 10_000


def _retry_times(first_delay: float, attempts: int) -> list[float]:
    """Return the least time from the first failure to each attempt."""
    delays = (min(first_delay * 2 ** min(n, 20), _DELAY_SECONDS_MAX) for n in range(attempts - 1))
    return list(itertools.accumulate(delays, initial=0))


async def create_queue(
    transport: Transport, name: str, group_name: str, retry_for: Duration, partitions: int | None
) -> None:
    times = _retry_times(_FIRST_DELAY_SECONDS, _ATTEMPTS_MAX)
    seconds = to_seconds(retry_for, "retry_for", times[-1])
    wanted = {}
    if partitions is not None:
        wanted["partitions"] = to_count(partitions, "partitions", 1, PARTITIONS_MAX)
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
        await topic.create("keep", wanted)
    elif wanted:
        await topic.warn_of_differences(wanted)

    if info is None:
        settings = {
            "retry_delay": _FIRST_DELAY_SECONDS,
            "max_attempts": bisect.bisect_left(times, seconds) + 1,
            "max_open_records": _OPEN_RECORDS,
        }
        await group.create("start", "keep", settings)
        # Another process may have been first, with other settings.
        info = await group.info()
    elif info.is_incomplete:
        # Its creator may have ended before all partitions had the group.
        try:
            await group.create("start", "keep", info.settings)
        except LogError as error:
            if error.code != "permission_denied":
                raise

    first_delay = to_seconds(info.settings["retry_delay"], "retry_delay")
    lasts = _retry_times(first_delay, info.settings["max_attempts"] or 1)[-1]
    if lasts < seconds:
        flags = ("" if first_delay else "--retry-delay 1s ") + f"--retry-for {math.ceil(seconds)}s"
        message = (
            'Group "%s" of "%s" already exists, and retries a job for only %d s. '
            "To change that, run: proglog group update %s %s %s"
        )
        details = (group.name, name, lasts, name, group.name, flags)
        await asyncio.wrap_future(transport.warn(message, *details))

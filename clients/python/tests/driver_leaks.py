"""The requests of the driver that only test/system/clients/leaks.test.ts makes."""

import asyncio
import gc
import inspect
import os
import threading
from collections import Counter, deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from proglog._cursor import _format_position


def take_census() -> dict[str, int]:
    """Count the live objects by type, which includes tasks, and the threads and descriptors."""
    # This cache is bounded, but a test has too few records to fill it.
    _format_position.cache_clear()
    gc.collect()
    counts = Counter(threads=threading.active_count(), descriptors=len(os.listdir("/dev/fd")))
    for one in gc.get_objects():
        kind = type(one)
        counts[f"{kind.__module__}.{kind.__qualname__}"] += 1
        # The collector does not list strings and bytes.
        if kind in (list, dict, set, deque):
            counts[f"items of {kind.__name__}"] += len(one)
    return counts


async def perform_others(log: Any, topic: Any, group: Any, is_sync: bool) -> int:
    """Perform the operations that have no request of their own, and return how many have failed."""
    stop: Any = threading.Event() if is_sync else asyncio.Event()
    stop.set()
    steps: list[Callable[[], Any]] = [
        log.list_topics,
        log.flush,
        topic.list_groups,
        lambda: topic.start_schedule("stopped", "0 0 1 1 *", "due", stop=stop),
        lambda: group.seek("end"),
        group.list_dead_letters,
        lambda: group.retry_dead_letters("all"),
        lambda: group.skip_dead_letters("all"),
    ]
    failures = 0
    for step in steps:
        try:
            result = step()
            if inspect.isawaitable(result):
                await result
            elif isinstance(result, Future):
                result.result()
        except Exception:
            failures += 1
    return failures

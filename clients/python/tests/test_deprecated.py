"""Deprecated calls are marked only for type checkers and editors."""

import subprocess
import sys
from pathlib import Path

from proglog import Topic

PROGRAM = """
import asyncio, sys, threading
import proglog, proglog.aio

url, name = sys.argv[1:]
stop = threading.Event()
with proglog.connect(url) as log:
    job, group = log.topic(name).append("job"), log.topic(name).group("g")
    group.run(lambda _: stop.set(), start="start", stop=stop)
    print(group.retry_now(job), group.cancel_retrying(job))

async def main():
    async with proglog.aio.connect(url) as log:
        group = log.topic(name).group("g")
        print(await group.retry_now(job), await group.cancel_retrying(job))

asyncio.run(main())
"""


def test_deprecated_calls_give_no_warning(url: str, topic: Topic) -> None:
    result = subprocess.run(
        [sys.executable, "-W", "error", "-c", PROGRAM, url, topic.name],
        cwd=Path(__file__).parents[1] / "src",
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (result.stderr, result.stdout) == ("", "False False\n" * 2)

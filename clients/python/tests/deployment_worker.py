"""The Python worker of test/system/e2e/deployment, where fleet.ts describes its arguments."""

import os
import signal
import sys
import threading
from dataclasses import dataclass
from typing import Any, Literal

from proglog import Delivery, connect


@dataclass
class OldJob:
    id: int
    kind: Literal["mail"]
    outcome: str


@dataclass
class NewJob:
    id: int
    kind: Literal["mail", "report"]
    outcome: str


def main(url: str, version: str, runs_path: str) -> None:
    runs = os.open(runs_path, os.O_WRONLY | os.O_APPEND)
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())

    def handle(job: Delivery[Any]) -> None:
        assert job.data is not None
        os.write(runs, f"python {version} {job.data.id}\n".encode())
        if job.data.outcome == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        if job.data.outcome != "succeed":
            raise LookupError(f"Order {job.data.id} not found")

    value_type: type[Any] = OldJob if version == "old" else NewJob
    with connect(url) as log:
        group = log.topic("jobs", value_type=value_type).group("workers")
        group.run(handle, concurrency=8, stop=stop)


if __name__ == "__main__":
    main(*sys.argv[1:])

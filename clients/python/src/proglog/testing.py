"""Helpers for a program's tests. With pytest, use the fixtures `proglog_url` and `proglog_log`."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from ._arguments import Data, to_count
from ._delivery import Delivery
from ._gen.record_pb2 import ConsumedRecord
from ._records import Headers, NewRecord, encode_batch
from ._values import Codec

__all__ = ["delivery", "server"]

_START_SECONDS_MAX = 60
_STOP_SECONDS_MAX = 5


@contextlib.contextmanager
def server(*flags: str) -> Iterator[str]:
    """Run an empty server on a free port of this machine, and yield its URL.

    The executable is that in the variable PROGLOG_BIN, or `proglog` on PATH. `flags` are passed to
    `proglog serve`. The server and its data are removed at the end of the block.
    """
    name = os.environ.get("PROGLOG_BIN") or "proglog"
    program = shutil.which(name)
    if program is None:
        raise FileNotFoundError(f"Cannot find the executable {name!r}; set PROGLOG_BIN to its path")
    # The settings of a real server, such as its cluster or its archive, must not apply.
    env = {name: value for name, value in os.environ.items() if not name.startswith("PROGLOG_")}
    # The server stops if this process is killed.
    env["PROGLOGTEST_OWNER_PID"] = str(os.getpid())
    with tempfile.TemporaryDirectory(prefix="proglog-") as directory:
        log, data = Path(directory, "log"), os.path.join(directory, "data")
        command = [program, "serve", "--listen", "127.0.0.1:0", "--data-dir", data]
        config = Path(directory, "empty.toml")
        config.touch()
        command += ["--config", str(config), *flags]
        with log.open("wb") as file:
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=env
            )
        try:
            yield f"http://{_wait_for_address(process, log)}"
        finally:
            _stop(process, log)


def _stop(process: subprocess.Popen[bytes], log: Path) -> None:
    if sys.platform == "win32" and process.poll() is None:
        # The program may be a launcher, such as npm's proglog.cmd, and Windows has no signal to
        # pass on. The log can be deleted only when all processes have ended.
        taskkill = Path(os.environ["SYSTEMROOT"], "System32", "taskkill.exe")
        command = [str(taskkill), "/pid", str(process.pid), "/t", "/f"]
        subprocess.run(command, capture_output=True, check=False)
        deadline = time.monotonic() + _STOP_SECONDS_MAX
        while log.exists() and time.monotonic() < deadline:
            with contextlib.suppress(PermissionError):
                log.unlink()
            time.sleep(0.02)
    process.terminate()
    try:
        process.wait(_STOP_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _wait_for_address(process: subprocess.Popen[bytes], log: Path) -> str:
    deadline = time.monotonic() + _START_SECONDS_MAX
    while True:
        has_failed = process.poll() is not None or time.monotonic() > deadline
        output = log.read_text("utf-8", "replace")
        if has_failed:
            raise RuntimeError(f"The server did not start. Its output was:\n{output}")
        if found := re.search(r"^listening on (\S+)\s", output, re.MULTILINE):
            return found[1]
        time.sleep(0.02)


def delivery[V](
    value: V,
    *,
    key: Data | None = None,
    headers: Headers | None = None,
    id: str | None = None,
    attempt: int = 1,
    is_last_attempt: bool = False,
    offset: int = 0,
    partition: int = 0,
    topic: str = "test",
    group: str = "test",
) -> Delivery[V]:
    """Build the argument of a handler, whose `data` is `value`.

    Bytes and strings are stored as they are, and other values as JSON. After the call, the
    attributes `retry_seconds`, `dead_reason` and `error` show what the handler has asked for, and
    `transaction.staged` shows its outputs. `transaction.given` supplies the records that it reads.
    """
    data = value if isinstance(value, bytes | str) else Codec(object).encode(value)
    (record,) = encode_batch([NewRecord(data, key=key, headers=headers, id=id)]).records
    if id is not None:
        record.headers.add(name="proglog-id", value=id.encode())
    now_us = time.time_ns() // 1_000
    message = ConsumedRecord(offset=offset, append_time_unix_us=now_us, record=record)
    attempt = to_count(attempt, "attempt", 1)
    result: Delivery[V] = Delivery(message, partition, attempt, threading.Event(), topic, group)
    result.is_last_attempt = is_last_attempt
    result._data = value
    return result

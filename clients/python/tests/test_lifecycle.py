"""What only Python has: interrupts, exits, threads, logging, and results that nobody takes."""

import asyncio
import enum
import logging
import os
import queue
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from proglog import Delivery, Log, LogError, Topic, _appender, _transport, aio, connect
from proglog._connections import HEALTH_CHECK, Connections

URL = os.environ.get("PROGLOG_URL", "")


def start(program: str, topic: Topic) -> subprocess.Popen[str]:
    head = f"import sys; sys.path = {sys.path}; URL, TOPIC = {URL!r}, {topic.name!r}\n"
    # A program that hangs must not outlive the test.
    head += "import signal; signal.alarm(50)\n"
    pipe = subprocess.PIPE
    command = [sys.executable, "-u", "-c", head + program]
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)


def test_a_failure_is_raised_once_by_whoever_looks_first(log: Log) -> None:
    missing = log.topic("missing")
    with pytest.raises(LogError):
        missing.submit("seen").result()
    log.flush()
    missing.submit("unseen")
    with pytest.raises(LogError) as caught:
        log.close()
    assert caught.value.reason == "TOPIC_NOT_FOUND"


def test_a_full_buffer_makes_submit_wait(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_appender, "PENDING_BYTES_MAX", 2_500)
    pending = [topic.submit(bytes(600)) for _ in range(6)]
    assert all(one.done() for one in pending[:4])
    assert [one.result().offset for one in pending] == list(range(6))


def test_pending_appends_are_sent_at_exit(topic: Topic) -> None:
    child = start("import proglog; proglog.connect(URL).topic(TOPIC).submit('last')", topic)
    assert child.communicate(timeout=60) == ("", "")
    assert [record.text() for record in topic.read()] == ["last"]


SYNC_WORKER = """
import proglog, time
def handle(record):
    print("begun"); time.sleep(0.5); print("finished")
with proglog.connect(URL) as log:
    log.topic(TOPIC).group("g").run(handle)
"""
ASYNC_WORKER = """
import asyncio, proglog.aio
async def handle(record):
    print("begun"); await asyncio.sleep(0.5); print("finished")
async def main():
    async with proglog.aio.connect(URL) as log:
        await log.topic(TOPIC).group("g").run(handle)
asyncio.run(main())
"""


@pytest.mark.parametrize("program", [SYNC_WORKER, ASYNC_WORKER], ids=["sync", "asyncio"])
def test_ctrl_c_stops_a_worker_gracefully(topic: Topic, program: str) -> None:
    topic.append("work")
    group = topic.create_group("g")
    child = start(program, topic)
    assert child.stdout is not None and child.stdout.readline() == "begun\n"
    child.send_signal(signal.SIGINT)
    output, errors = child.communicate(timeout=60)
    assert errors.endswith("KeyboardInterrupt\n")
    info = group.info()
    assert (output, info.lag, info.in_flight) == ("finished\n", 0, 0)


@pytest.mark.parametrize("program", [SYNC_WORKER, ASYNC_WORKER], ids=["sync", "asyncio"])
def test_an_exit_in_a_handler_releases_its_record(topic: Topic, program: str) -> None:
    topic.append("work")
    group = topic.create_group("g")
    child = start(program.replace('print("begun")', "sys.exit(7)"), topic)
    child.communicate(timeout=60)
    info = group.info()
    assert (child.returncode, info.lag, info.in_flight) == (7, 1, 0)


def test_a_handler_sees_that_its_lease_is_lost(log: Log, topic: Topic) -> None:
    topic.append("work")
    group = topic.create_group("g", lease=1)
    stop = threading.Event()
    seen = []

    def handle(record: Delivery) -> None:
        stop.set()
        with pytest.raises(RuntimeError, match="would wait for the handler"):
            log.close()
        group.delete()
        seen.append(record.lease_lost.wait(30))

    group.run(handle, stop=stop)
    assert seen == [True]


def test_a_canceled_wait_loses_no_record_and_closing_ends_a_tail(topic: Topic) -> None:
    async def token() -> str:
        raise OSError("no token today")

    async def main() -> None:
        async with aio.connect(URL) as log:
            tail = log.topic(topic.name).read(follow=True)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(tail), 0.05)
            topic.append("kept")
            assert (await anext(tail)).text() == "kept"
            rest = asyncio.ensure_future(anext(tail, None))
            await asyncio.sleep(0)
        assert await rest is None
        async with aio.connect(URL, token=token) as log:
            with pytest.raises(LogError, match="no token today"):
                await log.list_topics()

    asyncio.run(main())


def test_threads_and_tasks_can_share_a_reader(topic: Topic) -> None:
    async def main() -> list[int]:
        async def take() -> list[int]:
            return [record.offset async for record in reader]

        async with aio.connect(URL) as log:
            reader = log.topic(topic.name).read()
            one, other = await asyncio.gather(take(), take())
        return one + other

    topic.append_all(["a", "b", "c"])
    with ThreadPoolExecutor(4) as pool:
        parts = pool.map(lambda reader: [*reader], [topic.read()] * 4)
        assert sorted(record.offset for part in parts for record in part) == [0, 1, 2]
    assert sorted(asyncio.run(main())) == [0, 1, 2]


def test_a_logging_handler_can_append(topic: Topic) -> None:
    program = """
import logging, proglog, threading
log, logged = proglog.connect(URL), threading.Event()
class Handler(logging.Handler):
    def emit(self, record):
        log.topic(TOPIC).append(record.getMessage()); logged.set()
logging.getLogger().addHandler(Handler())
log.topic("missing").submit("lost")
logged.wait()
"""
    start(program, topic).communicate(timeout=60)
    assert ['appends to "missing" have failed' in one.text() for one in topic.read()] == [True]


def test_a_name_can_be_an_enum(log: Log, partitioned: Topic) -> None:
    # Unlike a StrEnum, its members are not formatted as their values.
    class Names(str, enum.Enum):  # noqa: UP042
        ORDERS = partitioned.name

    assert list(log.topic(Names.ORDERS).read()) == []


def test_calls_to_this_machine_take_no_proxy(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("grpc_proxy", "http://127.0.0.1:1")
    for name in ("no_proxy", "no_grpc_proxy"):
        monkeypatch.delenv(name, raising=False)
    with connect(URL) as log:
        assert topic.name in log.list_topics()


def test_an_outage_is_logged_and_one_search_replaces_the_retries(
    partitioned: Topic, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    failed: queue.SimpleQueue[str] = queue.SimpleQueue()
    is_back = threading.Event()
    call = Connections.call

    async def fail(self: Connections, url: str, path: str, body: bytes, *rest: Any) -> object:
        if is_back.is_set() or not (path == HEALTH_CHECK or b"~" in body):
            return await call(self, url, path, body, *rest)
        failed.put(path)
        raise LogError("refused", "unavailable", is_retryable=True)

    partitioned.append("kept")
    monkeypatch.setattr(Connections, "call", fail)
    monkeypatch.setattr(_transport, "_LASTING_SECONDS", 0)
    with ThreadPoolExecutor() as pool, partitioned.read(follow=True) as tail:
        first = pool.submit(next, tail)
        paths = [failed.get(timeout=30) for _ in range(7)]
        is_back.set()
        assert first.result().text() == "kept"
    partitioned._client.transport.warn("Earlier warnings are logged before this one").result()
    assert paths[4:] == [HEALTH_CHECK] * 3
    assert [one.levelno for one in caplog.records if "refused" in one.message] == [logging.WARNING]


def test_a_server_without_tls_is_named_as_a_cause(url: str) -> None:
    log = connect(url.replace("http:", "https:"))
    with log, pytest.raises(LogError, match="write http:// before its address"):
        log.topic("default").info()

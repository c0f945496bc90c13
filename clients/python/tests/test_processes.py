"""Forks, gevent, and clients that the program drops."""

import gc
import threading

import pytest
from test_groups import work
from test_lifecycle import start

from proglog import Topic, connect

PATCH = "from gevent import monkey; monkey.patch_all()\n"
FORK = """
import os, proglog
log = proglog.connect(URL)
topic = log.topic(TOPIC)
for name in ("unused", "used"):
    if (pid := os.fork()) == 0:
        signal.alarm(50)
        topic.append(name)
        log.transaction(lambda transaction: transaction.append(topic, "staged"))
        sys.exit(0)
    assert os.waitpid(pid, 0)[1] == 0
    topic.append("parent")
"""
GREENLETS = """
import asyncio, gevent, proglog, threading
from proglog import _worker
# A long poll that blocked the process would outlast the program's alarm.
_worker._WAIT_SECONDS = 60
stop = threading.Event()
def handle(record):
    record.transaction.latest(one.topic(TOPIC), ["k"])
    print(record.text(), asyncio._get_running_loop()); stop.set()
with proglog.connect(URL) as one, proglog.connect(URL) as other:
    worker = gevent.spawn(one.topic(TOPIC).create_group("g").run, handle, stop=stop)
    gevent.sleep(0.3)
    other.topic(TOPIC).append("work")
    worker.get()
"""


@pytest.mark.parametrize("patch", ["", PATCH], ids=["threads", "gevent"])
def test_a_client_works_after_a_fork(topic: Topic, patch: str) -> None:
    _, errors = start(patch + FORK, topic).communicate(timeout=60)
    expected = ["unused", "staged", "parent", "used", "staged", "parent"]
    assert [one.text() for one in topic.read()] == expected, errors


def test_other_greenlets_keep_running_and_see_no_event_loop(topic: Topic) -> None:
    output, errors = start(PATCH + GREENLETS, topic).communicate(timeout=60)
    assert output == "work None\n", errors


def test_a_dropped_client_sends_its_appends_and_ends_its_threads(url: str, topic: Topic) -> None:
    before = set(threading.enumerate())
    own = connect(url).topic(topic.name)
    own.append("first")
    work(own.create_group("g"), 1, lambda _, own=own: own.info())  # type: ignore[misc]
    threads = {one for one in threading.enumerate() if one.name.startswith("proglog")} - before
    assert {one.name for one in threads} >= {"proglog", "proglog-handler"}
    own.submit("last")
    del own
    for _ in range(600):
        if alive := [one for one in threads if one.is_alive()]:
            gc.collect()
            alive[0].join(0.1)
    assert not alive
    assert [one.text() for one in topic.read()] == ["first", "last"]


def test_sequential_appends_start_no_threads(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    topic.append("first")
    started: list[threading.Thread] = []
    original = threading.Thread.start

    def counting(thread: threading.Thread) -> None:
        started.append(thread)
        original(thread)

    monkeypatch.setattr(threading.Thread, "start", counting)
    for _ in range(20):
        topic.append("next")
    assert not started

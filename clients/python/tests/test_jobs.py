"""Job queues, where the shared scenarios cannot reach."""

import asyncio
import contextlib
import json
import sys
import threading
import time
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from contextvars import Context
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from opentelemetry import propagate
from opentelemetry.propagators.composite import CompositePropagator
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from test_groups import work

from proglog import (
    Delivery,
    Log,
    LogError,
    Middleware,
    NewRecord,
    Topic,
    _scheduler,
    aio,
    connect,
    testing,
)
from proglog._attempt import Attempt, OnLoop
from proglog._cron import Cron
from proglog._keys import Keys
from proglog._member import Lease, Member
from proglog.otel import Tracing

VECTORS = Path(__file__).parents[3] / "test/system/clients/scenarios/cron-vectors.json"


def unix(text: str) -> int:
    return int(datetime.strptime(text, "%Y-%m-%dT%H:%M:%S%z").timestamp())


def test_occurrences_are_those_of_the_shared_vectors() -> None:
    for vector in json.loads(VECTORS.read_text()):
        cron = Cron(vector["cron"], vector["zone"])
        times = [unix(one) for one in (vector["after"], *vector["next"])]
        assert [cron.after(one) for one in times[:-1]] == times[1:], vector
        assert cron.due(times[0], times[-1]) == cron.due(times[0], times[-1] + 59) == times[-1]


def test_a_schedule_outlasts_errors(log: Log, monkeypatch: pytest.MonkeyPatch) -> None:
    topic = log.create_topic(uuid.uuid4().hex, partitions=2, partitioning="client")
    commit, stop, clock = Keys.commit, threading.Event(), [3_570, 7_170, 18_001]
    refusals = ["TOPIC_REPLACED", "PARTITION_REQUIRED", "DELAYED_RECORDS_FULL"]

    async def lose_response(*arguments: Any) -> None:
        if refusals:
            raise LogError("refused", "failed_precondition", refusals.pop())
        await commit(*arguments)
        del clock[0]
        if not clock:
            stop.set()
        raise LogError("lost", "unavailable", is_retryable=True, may_be_done=True)

    monkeypatch.setattr(_scheduler, "time", lambda: clock[0])
    monkeypatch.setattr(Keys, "commit", lose_response)
    topic.schedule("s", "0 * * * *", "v", stop=stop)
    assert [record.id for record in topic.read()] == ["s@3600", "s@7200", "s@18000"]


def test_a_started_schedule_fails_in_its_caller(log: Log, topic: Topic, monkeypatch: Any) -> None:
    stop = threading.Event()
    running = topic.start_schedule("s", "* * * * *", "v", stop=stop)
    assert next(topic.read(follow=True)).key == b"schedule:s"
    stop.set()
    running.result()
    assert isinstance(log.topic("missing").start_schedule("s", "@daily", "v").exception(), LogError)
    with pytest.raises(ValueError, match="hour"):
        topic.start_schedule("s", "0 24 * * *", "v")
    monkeypatch.setitem(sys.modules, "cronsim", None)
    with pytest.raises(ImportError, match="extra `cron`"):
        topic.start_schedule("s", "@daily", "v")


def test_the_task_of_a_schedule_logs_its_error(url: str, caplog: Any) -> None:
    async def main() -> None:
        async with aio.connect(url) as log:
            with pytest.raises(LogError):
                await log.topic("missing").start_schedule("nightly", "@daily", "v")
            while '"nightly" of topic missing has stopped' not in caplog.text:
                await asyncio.sleep(0.01)

    asyncio.run(asyncio.wait_for(main(), 120))


def test_the_wait_for_a_listed_job_has_a_time_limit(topic: Topic) -> None:
    topic.append("work", delay=3_600)
    job = topic.create_group("g").job(topic.list_delayed()[0])
    with pytest.raises(TimeoutError, match="has not ended"):
        job.wait(0.01)
    assert job.cancel()
    assert job.wait(0).state == "canceled"


@pytest.mark.parametrize("canceled", ["run", "close"])
def test_a_canceled_shutdown_releases_the_record(url: str, topic: Topic, canceled: str) -> None:
    async def main() -> None:
        async def handle(_: Delivery) -> None:
            begun.set()
            await asyncio.Event().wait()

        async with aio.connect(url) as log:
            worker = asyncio.create_task(log.topic(topic.name).group("g").run(handle))
            await begun.wait()
            worker.cancel()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(worker if canceled == "run" else log.close(), 0.01)
            info = group.info()
            assert (info.lag, info.in_flight, info.dead_letters) == (1, 0, 0)

    begun, group = asyncio.Event(), topic.create_group("g", max_attempts=1, lease=3_600)
    topic.append("work")
    asyncio.run(main())


def test_a_handler_that_ignores_its_time_limit_holds_nothing(topic: Topic) -> None:
    end, group = threading.Event(), topic.create_group("g", max_attempts=1)
    topic.append("work")
    work(group, 1, lambda _: end.wait(), handler_timeout=0.01)
    end.set()
    assert ["time limit of 0.01 s" in one.reason for one in group.list_dead_letters()] == [True]


def test_a_handler_begins_even_if_its_time_limit_has_passed() -> None:
    async def main() -> None:
        record = testing.delivery("work")
        attempt = Attempt([record], False, record._staging)
        call = OnLoop(len, [], Context(), lambda: False).start(attempt)
        attempt.cancel_task()
        assert await call == 1

    asyncio.run(main())


def test_a_validator_that_cannot_decide_makes_no_dead_letter(log: Log, topic: Topic) -> None:
    @dataclass
    class Checked:
        def __post_init__(self) -> None:
            stop.set()
            raise ConnectionError("the database is down")

    stop, group = threading.Event(), topic.create_group("g", retry_delay=600)
    topic.append("{}")
    log.topic(topic.name, value_type=Checked).group("g").run(print, stop=stop)
    assert ["is down" in one.reason for one in group.list_retrying()] == [True]


def test_a_rate_limit_spans_partitions(partitioned: Topic) -> None:
    assert partitioned.append_all(NewRecord("v", key=str(n)) for n in range(20)).count == 20
    group, stop = partitioned.create_group("g"), threading.Event()
    options = {"concurrency": 4, "rate_limit": (3, 3_600), "stop": stop}
    worker = threading.Thread(target=group.run_batches, args=[len], kwargs=options)
    worker.start()
    while (info := group.info()).lag > 17 or info.in_flight:
        time.sleep(0.05)
    stop.set()
    worker.join()
    assert group.info().lag == 17
    assert len(work(group, 17, print, rate_limit=(5, 0.01))) == 17


def test_a_late_delivery_is_released_at_the_rate_limit(
    partitioned: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert partitioned.append_all(NewRecord("v", key=str(n)) for n in range(20)).count == 20
    group, stop = partitioned.create_group("g"), threading.Event()
    receive, delayed, arrived = Member.receive, list[Lease](), threading.Event()

    async def delay_first(member: Member, count: int, wait: int) -> Lease | None:
        lease = await receive(member, count, wait)
        if lease is not None and not delayed:
            delayed.append(lease)
            while (await asyncio.to_thread(group.info)).lag == 20:
                await asyncio.sleep(0.05)
            arrived.set()
        return lease

    monkeypatch.setattr(Member, "receive", delay_first)
    options = {"rate_limit": (1, 3_600), "stop": stop}
    worker = threading.Thread(target=group.run, args=[print], kwargs=options)
    worker.start()
    try:
        assert arrived.wait(60)
        deadline = time.monotonic() + 60
        while group.info().in_flight:
            assert time.monotonic() < deadline
            time.sleep(0.05)
    finally:
        stop.set()
        worker.join()
    assert group.info().lag == 19


def test_a_batch_lacks_an_invalid_value_and_the_rest_of_its_key(log: Log, topic: Topic) -> None:
    def handle(records: list[Delivery[int]]) -> None:
        seen.extend(record.data for record in records)
        stop.set()

    seen: list[int | None] = []
    stop, numbers = threading.Event(), log.create_queue(topic.name, "g", value_type=int)
    topic.append_all(["1", NewRecord("two", key="k")])
    numbers.append_all([numbers.record(3, key="k"), 4])
    numbers.group("g").run_batches(handle, stop=stop)
    assert seen == [1, 4]
    assert [one.offset for one in numbers.group("g").list_dead_letters()] == [1]
    assert [one and one.data for one in (*numbers.latest(["k"]), *numbers.read(-1))] == [3, 4]


def test_a_new_record_must_fit_the_type_of_its_topic(log: Log, topic: Topic) -> None:
    numbers, wrong = log.topic(topic.name, value_type=int), NewRecord('"two"', key="k")
    appends: list[Callable[[], object]] = [
        lambda: numbers.append(wrong),
        lambda: numbers.append_all([wrong]),
        lambda: numbers.append_all([numbers.record(2).replace(value='"two"')]),
        lambda: numbers.append(log.topic(topic.name, value_type=str).record("two")),
        lambda: numbers.transact(["k"], lambda _: [wrong]),
        lambda: log.transaction(lambda transaction: transaction.append(numbers, wrong)),
    ]
    for append in appends:
        with pytest.raises(ValueError, match="value must be int, not str"):
            append()
    assert list(topic.read()) == []

    # A record that was read is copied as it is, whatever its type.
    topic.append(wrong)
    [read] = numbers.read()
    numbers.append_all([NewRecord("3"), read, numbers.record(read), NewRecord.tombstone("l")])
    assert [one.value for one in topic.read()] == [b'"two"', b"3", b'"two"', b'"two"', b""]


def test_a_handler_that_overlooks_a_tombstone_is_not_called_again(log: Log, topic: Topic) -> None:
    def handle(job: Any) -> None:
        if job.offset == 0:
            _ = job.data["id"]
        stop.set()
        raise ConnectionError("the index is down")

    stop = threading.Event()
    orders = log.create_queue(topic.name, "g", value_type=dict, skip_tombstones=False)
    orders.append_all(map(NewRecord.tombstone, ["careless", "careful"]))
    orders.group("g").run(handle, stop=stop)
    (dead,) = orders.group("g").list_dead_letters()
    assert (dead.offset, dead.attempts) == (0, 1)
    assert "tombstone" in dead.reason


def test_middleware_cannot_hide_a_failed_append(url: str) -> None:
    class Hiding(Middleware):
        @contextlib.contextmanager
        def append(self, topic: str, records: list[NewRecord]) -> Iterator[None]:
            with contextlib.suppress(LogError):
                yield

    class Dropping(Middleware):
        @contextlib.asynccontextmanager
        async def append(self, topic: str, records: list[NewRecord]) -> AsyncIterator[None]:
            records.clear()
            yield

    with pytest.raises(LogError):
        connect(url, middleware=[Hiding()]).topic("missing").append("v")
    with pytest.raises(TypeError, match="only replace"):
        asyncio.run(aio.connect(url, middleware=[Dropping()]).topic("missing").append("v"))
    with pytest.raises(TypeError, match="is asynchronous"):
        connect(url, middleware=[Dropping()])


def test_the_span_of_a_job_links_to_its_request(url: str, topic: Topic) -> None:
    propagate.set_global_textmap(CompositePropagator([]))
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    with connect(url, middleware=[Tracing(provider)]) as log:
        queue = log.create_queue(topic.name, "g")
        with provider.get_tracer("test").start_as_current_span("request"):
            queue.append("work", headers={"binary": b"\xff"})
            work(queue.group("g"), 1, lambda _: 1 / 0)
    send, process, request = exporter.get_finished_spans()
    assert (send.parent, process.parent) == (request.context, None)
    assert send.context and [link.context.span_id for link in process.links] == [
        send.context.span_id
    ]
    assert (process.attributes or {})["error.type"] == "ZeroDivisionError"
    assert (process.attributes or {})["proglog.job"] == "0-0"


def test_a_delivery_can_be_built() -> None:
    job = testing.delivery({"id": 7}, key="k", id="i", attempt=2)
    job.retry_after(5)
    assert job.data == job.json() == {"id": 7}
    assert (job.key, job.id, job.attempt, job.retry_seconds) == (b"k", "i", 2, 5)


def test_the_fixture_has_an_empty_server(request: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PROGLOG_SYNC", "not for this server")
    assert request.getfixturevalue("proglog_log").list_topics() == ["default"]
    with pytest.raises(RuntimeError, match="--no-such-flag"), testing.server("--no-such-flag"):
        pass


def test_a_test_server_ignores_the_configuration_of_its_machine(monkeypatch: Any) -> None:
    monkeypatch.setenv("PROGLOG_BIN", "echo")
    with pytest.raises(RuntimeError, match=r"--config \S+empty\.toml"), testing.server():
        pass


def test_a_staged_reminder_has_its_id_and_time() -> None:
    job, mails = testing.delivery("order"), connect("http://127.0.0.1:1").topic("mails")
    job.transaction.append(mails, "remind", id="r1", delay=3 * 86_400)
    (staged,) = job.transaction.staged(mails)
    assert staged.not_before is not None
    assert (staged.id, (staged.not_before - job.time).days) == ("r1", 3)

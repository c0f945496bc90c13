"""Rules for appends and reads that the scenarios cannot observe."""

import asyncio
import itertools
import uuid
from datetime import timedelta
from typing import Any

import pytest

from proglog import Log, LogError, Topic, _appender, aio, connect
from proglog._connections import Connections
from proglog._gen.log_service_pb2 import ConsumeRequest, ConsumeResponse
from proglog._partitions import Layout


def test_a_condition_applies_to_its_record_alone(topic: Topic) -> None:
    before = [topic.submit("a"), topic.submit("b")]
    late = topic.submit("late", if_next_offset=1)
    after = topic.submit("c")
    with pytest.raises(LogError) as caught:
        late.result()
    assert caught.value.reason == "OFFSET_MISMATCH"
    assert [one.result().offset for one in (*before, after)] == [0, 1, 2]


def test_a_key_follows_the_partitions_of_a_new_topic(log: Log, topic: Topic) -> None:
    # With this partitioning, the server accepts a key in any partition.
    for count, partition in ((2, 0), (4, 2)):
        topic.delete()
        log.create_topic(topic.name, partitions=count, partitioning="client")
        assert Layout(topic.name, count=count).partition_of(b"c", None) == partition
        assert topic.append("value", key="c").partition == partition


def test_a_read_passes_the_clean_offset_on(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = []

    async def serve(_: Connections, url: str, path: str, body: bytes, *rest: Any) -> object:
        request = ConsumeRequest.FromString(body)
        sent.append(request.clean_offset)
        response = ConsumeResponse(
            records=[{"offset": request.offset}],
            resume_offset=request.offset + 1,
            high_watermark=2,
            topic_id=1,
            clean_offset=7,
        )
        return response.SerializeToString(), {}

    monkeypatch.setattr(Connections, "call", serve)
    first, _ = topic.read()
    assert [record.offset for record in topic.read(first.cursor)] == [1]
    assert sent == [0, 7, 7]


def test_a_retry_fails_no_append_when_the_buffer_is_nearly_full(
    log: Log, partitioned: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts = itertools.count(1)
    call = Connections.call

    async def fail_once(self: Connections, url: str, path: str, *rest: Any) -> object:
        attempt = next(attempts) if path.endswith("/Produce") else 0
        if attempt == 1:
            raise LogError("refused", "unavailable", is_retryable=True)
        if attempt == 2:
            await asyncio.to_thread(partitioned.submit, bytes(8_000), key="key")
        return await call(self, url, path, *rest)

    monkeypatch.setattr(_appender, "PENDING_BYTES_MAX", 10_000)
    monkeypatch.setattr(Connections, "call", fail_once)
    partitioned.append("first", key="key")
    log.flush()


def test_only_the_current_partitions_can_refuse_a_record(log: Log, topic: Topic) -> None:
    topic.append("value")
    topic.delete()
    log.create_topic(topic.name, partitions=2)
    assert topic.append("value", partition=1).partition == 1
    with pytest.raises(LogError, match="partition 2"):
        topic.append("value", partition=2)


def test_tasks_keep_their_order_when_the_buffer_is_full(
    url: str, topic: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> list[int]:
        async with aio.connect(url) as log:
            appends = (log.topic(topic.name).append(bytes(size)) for size in (6_000, 6_000, 1) * 2)
            return [one.offset for one in await asyncio.gather(*appends)]

    monkeypatch.setattr(_appender, "PENDING_BYTES_MAX", 10_000)
    assert asyncio.run(main()) == list(range(6))


def test_an_existing_topic_with_other_settings_causes_a_warning(
    log: Log, topic: Topic, caplog: pytest.LogCaptureFixture
) -> None:
    log.create_topic(topic.name, partitions=1, max_delay=30 * 86_400)
    assert caplog.messages == []
    log.create_topic(topic.name, partitions=4, compaction=True)
    assert "compaction is False, not True; partitions is 1, not 4" in caplog.text


def test_a_timeout_does_not_hide_a_limit(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    limit = LogError("over the limit", "resource_exhausted", "RATE_LIMITED", is_retryable=True)
    # An error that is not retryable ends the attempts as the deadline would.
    errors = itertools.cycle([limit, LogError("late", "deadline_exceeded", may_be_done=True)])

    async def refuse(*_: Any) -> object:
        raise next(errors)

    with connect(url, direct=False) as log:
        topic = log.create_topic(uuid.uuid4().hex)
        topic.append("first")
        monkeypatch.setattr(Connections, "call", refuse)
        for call in (topic.info, lambda: topic.append("second")):
            with pytest.raises(LogError) as caught:
                call()
            assert (caught.value.reason, caught.value.may_be_done) == ("RATE_LIMITED", True)


def test_the_ttl_of_a_call_overrides_that_of_a_copy(topic: Topic) -> None:
    topic.append("a", key="k", ttl=timedelta(hours=1))
    (read,) = topic.read()
    assert read.expiry_time == read.time + timedelta(hours=1)
    topic.submit(read, ttl=7_200).result()
    topic.append(topic.record(read).replace(value="b"))
    topic.append(read, ttl=0)
    assert [record.ttl for record in topic.read()] == [timedelta(hours=n) for n in (1, 2, 1, 0)]
    with pytest.raises(TypeError, match="ttl"):
        topic.append(topic.record("a", key="k"), ttl=1)

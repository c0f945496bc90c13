"""What the shared scenarios cannot express about prefixes, lists and pages."""

import asyncio
import time
import uuid
from typing import Any

import pytest

from proglog import Log, LogError, NewRecord, Topic, aio
from proglog._arguments import to_micros
from proglog._cursor import Cursor, format_cursor
from proglog._gen.log_service_pb2 import ConsumeRequest
from proglog._gen.record_pb2 import READ_CONSISTENCY_UNSPECIFIED
from proglog._transport import Transport


def intercept(monkeypatch: pytest.MonkeyPatch, change: Any) -> None:
    """Let `change` see and alter the response to each read."""
    attempt = Transport.attempt

    async def changed(self: Transport, method: str, request: Any, *rest: Any, **named: Any) -> Any:
        response = await attempt(self, method, request, *rest, **named)
        if isinstance(request, ConsumeRequest):
            change(request, response)
        return response

    monkeypatch.setattr(Transport, "attempt", changed)


def test_binary_prefixes(partitioned: Topic) -> None:
    keys = [b"\xff\x00", b"\xff\x00\x80", b"\xff\x00\xff"]
    partitioned.append_all(NewRecord("v", key=key) for key in [*keys, b"\xff", b"\xfe\x00"])
    prefix = bytearray(b"\xff\x00")
    assert sorted(one.key for one in partitioned.read(key_prefix=prefix)) == keys
    assert sorted(one.key for one in partitioned.list_keys(key_prefix=prefix)) == keys
    assert sorted(one.key for one in partitioned.read_page(key_prefix=prefix).records) == keys


def test_value_type_applies_unless_values_are_omitted(log: Log, topic: Topic) -> None:
    numbers = log.topic(topic.name, value_type=list[int])
    numbers.append([1], key="k")
    assert next(numbers.list_keys()).data == numbers.read_page().records[0].data == [1]
    omitted: Any = next(numbers.list_keys(omit_values=True))
    assert omitted.data == b""


def test_page_continues_over_empty_responses(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    topic.append_all(["a", "b", "c"])
    answered: set[str] = set()

    def stall(request: ConsumeRequest, response: Any) -> None:
        if request.cursor not in answered:
            del response.records[:]
            response.cursor, response.at_end = response.start_cursor, False
            answered.add(request.cursor)

    intercept(monkeypatch, stall)
    page = topic.read_page(limit=2)
    assert [one.text() for one in page.records] == ["c", "b"]
    last = topic.read_page(before=page.older)
    assert ([one.text() for one in last.records], last.older) == (["a"], None)


def test_keys_are_listed_in_their_order(partitioned: Topic) -> None:
    partitioned.append_all(NewRecord("v", key=key) for key in "dbeac")
    first = partitioned.list_keys(order="key", start_after="a", limit=2)
    rest = partitioned.list_keys(order="key", start_after="a", page_token=first.next_page_token)
    assert [[one.key for one in part] for part in (first, rest)] == [[b"b", b"c"], [b"d", b"e"]]
    with pytest.raises(ValueError, match="order must be"):
        partitioned.list_keys(order="oldest")  # type: ignore[arg-type]


@pytest.mark.parametrize("partitioning", ["key", "client"])
def test_look_up_needs_several_responses(log: Log, partitioning: Any) -> None:
    topic = log.create_topic(uuid.uuid4().hex, partitions=2, partitioning=partitioning)
    keys = [b"%d" % n for n in range(20)]
    topic.append_all(NewRecord(bytes(500_000 if len(key) == 1 else 1), key=key) for key in keys)
    found = topic.latest(keys)
    assert [one and one.key for one in found] == keys
    own = [one.key for one in found[:10] if one and one.partition == 1] * 3
    assert [one and (one.key, one.partition) for one in topic.latest(own)] == [(k, 1) for k in own]


def test_deletion_continues_with_tokens(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    reasons = ["DELETION_PENDING", "NO_QUORUM", "ERASURE_PENDING", "TOPIC_NOT_FOUND"]
    sent: list[str] = []

    async def fail(_: Transport, __: str, request: Any, *rest: Any, **named: Any) -> None:
        sent.append(request.resume_token)
        reason, metadata = reasons.pop(0), {"resumeToken": str(len(sent))}
        is_first, has_more = len(sent) == 1, bool(reasons)
        raise LogError(
            "", "unavailable", reason, metadata, is_retryable=has_more, may_be_done=is_first
        )

    monkeypatch.setattr(Transport, "attempt", fail)
    with pytest.raises(LogError) as raised:
        topic.delete_keys(key="k")
    assert (sent, raised.value.may_be_done) == (["", "1", "2", "3"], True)


def test_only_tombstones_without_a_partition_are_copied(log: Log) -> None:
    topic = log.create_topic(uuid.uuid4().hex, partitions=2, partitioning="client")
    own = topic.append("v", key="gone").partition
    for key in ("gone", "kept"):
        topic.append("v", key=key, partition=1 - own)
    for _ in range(10):
        topic.submit(NewRecord.tombstone("gone"))
        topic.submit(NewRecord.tombstone("kept"), partition=own)
    log.flush()
    assert [one.key for one in topic.list_keys()] == [b"kept"]


def test_page_resolves_the_time_of_unread_partitions(log: Log) -> None:
    topic = log.create_topic(uuid.uuid4().hex, partitions=3, partitioning="client")
    topic.append("before", partition=1)
    time.sleep(0.002)
    topic.append("after", partition=2)
    time_us = to_micros(next(topic.read(partition=2)).time, "time")
    cursor = format_cursor(Cursor(topic.info().id, [(0, 0), None, None], time_us))
    assert [one.text() for one in topic.read_page(before=cursor).records] == ["before"]


def test_server_without_a_method_is_older(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    attempt = Transport.attempt

    async def renamed(self: Transport, method: str, *rest: Any, **named: Any) -> Any:
        return await attempt(self, method + "OfALaterRelease", *rest, **named)

    monkeypatch.setattr(Transport, "attempt", renamed)
    with pytest.raises(LogError, match="too old for this client"):
        list(topic.list_keys())


def test_tail_leaves_consistency_to_server(topic: Topic, monkeypatch: pytest.MonkeyPatch) -> None:
    topic.append("v", key="k")
    sent: set[int] = set()
    intercept(monkeypatch, lambda request, _: sent.add(request.consistency))
    next(topic.read(key="k", follow=True))
    topic.read_page(key="k", before=1)
    assert sent == {READ_CONSISTENCY_UNSPECIFIED}


def test_caught_up_may_close_or_fail_the_read(topic: Topic) -> None:
    topic.append("only")
    tail = topic.read(follow=True, on_caught_up=lambda: tail.close())
    assert [one.text() for one in tail] == ["only"]
    failing = topic.read("end", follow=True, on_caught_up=lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        next(failing)
    assert list(failing) == []


def test_caught_up_is_awaited_once_and_survives_a_cancellation(url: str, topic: Topic) -> None:
    async def main() -> None:
        calls: asyncio.Queue[None] = asyncio.Queue()

        async def hang() -> None:
            calls.put_nowait(None)
            await asyncio.Event().wait()

        async with aio.connect(url) as log:
            tail = log.topic(topic.name).read(follow=True, on_caught_up=hang)
            waiting = asyncio.ensure_future(anext(tail))
            await calls.get()
            await log.topic(topic.name).append("later")
            assert waiting.cancel()
            assert (await anext(tail)).text() == "later"
            assert calls.empty()

    asyncio.run(main())


def test_settings_of_keys_are_checked_and_reset(log: Log) -> None:
    topic = log.create_topic(uuid.uuid4().hex, prefix_delimiter="/")
    with pytest.raises(TypeError, match="prefix_delimiter must be a str"):
        topic.update(prefix_delimiter=b"/")  # type: ignore[arg-type]
    topic.update(prefix_delimiter=None)
    assert topic.info().settings["prefix_delimiter"] == ""


@pytest.mark.parametrize("follow", [False, True])
def test_a_grown_topic_returns_a_key_in_order(
    topic: Topic, monkeypatch: pytest.MonkeyPatch, follow: bool
) -> None:
    def fail_twice(request: ConsumeRequest, _: object) -> None:
        if request.topic.endswith("~0") and failures:
            raise failures.pop()

    failures = [LogError("no leader", "unavailable", "NO_QUORUM", is_retryable=True)] * 2
    topic.append("old", key="k")
    topic.add_partitions(2, partitioning="client")
    topic.append("new", key="k", partition=1)
    intercept(monkeypatch, fail_twice)
    with topic.read(key="k", follow=follow) as records:
        assert [next(records).text(), next(records).text()] == ["old", "new"]
    assert not failures


def test_last_records_are_read_only_from_their_partitions(
    partitioned: Topic, monkeypatch: pytest.MonkeyPatch
) -> None:
    for partition in range(4):
        partitioned.append(str(partition), partition=partition)
    sent: list[ConsumeRequest] = []
    intercept(monkeypatch, lambda request, _: sent.append(request))
    assert [one.text() for one in partitioned.read(-1)] == ["3"]
    assert [one.topic for one in sent if not one.direction] == [f"{partitioned.name}~3"]

"""The parts that need no server."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from pathlib import Path
from time import monotonic
from typing import Any
from unittest.mock import AsyncMock, Mock
from uuid import UUID

import pytest

from proglog import (
    TLS,
    GroupSettings,
    LogError,
    NewRecord,
    Staged,
    TopicSettings,
    connect,
    cursor_covers,
)
from proglog._admin import _fields_of, decode_settings, encode_settings
from proglog._arguments import check_handler
from proglog._connections import _read_pem
from proglog._cursor import Cursor, PageCursors, Position, format_cursor, parse_cursor
from proglog._delivery_work import DeliveryWork
from proglog._failures import failure_reason
from proglog._gen import group_service_pb2, topic_service_pb2
from proglog._gen.log_service_pb2 import ProduceResponse
from proglog._gen.record_pb2 import ConsumedRecord, Header
from proglog._member import Lease, Member
from proglog._partitions import call_partition, murmur2
from proglog._records import Record, encode_batch, offsets_of, to_record
from proglog._transport import Options

URL = "http://127.0.0.1:1"


@pytest.mark.parametrize(
    ("address", "token", "url"),
    [
        ("log.test:1", "secret", "https://log.test:1"),
        ("log.test:1", None, "http://log.test:1"),
        ("http://log.test:1", "secret", "http://log.test:1"),
        ("localhost:1", "secret", "http://localhost:1"),
        ("[::1]:1", "secret", "http://[::1]:1"),
    ],
)
def test_a_token_needs_tls_for_another_machine(address: str, token: str | None, url: str) -> None:
    assert Options(address, token, 1, False, True, None, None).urls == [url]


@pytest.mark.parametrize(
    ("key", "signed"), [(b"21", -973932308), (b"abc", 479470107), (b"foobar", -790332482)]
)
def test_murmur2_is_that_of_kafka(key: bytes, signed: int) -> None:
    assert murmur2(key) == signed % 2**32


@pytest.mark.parametrize(
    ("text", "cursor"),
    [
        ("c10_0-7", Cursor(7, [(36, 0)])),
        ("cz--1_2-a_7", Cursor(7, [(35, 0), None, (1, 2)], 10)),
        ("cz--1_2-0a_7", Cursor(7, [(35, 0), None, (1, 2)], 10, includes_open=True)),
    ],
)
def test_cursor(text: str, cursor: Cursor) -> None:
    assert (parse_cursor(text), format_cursor(cursor)) == (cursor, text)


def test_a_cursor_covers_no_partition_that_it_lacks() -> None:
    covered = [cursor_covers("c5_0-7", Staged(0, partition)) for partition in (None, 0, 1)]
    assert covered == [True, True, False]


def test_missing_cursor_is_named() -> None:
    with pytest.raises(TypeError, match="cursor must be a str, not NoneType"):
        cursor_covers(None, Staged(0))  # type: ignore[arg-type]


@pytest.mark.parametrize("text", ["", "c1", "c1-", "c1-0", "c1-7\n", "czzzzzzzzzzz-7"])
def test_damaged_cursor_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="whole cursor"):
        parse_cursor(text)


def test_the_cursors_of_a_page_build_on_each_other() -> None:
    applied: list[object] = []

    class Changes(list[tuple[int, Position]]):
        def __getitem__(self, part: Any) -> Any:
            applied.extend(super().__getitem__(part))
            return super().__getitem__(part)

    page = PageCursors(Cursor(7, [(0, 0), None]))
    page.changes = Changes([(0, (1, 0)), (1, (5, 0)), (0, (2, 0))])
    assert [page.at(index) for index in range(3)] == ["c1--7", "c1-5-7", "c2-5-7"]
    assert applied == page.changes
    assert page.at(0) == "c1--7"


def test_partition_0_can_be_the_topic_itself() -> None:
    async def call(name: str) -> str:
        if name != "t":
            raise LogError("", reason="TOPIC_NOT_FOUND")
        return name

    assert asyncio.run(call_partition("t", 0, call)) == "t"
    with pytest.raises(LogError):
        asyncio.run(call_partition("t", 1, call))


def test_a_pem_file_can_have_a_byte_order_mark(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("-----BEGIN", encoding="utf-8-sig")
    assert _read_pem(tmp_path / "ca.pem") == b"-----BEGIN"


def test_a_record_keeps_what_it_was_made_of() -> None:
    value = bytearray(b"before")
    delay: Any = Fraction(3, 2)
    record: Any = NewRecord(value, delay=delay)
    value[:] = b"after"
    with pytest.raises(AttributeError):
        record.value = b"after"
    assert record.value == b"before"


def test_duplicates_take_no_offset() -> None:
    response = ProduceResponse(first_offset=10, duplicate_records=[{"index": 1, "offset": 3}])
    assert offsets_of(response, 3) == ([10, 3, 11], {1: 3})


def test_setting_types_have_all_fields_of_the_protos() -> None:
    assert set(TopicSettings.__annotations__) == set(_fields_of(topic_service_pb2.TopicSettings))
    assert set(GroupSettings.__annotations__) == set(_fields_of(group_service_pb2.GroupSettings))


def test_settings_keep_their_values() -> None:
    settings = {"order": "total", "lease": timedelta(seconds=1.5), "max_dead_letters": 7}
    encoded = encode_settings(group_service_pb2.GroupSettings, settings)
    assert encoded.max_aside_records == 7
    assert decode_settings(encoded) == settings


def test_failure_reason_keeps_the_cause_and_is_valid_text() -> None:
    def fail(depth: int) -> None:
        if depth == 0:
            raise OSError("refused")
        try:
            fail(depth - 1)
        except Exception:
            raise RuntimeError("\ud800\n" + "é" * 2_000)  # noqa: B904

    with pytest.raises(RuntimeError) as deep:
        fail(20)
    reason = failure_reason(deep.value)
    assert len(reason.encode()) <= 1_000
    assert reason.splitlines()[0].endswith("é: OSError: refused")
    with pytest.raises(OSError) as plain:
        fail(0)
    reason = failure_reason(plain.value)
    assert reason.startswith(f"OSError: refused\n  at fail ({__file__}:")


def test_a_changed_record_keeps_its_other_parts() -> None:
    key = UUID(int=7)
    record = NewRecord("v", key=key, headers=[("a", "1"), ("a", "2"), ("b", "3")], id="i", delay=1)
    headers = [("a", "1"), ("a", "2"), ("b", "4")]
    expected = NewRecord("w", key=str(key), headers=headers, id="i", delay=1)
    assert {record.replace(value="w", headers={"b": "4"})} == {expected}
    assert (
        NewRecord.tombstone("k").replace(key="l")
        == NewRecord.tombstone("l")
        != NewRecord("", key="l")
    )


async def get_token() -> str:
    return "token"


def untyped(value: object) -> Any:
    return value


@pytest.mark.parametrize(
    "call",
    [
        lambda _: connect("127.0.0.1"),
        lambda _: connect(f"{URL},"),
        lambda _: connect(URL, logger=untyped("name")),
        lambda _: connect(URL, middleware=untyped([print])),
        lambda _: connect(URL, token="two words"),
        lambda _: connect(URL, tls=TLS()),
        lambda _: NewRecord("v", headers={"proglog-other": "me"}),
        lambda _: NewRecord("v", delay=float("nan")),
        lambda _: NewRecord("v", id="\U0001f600" * 129),
        lambda _: NewRecord("v", not_before=datetime.max.replace(tzinfo=UTC)),
        lambda _: connect("http://127.0.0.1:0"),
        lambda _: connect("https://127.0.0.1:1", tls=TLS(ca_file="")),
        lambda _: connect(URL, token=untyped(get_token)),
        lambda topic: topic.append("v", headers=("k1", "v1")),
        lambda topic: topic.read(follow="false"),
        lambda topic: topic.transact(["k"], asyncio.sleep),
        lambda topic: topic.group("g").run(lambda record, delivery: None),
        lambda topic: topic.group("g").run(lambda record: (yield)),
        lambda topic: topic.group("g").run(print, stop=True),
        lambda topic: topic.group("g").skip_dead_letters("every"),
        lambda topic: topic.append({"total": 3}),
        lambda topic: topic.append(NewRecord("v"), key="k"),
        lambda topic: topic.append_all("text"),
        lambda topic: topic.read(datetime(2026, 1, 1)),
        lambda topic: topic.latest("key"),
        lambda topic: topic.update(retention=1),
        lambda topic: topic.update(compaction="yes"),
        lambda topic: topic.group("g").run(print, concurrency=0),
        lambda topic: topic.group("g").run(print, max_attempts=20),
        lambda topic: topic.group("g").run(print, handler_timeout=0),
        lambda topic: topic.group("g").run(print, rate_limit=10),
        lambda topic: topic.group("g").run(print, rate_limit=(0, 1)),
        lambda topic: topic.group("g").run_batches(print, size=None),
        lambda topic: topic.cancel_delayed(7),
        lambda topic: topic.schedule("s", "* * * * * *", "v"),
        lambda topic: topic.schedule("s", "0 0 30 2 *", "v"),
        lambda topic: topic.schedule("s", "* * * * *", NewRecord("v", key="k")),
    ],
)
def test_invalid_argument(call: Callable[[Any], object]) -> None:
    with connect(URL, timeout=1) as log, pytest.raises((TypeError, ValueError)):
        call(log.topic("t"))


def test_programs_can_load_another_version_of_the_protos() -> None:
    program = """
from google.protobuf import descriptor_pb2, descriptor_pool
for name in ("proglog/v1/record.proto", "google/rpc/status.proto"):
    descriptor_pool.Default().Add(descriptor_pb2.FileDescriptorProto(name=name))
import proglog
"""
    subprocess.run(
        [sys.executable, "-c", f"import sys; sys.path = {sys.path}{program}"], check=True
    )


def test_a_record_that_was_read_can_be_appended() -> None:
    own = [Header(name="empty"), Header(name="null", is_null=True)]
    message = ConsumedRecord()
    message.record.headers.extend([*own, Header(name="proglog-writer", value=b"ann")])
    # Kafka's clients show the stamp as a header.
    forwarded = NewRecord(b"", headers={"proglog-writer": "ann"})
    batch = encode_batch([to_record(Record(message, 0)), forwarded])
    assert [list(record.headers) for record in batch.records] == [own, []]


@pytest.mark.parametrize("erases", [None, False, True])
def test_a_copied_tombstone_never_erases(erases: bool | None) -> None:
    message = ConsumedRecord(record={"key": b"k", "deletion": True})
    if erases is not None:
        message.record.erases = erases
    [copy] = encode_batch([to_record(Record(message, 0))]).records
    assert copy.HasField("erases")
    assert not copy.erases


def test_a_lease_is_renewed_after_a_quarter(monkeypatch: pytest.MonkeyPatch) -> None:
    pauses: list[float] = []
    monkeypatch.setattr("proglog._member.monotonic", lambda: sum(pauses))
    monkeypatch.setattr("proglog._member.asyncio", Mock(sleep=AsyncMock(side_effect=pauses.append)))
    responses = [
        group_service_pb2.ReceiveResponse(records=[{}], lease_ends_after={"seconds": 40}),
        group_service_pb2.SettleResponse(lease_ends_after={"seconds": 40}),
        LogError("lost", "unavailable"),
        group_service_pb2.SettleResponse(lost_count=1),
    ]
    member = Member(Mock(attempt=AsyncMock(side_effect=responses)), "t", "g", "m", set(), set())
    lease = asyncio.run(member.receive(1, 0))
    assert lease is not None
    asyncio.run(member._renew(lease))
    assert pauses == [10, 10, 7.5]


def test_a_batch_with_a_canceled_job_is_stopped_when_its_lease_is_lost() -> None:
    """With one attempt, it is not stopped before that."""
    records = [group_service_pb2.ReceivedRecord(record=ConsumedRecord(offset=at)) for at in (0, 1)]
    lease = Lease(1, records, monotonic() + 1, 1, 1, False, "t", 1, 0, True)
    refusal = group_service_pb2.SettleResponse(lost_count=1, canceled_offsets=[0])
    member = Member(Mock(attempt=AsyncMock(return_value=refusal)), "t", "g", "m", set(), set())
    told: list[tuple[str, bool]] = []

    async def process(_: object) -> list[Any]:
        lease.interrupt = lambda reason: told.append((str(reason), lease.lost.is_set()))
        with member.renewing(lease):
            lease.note_canceled([0])
            await asyncio.to_thread(lease.lost.wait)
        return []

    work = DeliveryWork(member, lease, Mock(spend=int), AsyncMock(), process, lambda: False)
    asyncio.run(work.run(Mock(batch_size=2)))
    assert told == [("Job 0-0 was canceled", True)]


def test_the_annotations_of_a_handler_are_not_evaluated() -> None:
    def handle(record: OnlyForTypeCheckers) -> None: ...  # type: ignore[name-defined]  # noqa: F821

    check_handler(handle)

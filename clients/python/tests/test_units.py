"""The parts that need no server."""

import subprocess
import sys
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any

import pytest

from proglog import TLS, GroupSettings, NewRecord, TopicSettings, connect
from proglog._admin import _fields_of, decode_settings, encode_settings
from proglog._cursor import Cursor, format_cursor, parse_cursor
from proglog._gen import group_service_pb2, topic_service_pb2
from proglog._gen.log_service_pb2 import ProduceResponse
from proglog._partitions import murmur2
from proglog._records import offsets_of
from proglog._worker import failure_reason

URL = "http://127.0.0.1:1"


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
    ],
)
def test_cursor(text: str, cursor: Cursor) -> None:
    assert (parse_cursor(text), format_cursor(cursor)) == (cursor, text)


@pytest.mark.parametrize("text", ["", "c1", "c1-", "c1-0", "c1-7\n", "czzzzzzzzzzz-7"])
def test_damaged_cursor_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="whole cursor"):
        parse_cursor(text)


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
    error = RuntimeError("\ud800" + "x" * 500)
    error.__cause__ = OSError("refused")
    assert failure_reason(error).encode()[:200].endswith(b": OSError: refused")


@pytest.mark.parametrize(
    "call",
    [
        lambda _: connect("127.0.0.1:1"),
        lambda _: connect(URL, token="two words"),
        lambda _: connect(URL, tls=TLS()),
        lambda _: NewRecord("v", headers={"proglog-writer": "me"}),
        lambda _: NewRecord("v", delay=float("nan")),
        lambda topic: topic.append({"total": 3}),
        lambda topic: topic.append(NewRecord("v"), key="k"),
        lambda topic: topic.append_all("text"),
        lambda topic: topic.read(datetime(2026, 1, 1)),
        lambda topic: topic.latest("key"),
        lambda topic: topic.update(retention=1),
        lambda topic: topic.update(compaction="yes"),
        lambda topic: topic.group("g").run(print, concurrency=0),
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

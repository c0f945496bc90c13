"""PROGLOG_URL names the server for these tests.

test/system/clients/python-package.test.ts starts one.
"""

import os
import uuid
from collections.abc import Iterator

import pytest

from proglog import Log, Topic, connect


@pytest.fixture
def url() -> str:
    return os.environ.get("PROGLOG_URL") or pytest.skip("needs a server at PROGLOG_URL")


@pytest.fixture
def log(url: str) -> Iterator[Log]:
    with connect(url) as log:
        yield log


@pytest.fixture
def topic(log: Log) -> Topic:
    return log.create_topic(uuid.uuid4().hex)


@pytest.fixture
def partitioned(log: Log) -> Topic:
    return log.create_topic(uuid.uuid4().hex, partitions=4)

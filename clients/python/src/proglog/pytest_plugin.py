"""The fixtures that pytest finds when the library is installed."""

from collections.abc import Iterator

import pytest

from . import Log, connect, testing


@pytest.fixture
def proglog_url() -> Iterator[str]:
    """The URL of an empty server that runs for this test."""
    with testing.server() as url:
        yield url


@pytest.fixture
def proglog_log(proglog_url: str) -> Iterator[Log]:
    """A synchronous client of the server at `proglog_url`."""
    with connect(proglog_url) as log:
        yield log

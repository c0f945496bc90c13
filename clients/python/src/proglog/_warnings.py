"""Logs warnings on a thread of their own.

A program's logging handler may block, or append to a topic. On the client's event loop, that would
delay lease renewals, or wait for the loop itself.
"""

from __future__ import annotations

import contextlib
import logging
import os
from concurrent.futures import Future, ThreadPoolExecutor

_logger = logging.getLogger("proglog")
_executor: ThreadPoolExecutor


def _new_executor() -> None:
    global _executor
    _executor = ThreadPoolExecutor(1, "proglog-warnings")


_new_executor()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_new_executor)


def warn(message: str, *values: object, error: Exception | None = None) -> Future[None]:
    """Return a future that is done when the warning is logged, with the traceback of `error`."""

    def log() -> None:
        # A broken logging handler must not end a worker.
        with contextlib.suppress(Exception):
            _logger.warning(message, *values, exc_info=error)

    try:
        return _executor.submit(log)
    except RuntimeError:
        # The main thread has ended, so the executor accepts no more work.
        log()
        done: Future[None] = Future()
        done.set_result(None)
        return done

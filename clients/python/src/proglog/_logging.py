"""Logs on a thread of its own, which exists only while there are messages.

A program's logging handler may block, or append to a topic. On the client's event loop, that would
delay lease renewals, or wait for the loop itself.
"""

import contextlib
import logging
import threading
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from typing import Any

type Logger = "logging.Logger | logging.LoggerAdapter[Any]"


class Reporter:
    def __init__(self, logger: Logger) -> None:
        self._logger = logger
        self._lock = threading.Lock()
        # An entry stays here until it is logged.
        self._entries: deque[Callable[[], None]] = deque()

    def warn(
        self,
        message: str,
        *values: object,
        error: BaseException | None = None,
        level: int = logging.WARNING,
        fields: Mapping[str, object] | None = None,
    ) -> Future[None]:
        """Log with the traceback of `error`. The future is done when the message is logged."""
        done: Future[None] = Future()
        done.set_running_or_notify_cancel()

        def log() -> None:
            # A broken logging handler must not end a worker.
            with contextlib.suppress(BaseException):
                self._logger.log(level, message, *values, exc_info=error, extra=fields)
            done.set_result(None)

        with self._lock:
            self._entries.append(log)
            if len(self._entries) > 1:
                return done
        try:
            threading.Thread(target=self._drain, name="proglog-logging", daemon=False).start()
        except RuntimeError:
            # The interpreter is exiting.
            self._drain()
        return done

    def _drain(self) -> None:
        while True:
            self._entries[0]()
            with self._lock:
                self._entries.popleft()
                if not self._entries:
                    return

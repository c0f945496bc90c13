"""Runs a client in a program that gevent has patched, where its thread is a greenlet."""

import asyncio
import functools
import os
import selectors
import sys
import threading
from collections.abc import Callable
from importlib import import_module
from typing import Any

# Each connection with a call in flight occupies a thread of gevent's pool, which has 10 by default.
_POOL_THREADS = 100


def new_event_loop() -> asyncio.AbstractEventLoop:
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None or not monkey.is_module_patched("threading"):
        return asyncio.new_event_loop()
    _set_up()
    pid = os.getpid()

    class Selector(selectors.DefaultSelector):
        def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
            events = super().select(timeout)
            # Unlike a thread, a greenlet survives a fork. It must not repeat its parent's work.
            if os.getpid() != pid:
                threading.Event().wait()
            return events

    return asyncio.SelectorEventLoop(Selector())


def uncount_channel() -> Callable[[], object]:
    """Take a new channel out of grpcio's count. Call the result before closing the channel.

    Under gevent, grpcio keeps a thread waiting for credential plugins while it counts any channel.
    A process that was forked during that wait hangs when it exits. Our channels have no plugins.
    """
    core: Any = sys.modules.get("grpc._cython.cygrpc")
    is_active = getattr(core, "g_gevent_activated", False)
    if not (is_active and hasattr(core, "gevent_decrement_channel_count")):
        return lambda: None
    core.gevent_decrement_channel_count()
    return lambda: core.gevent_increment_channel_count()


@functools.cache
def _set_up() -> None:
    import_module("grpc.experimental.gevent").init_gevent()
    pool = import_module("gevent").get_hub().threadpool
    pool.maxsize = max(pool.maxsize, _POOL_THREADS)
    suspended: dict[object, tuple[asyncio.AbstractEventLoop, asyncio.Task[Any] | None]] = {}

    def on_switch(event: str, greenlets: tuple[object, object]) -> None:
        """Let only its own greenlet see a loop as running, which asyncio tracks per native thread.

        Otherwise a second client could not start, and Django would refuse every query as a
        blocking call in asynchronous code.
        """
        origin, target = greenlets
        loop = asyncio._get_running_loop()
        if loop is not None:
            task = asyncio.current_task(loop)
            suspended[origin] = loop, task
            if task is not None:
                asyncio._leave_task(loop, task)
            asyncio._set_running_loop(None)
        if target in suspended:
            loop, task = suspended.pop(target)
            asyncio._set_running_loop(loop)
            if task is not None:
                asyncio._enter_task(loop, task)
        if previous is not None:
            previous(event, greenlets)

    previous = import_module("greenlet").settrace(on_switch)

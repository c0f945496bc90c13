"""Deletes keys in every partition that has them (ADR 105)."""

import asyncio
import math
from dataclasses import dataclass
from time import monotonic

from ._arguments import Data, Duration, to_flag, to_seconds
from ._errors import LogError, with_outcome
from ._gen.log_service_pb2 import DeleteKeysRequest, DeleteKeysResponse
from ._selection import OMITTED, Selection
from ._tasks import Backoff
from ._transport import Transport

# A shorter call would end with a timeout, which tells nothing about the deletion.
_CALL_SECONDS_MIN = 1.0
# Each call also covers the tombstones since the previous one, so short calls might never succeed.
_ERASURE_CALL_SECONDS = 600.0


@dataclass(frozen=True)
class DeletedKeys:
    """The result of `delete_keys`."""

    count: int
    """The number of keys. A key counts once for each partition that had it."""
    keeps_history: bool
    """Their earlier records stay readable, because the topic has `erase_deleted_keys=False`."""
    canceled_jobs: int
    """The number of their unfinished jobs. Neither number has the work of a lost response."""


class KeyDeletion:
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    def __init__(
        self,
        transport: Transport,
        topic: str,
        key: Data,
        key_prefix: Data,
        erase: bool,
        erase_timeout: Duration | None,
    ) -> None:
        if key is OMITTED and key_prefix is OMITTED:
            raise TypeError("pass either key or key_prefix")
        selection = Selection(topic, key, key_prefix, None)
        self._request = DeleteKeysRequest(
            topic=topic,
            key=b"" if selection.is_prefix else selection.key,
            key_prefix=selection.key if selection.is_prefix else b"",
            erase=to_flag(erase, "erase"),
        )
        seconds = math.inf if erase_timeout is None else to_seconds(erase_timeout, "erase_timeout")
        self._end = monotonic() + seconds if erase else math.inf
        self._transport = transport

    async def run(self) -> DeletedKeys:
        wait, backoff = self._transport.timeout, Backoff()
        is_erasing = may_be_done = False
        while True:
            try:
                response = await self._transport.call(
                    "LogService/DeleteKeys",
                    self._request,
                    DeleteKeysResponse,
                    is_patient=is_erasing,
                    wait=wait,
                    deadline=self._end if is_erasing else min(self._end, monotonic() + wait),
                )
                return DeletedKeys(response.key_count, response.keeps_history, response.job_count)
            except LogError as error:
                may_be_done |= error.may_be_done
                is_pending = error.reason in ("DELETION_PENDING", "ERASURE_PENDING")
                delay = backoff.next() if error.reason == "ERASURE_PENDING" else 0
                if not is_pending or monotonic() + delay + _CALL_SECONDS_MIN > self._end:
                    raise with_outcome(error, may_be_done) from error.__cause__
            if delay:
                wait, is_erasing = _ERASURE_CALL_SECONDS, True
                await asyncio.sleep(delay)

"""Which records of a topic a read covers, and whether a cursor fits that."""

from collections.abc import Awaitable, Callable
from typing import Any

from ._arguments import Data, to_key, to_partition
from ._cursor import Cursor, format_cursor
from ._errors import LogError
from ._gen.log_service_pb2 import ConsumeRequest, ConsumeResponse
from ._partitions import Layout, has_grown, partition_name

CONSUME = "LogService/Consume"

OMITTED: Any = sentinel("OMITTED")
"""The default of a filter. None is refused, so that a missing value does not select all keys."""

type Consume = Callable[[ConsumeRequest], Awaitable[ConsumeResponse]]


class Selection:
    def __init__(self, topic: str, key: Data, key_prefix: Data, partition: int | None) -> None:
        if key is not OMITTED and key_prefix is not OMITTED:
            raise TypeError("pass either key or key_prefix, not both")
        self.topic = topic
        self.key = b"" if key is OMITTED else to_key(key)
        self.is_prefix = key_prefix is not OMITTED
        if self.is_prefix:
            self.key = to_key(key_prefix, "key_prefix")
        self.partition = to_partition(partition)
        self.is_by_key = True
        """False once the topic is known to be partitioned by client."""

    def request(self, name: str, topic_id: int, **fields: Any) -> ConsumeRequest:
        """Return the request of a read that merges the partitions itself."""
        fields |= {"key": self.key, "key_is_prefix": self.is_prefix}
        return ConsumeRequest(topic=name, topic_id=topic_id, one_partition=True, **fields)

    async def partition_in(self, cursor: Cursor, consume: Consume) -> int | None:
        """Check a cursor of several partitions. Return the only selected one, if there is one."""
        only = self.partition
        try:
            response = await consume(self.request(self.topic, cursor.topic_id, last_records=0))
            is_same = response.HasField("partition") and response.topic_id != cursor.topic_id
            only = response.partition if only is None else only
        except LogError as error:
            if has_grown(error):
                raise
            found = Layout.of(self.topic, error)
            self.is_by_key = found.is_by_key
            is_same = (found.topic_id, found.count) == (cursor.topic_id, len(cursor.positions))
        if not is_same:
            raise self._replaced()
        return only

    def partition_after(self, grown: Layout) -> int | None:
        """Return the only selected partition of a topic that has grown, if there is one."""
        if self.partition is None and grown.is_by_key and not self.is_prefix:
            return grown.partition_of(self.key, None)
        return self.partition

    async def check_before_split(self, cursor: Cursor, consume: Consume) -> None:
        """Ask a child whether the cursor of a topic that had one partition lies before the split.

        Partition 0 has kept that topic's ID, and its later cursors must not be extended.
        """
        child = partition_name(self.topic, 1)
        await consume(self.request(child, 0, cursor=format_cursor(cursor), max_records=1))

    def refuse_single(self, cursor: Cursor, layout: Layout) -> LogError:
        """Return the error for the cursor of one partition in a read of several."""
        # The IDs of a topic's partitions follow its own, unless the topic has grown since.
        own = cursor.topic_id - layout.topic_id - 1
        if own == -1 or own >= layout.count:
            return self._replaced()
        advice = f"the cursor covers only one, so pass partition={own if own >= 0 else 'N'}"
        return layout.required("resume the read", advice)

    def _replaced(self) -> LogError:
        message = (
            f'Cannot resume the read of topic "{self.topic}": the cursor belongs to another '
            "topic, or to an earlier one of this name"
        )
        return LogError(message, "not_found", "TOPIC_REPLACED", {"topic": self.topic})

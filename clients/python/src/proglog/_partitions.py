"""How partitions are named, and which one a record belongs to (ADR 57)."""

import struct
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from ._errors import LogError

_STREAM_STATE_PREFIX = b"$stream/"
_KAFKA_SEED = 0x9747B28C
_MULTIPLIER = 0x5BD1E995
_MASK = 0xFFFFFFFF


@dataclass(frozen=True)
class Layout:
    """The partitions of a topic. The ID is 0 if the topic is not partitioned."""

    topic: str
    topic_id: int = 0
    count: int = 1
    is_by_key: bool = True
    may_have_groups: bool = field(default=False, compare=False)

    @classmethod
    def of(cls, topic: str, error: LogError) -> Layout:
        """Read the layout from PARTITION_REQUIRED, and raise any other error."""
        if error.reason != "PARTITION_REQUIRED":
            raise error
        fields = error.metadata
        is_by_key = fields.get("partitioning") != "client"
        topic_id, count = int(fields["topicId"]), int(fields["partitionCount"])
        return cls(topic, topic_id, count, is_by_key, "mayHaveGroups" in fields)

    def name(self, partition: int) -> str:
        return self.topic if self.count == 1 else partition_name(self.topic, partition)

    def partition_of(self, key: bytes, id: str | None) -> int | None:
        """Return the partition of the key, or else that of the ID, or None if any will do."""
        if not key:
            return None if id is None else (murmur2(id.encode()) & 0x7FFFFFFF) % self.count
        # The state of an HTTP stream stays with the records of its stream.
        hashed = key.removeprefix(_STREAM_STATE_PREFIX)
        if hashed.startswith(_STREAM_STATE_PREFIX):
            return None
        return (murmur2(hashed) & 0x7FFFFFFF) % self.count

    def check(self, partition: int) -> None:
        if partition >= self.count:
            has = "only partition 0" if self.count == 1 else f"partitions 0 to {self.count - 1}"
            message = f'Cannot use partition {partition}: topic "{self.topic}" has {has}'
            metadata = {"topic": self.topic, "partition": str(partition)}
            metadata["partitionCount"] = str(self.count)
            raise LogError(message, "not_found", "TOPIC_NOT_FOUND", metadata)

    def required(self, what: str, advice: str = "pass the argument partition") -> LogError:
        message = f'Cannot {what}: topic "{self.topic}" has {self.count} partitions; {advice}'
        metadata = {
            "topic": self.topic,
            "topicId": str(self.topic_id),
            "partitionCount": str(self.count),
            "partitioning": "key" if self.is_by_key else "client",
        }
        return LogError(message, "failed_precondition", "PARTITION_REQUIRED", metadata)

    def wrong(self, key: bytes, partition: int, expected: int) -> LogError:
        shown = key[:100].decode(errors="replace")
        message = (
            f'Cannot use key {shown!r} in partition {partition} of topic "{self.topic}": '
            f"the key belongs to partition {expected}"
        )
        metadata = {"topic": self.topic, "key": shown, "partition": str(partition)}
        metadata["expectedPartition"] = str(expected)
        return LogError(message, "invalid_argument", "WRONG_PARTITION", metadata)


def has_grown(error: LogError) -> bool:
    """Whether a request was refused because partitions were added since its topic had that ID."""
    # A read reports a split under a name of its own.
    names_earlier_id = "grownFrom" in error.metadata or "splitFrom" in error.metadata
    return error.reason == "PARTITION_REQUIRED" and names_earlier_id


def partition_name(topic: str, partition: int) -> str:
    return f"{topic}~{partition}"


async def call_partition[T](
    topic: str, partition: int | None, call: Callable[[str], Awaitable[T]]
) -> T:
    """Call with the name of a partition, or else with that of the topic."""
    if partition is not None:
        try:
            return await call(partition_name(topic, partition))
        except LogError as error:
            # The only partition of a topic has the topic's own name.
            if partition > 0 or error.reason != "TOPIC_NOT_FOUND":
                raise
    return await call(topic)


def murmur2(data: bytes) -> int:
    """Austin Appleby's 32-bit MurmurHash2, with the seed that Kafka uses."""
    words, rest = divmod(len(data), 4)
    result = _KAFKA_SEED ^ len(data)
    for word in struct.unpack_from(f"<{words}I", data):
        word = word * _MULTIPLIER & _MASK
        result = (result * _MULTIPLIER ^ (word ^ word >> 24) * _MULTIPLIER) & _MASK
    if rest:
        result = (result ^ int.from_bytes(data[-rest:], "little")) * _MULTIPLIER & _MASK
    result = (result ^ result >> 13) * _MULTIPLIER & _MASK
    return result ^ result >> 15

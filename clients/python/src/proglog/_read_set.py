"""Reads the keys of one run of a transaction, and keeps the conditions of its commit."""

from collections.abc import Awaitable, Iterable, Sequence

from ._errors import LogError
from ._key_reads import GivenReads, KeyState, ServerReads, Source
from ._partitions import Layout
from ._records import Record


class ReadSet:
    def __init__(self) -> None:
        self.reads: ServerReads | GivenReads = ServerReads()
        self.snapshot_count = 0
        """The number of requests whose results may be inconsistent with each other."""
        self.outage: LogError | None = None
        """The error of a read that may succeed later."""
        # The earliest read of each key of a topic, by the number and the ID of its partition.
        self._states: dict[tuple[str, bytes], dict[tuple[int | None, int], KeyState]] = {}

    @property
    def conditions(self) -> list[KeyState]:
        return [state for states in self._states.values() for state in states.values()]

    def _states_of(self, topic: str, key: bytes) -> list[KeyState]:
        return list(self._states.get((topic, key), {}).values())

    def home_of(self, topic: str, key: bytes) -> int | None:
        """Return the partition in which a key was read or found, unless the server selects it."""
        states = self._states_of(topic, key)
        home = states[0] if len(states) == 1 else _newest(states)
        return home.partition if home and home.is_named else None

    async def latest(self, source: Source, keys: Sequence[bytes]) -> dict[bytes, Record | None]:
        newest = {key: _newest(states) for key, states in (await self._read(source, keys)).items()}
        return {key: state.last if state else None for key, state in newest.items()}

    async def history(self, source: Source, key: bytes, start: int) -> list[Record]:
        try:
            records, state = await self._noting_outage(self.reads.history(source, key, start))
        except LogError as error:
            if error.reason != "PARTITION_REQUIRED" or source.partition is not None:
                raise
            count = Layout.of(source.topic, error).count
        else:
            self.snapshot_count += 1
            self._add(state)
            return records
        states: list[KeyState] = []
        # One look-up of all partitions would not show whether several have the key.
        for partition in range(count):
            part = source._replace(partition=partition, is_part=True)
            states += (await self._read(part, [key]))[key]
        last = _sole_record(states)
        if last is None:
            # These reads fail if a partition may have lost the whole history.
            for state in states:
                await self.history(state.source, key, 0)
            return []
        return await self.history(source._replace(partition=last.partition), key, start)

    async def renew(self) -> bool:
        """Move the conditions to the end of their partitions, unless a key has changed."""
        parts: dict[Source, dict[bytes, KeyState]] = {}
        for state in self.conditions:
            source = state.source._replace(partition=state.partition, is_part=True)
            if parts.setdefault(source, {}).setdefault(state.key, state) is not state:
                return False
        renewed = []
        for source, states in parts.items():
            for now in await self.reads.states(source, list(states)):
                state = states[now.key]
                if (now.partition, now.topic_id) != (state.partition, state.topic_id):
                    return False
                # If the key's records have disappeared, compaction may have removed a later
                # tombstone with them.
                if now.last.offset >= state.since if now.last else state.last or state.is_partial:
                    return False
                renewed.append(state._replace(since=now.since))
        self._states.clear()
        for state in renewed:
            self._add(state)
        return True

    async def _read(self, source: Source, keys: Sequence[bytes]) -> dict[bytes, list[KeyState]]:
        states = await self._noting_outage(self.reads.states(source, keys))
        self.snapshot_count += len({(state.partition, state.since) for state in states})
        found: dict[bytes, list[KeyState]] = {key: [] for key in keys}
        for state in states:
            found[state.key].append(state)
            self._add(state)
        return found

    def _add(self, state: KeyState) -> None:
        known = self._states.setdefault((state.source.topic, state.key), {})
        place = state.partition, state.topic_id
        if place not in known or state.since < known[place].since:
            known[place] = state

    async def _noting_outage[T](self, reading: Awaitable[T]) -> T:
        try:
            return await reading
        except LogError as error:
            if error.is_retryable:
                self.outage = error
            raise


def _newest(states: Iterable[KeyState]) -> KeyState | None:
    """Of equal append times, a record wins over the copy of a tombstone."""
    ranked = (
        ((one.last.time, not one.last.is_deletion, one.partition or 0), one)
        for one in states
        if one.last
    )
    return max(ranked, key=lambda pair: pair[0], default=(None, None))[1]


def _sole_record(states: Sequence[KeyState]) -> Record | None:
    """Return the last record of a key whose history is in one partition."""
    newest = _newest(states)
    if newest is None:
        return None
    for other in states:
        if other is not newest and other.last and not other.last.is_deletion:
            topic = newest.source.topic
            message = (
                f"Cannot use the history of key {_shown(newest.key)} in a transaction: it has "
                f'records in partitions {other.partition} and {newest.partition} of topic "{topic}"'
                ", so no offset orders them"
            )
            raise LogError(message, "invalid_argument", "KEYS_SPAN_PARTITIONS", {"topic": topic})
    return newest.last


def _shown(key: bytes) -> str:
    return repr(key[:100].decode(errors="replace"))

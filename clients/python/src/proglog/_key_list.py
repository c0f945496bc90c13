"""Lists the latest record of each key, in all partitions and most recent first."""

from collections.abc import Sequence

from ._arguments import to_count, to_flag
from ._cursor import Cursor, format_cursor, format_page_token, parse_page_token
from ._errors import LogError, in_partition
from ._gen.log_service_pb2 import ListKeysRequest, ListKeysResponse
from ._newest_first import Descent, fill, take
from ._partitions import Layout, call_partition, has_grown, partition_name
from ._reader import Source
from ._records import Record
from ._selection import Selection
from ._tasks import gather
from ._transport import Transport

_FIRST_KEYS = 100
_KEYS_MAX = 1_000
# One page of every partition has at most this many keys.
_PAGES_KEYS = 10_240


class _Pages(Descent):
    def __init__(
        self, transport: Transport, request: ListKeysRequest, count: int, limit: int | None
    ) -> None:
        super().__init__(0)
        self._transport = transport
        self._request = request
        self._keys_max = min(_KEYS_MAX, _PAGES_KEYS // count)
        self._befores: Sequence[int] = ()
        request.page_size = min(_FIRST_KEYS if limit is None else limit + 1, self._keys_max)
        self.read_offset = self.clean_offset = self.topic_id = 0

    @property
    def before(self) -> int:
        """Where another request finds the next record that is waiting, or 0 if none is."""
        return self._befores[-len(self.records)] if self.records else 0

    async def fetch(self) -> None:
        request = self._request
        try:
            response = await self._transport.call(
                "LogService/ListKeys", request, ListKeysResponse, is_patient=request.topic_id != 0
            )
        except LogError as error:
            has_begun = request.page_token or request.before_offset
            if not (has_grown(error) and has_begun):
                raise
            if "~" in request.topic:
                # The first request of a resumed list has the ID that the topic had.
                request.topic_id = Layout.of(request.topic, error).topic_id
                return
            # The topic has become the first of several partitions.
            request.topic = partition_name(request.topic, 0)
            return
        self._befores = response.before_offsets
        request.read_offset = request.before_offset = 0
        self.partition, self.read_offset = response.partition, response.read_offset
        self.clean_offset = self.clean_offset or response.clean_offset
        self.topic_id = request.topic_id = response.topic_id
        self.records.extend(response.records)
        self.has_more = bool(response.next_page_token)
        request.page_token, request.page_size = response.next_page_token, self._keys_max


class Listing(Source):
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    def __init__(
        self,
        transport: Transport,
        selection: Selection,
        omits_values: bool,
        limit: int | None,
        page_token: str | None,
    ) -> None:
        super().__init__()
        self._selection = selection
        self.omits_values = to_flag(omits_values, "omit_values")
        self._limit = None if limit is None else to_count(limit, "limit", 1, _KEYS_MAX)
        self._place = None if page_token is None else parse_page_token(page_token)
        if self._place and len(self._place[1]) > 1 and selection.partition is not None:
            raise TypeError("partition cannot be used with the page_token of all partitions")
        self._transport = transport
        self._partitions: list[_Pages] = []
        self._page: list[Record] = []
        self.next_page_token: str | None = None

    async def open(self) -> str:
        """Fetch the first page of every partition, and return the cursor of the snapshot."""
        cursor = await (self._resume(*self._place) if self._place else self._take_snapshot())
        self.is_open = True
        if self._limit is not None:
            while records := await self._take(self._limit - len(self._page)):
                self._page += records
            self.next_page_token = format_page_token(cursor, [p.before for p in self._partitions])
        return format_cursor(cursor)

    async def next_page(self) -> list[Record]:
        if self._limit is None:
            return await self._take(_KEYS_MAX)
        page, self._page = self._page, []
        return page

    async def _take(self, count: int) -> list[Record]:
        await fill(self._selection.topic, self._partitions)
        return take(self._partitions, count)

    async def _take_snapshot(self) -> Cursor:
        while True:
            try:
                topic_id = await self._open()
                return Cursor(topic_id, [(p.read_offset, p.clean_offset) for p in self._partitions])
            except LogError as error:
                if not has_grown(error):
                    raise

    async def _resume(self, cursor: Cursor, befores: Sequence[int]) -> Cursor:
        def pages_of(name: str, at: int) -> _Pages:
            read_offset, _ = cursor.positions[at] or (0, 0)
            request = self._request(name, cursor.topic_id)
            request.read_offset, request.before_offset = read_offset, befores[at]
            pages = _Pages(self._transport, request, len(befores), self._limit)
            pages.partition, pages.has_more = at, befores[at] > 0
            return pages

        async def begin(name: str) -> None:
            self._partitions = [pages_of(name, 0)]
            await fill(topic, self._partitions)

        topic = self._selection.topic
        if len(befores) == 1:
            await call_partition(topic, self._selection.partition, begin)
        else:
            self._partitions = [pages_of(partition_name(topic, n), n) for n in range(len(befores))]
            await fill(topic, self._partitions)
        return cursor

    async def _open(self) -> int:
        topic = self._selection.topic
        try:
            only = await call_partition(topic, self._selection.partition, self._begin)
        except LogError as error:
            layout = Layout.of(topic, error)
        else:
            self._partitions = [only]
            return only.topic_id

        async def begin(partition: int) -> _Pages:
            try:
                return await self._begin(layout.name(partition), layout.topic_id, layout.count)
            except LogError as error:
                raise in_partition(error, topic, partition) from None

        self._partitions = await gather(map(begin, range(layout.count)))
        return layout.topic_id

    async def _begin(self, name: str, topic_id: int = 0, count: int = 1) -> _Pages:
        pages = _Pages(self._transport, self._request(name, topic_id), count, self._limit)
        await pages.fetch()
        return pages

    def _request(self, name: str, topic_id: int) -> ListKeysRequest:
        prefix, omits = self._selection.key, self.omits_values
        return ListKeysRequest(topic=name, topic_id=topic_id, key_prefix=prefix, omit_values=omits)

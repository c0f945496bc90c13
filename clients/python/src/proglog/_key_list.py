"""Lists the latest record of each key, in all partitions and most recent first."""

from ._arguments import Data, to_flag
from ._cursor import Cursor, format_cursor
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
    def __init__(self, transport: Transport, request: ListKeysRequest, count: int) -> None:
        super().__init__(0)
        self._transport = transport
        self._request = request
        self._keys_max = min(_KEYS_MAX, _PAGES_KEYS // count)
        request.page_size = min(_FIRST_KEYS, self._keys_max)
        self.read_offset = self.clean_offset = self.topic_id = 0

    async def fetch(self) -> None:
        request = self._request
        try:
            response = await self._transport.call(
                "LogService/ListKeys", request, ListKeysResponse, is_patient=request.topic_id != 0
            )
        except LogError as error:
            if not (has_grown(error) and request.page_token and "~" not in request.topic):
                raise
            # The topic has become the first of several partitions.
            request.topic = partition_name(request.topic, 0)
            return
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
        topic: str,
        key_prefix: Data | None,
        omits_values: bool,
        partition: int | None,
    ) -> None:
        super().__init__()
        self._selection = Selection(topic, None, key_prefix, partition)
        self.omits_values = to_flag(omits_values, "omit_values")
        self._transport = transport
        self._partitions: list[_Pages] = []

    async def open(self) -> str:
        """Fetch the first page of every partition, and return the cursor of the snapshot."""
        while True:
            try:
                topic_id = await self._open()
                break
            except LogError as error:
                if not has_grown(error):
                    raise
        self.is_open = True
        return format_cursor(
            Cursor(topic_id, [(one.read_offset, one.clean_offset) for one in self._partitions])
        )

    async def next_page(self) -> list[Record]:
        await fill(self._selection.topic, self._partitions)
        return take(self._partitions, _KEYS_MAX)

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
        request = ListKeysRequest(
            topic=name,
            topic_id=topic_id,
            key_prefix=self._selection.key,
            omit_values=self.omits_values,
        )
        pages = _Pages(self._transport, request, count)
        await pages.fetch()
        return pages

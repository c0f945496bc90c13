"""Lists the latest record of each key."""

from typing import Literal

from ._arguments import Data, to_count, to_flag, to_key
from ._errors import LogError
from ._gen import log_service_pb2 as pb
from ._page import decode_page, fill_page
from ._partitions import call_partition
from ._reader import Source
from ._records import Record
from ._selection import Selection
from ._transport import Transport

type KeyOrder = Literal["newest", "key"]

_ORDERS = {"newest": pb.KEY_ORDER_NEWEST_FIRST, "key": pb.KEY_ORDER_ASCENDING}
_FIRST_KEYS = 100
_KEYS_MAX = 1_000


class Listing(Source):
    """Checks its arguments on the caller's thread. Everything else runs on the loop."""

    def __init__(
        self,
        transport: Transport,
        selection: Selection,
        order: KeyOrder,
        start_after: Data | None,
        omits_values: bool,
        limit: int | None,
        page_token: str | None,
    ) -> None:
        super().__init__()
        if order not in _ORDERS:
            raise ValueError(f'order must be "newest" or "key", not {order!r}')
        if not isinstance(page_token, str | None):
            raise TypeError(f"page_token must be a str, not {type(page_token).__name__}")
        if page_token == "":
            raise ValueError("page_token must not be empty")
        self.omits_values = to_flag(omits_values, "omit_values")
        self._request = pb.ListKeysRequest(
            key_prefix=selection.key,
            order=_ORDERS[order],
            start_after=None if start_after is None else to_key(start_after, "start_after"),
            omit_values=self.omits_values,
        )
        self._limit = None if limit is None else to_count(limit, "limit", 1, _KEYS_MAX)
        self._transport = transport
        self._selection = selection
        self._page: list[Record] = []
        self._token = page_token
        self._cursor = ""
        self.next_page_token: str | None = None

    async def open(self) -> str:
        """Fetch the first page, and return the cursor of the list."""
        if self._limit is None:
            self._page, self._token = await self._fetch(self._token, _FIRST_KEYS)
        else:
            self._page, self.next_page_token = await fill_page(
                self._token, self._limit, self._fetch
            )
            self._token = None
        self.is_open = True
        return self._cursor

    async def next_page(self) -> list[Record]:
        page, self._page = self._page, []
        while self._token and not page:
            page, self._token = await self._fetch(self._token, _KEYS_MAX)
        return page

    async def _fetch(self, token: str | None, count: int) -> tuple[list[Record], str | None]:
        request = self._request
        request.page_token, request.page_size = token or "", count

        async def call(name: str) -> pb.ListKeysResponse:
            request.topic = name
            return await self._transport.call(
                "LogService/ListKeys", request, pb.ListKeysResponse, is_patient=bool(self._cursor)
            )

        try:
            response = await call_partition(self._selection.topic, self._selection.partition, call)
        except LogError as error:
            if error.metadata.get("field") == "page_token":
                raise ValueError(str(error)) from error
            raise
        self._cursor = self._cursor or response.cursor
        return decode_page(response), response.next_page_token or None

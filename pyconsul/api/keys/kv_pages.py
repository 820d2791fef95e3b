"""Serves paginated reads of the KV entries or key names under a prefix.

A page is cheap to build, so pages are neither cached nor shared between blocking queries. See "Pages of keys" in
docs/reference/http/keys.md.
"""

import math
from collections.abc import AsyncGenerator, Coroutine, Iterable
from typing import Any

from msgspec.structs import replace

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.call import Call
from pyconsul.api.keys.kv_lists import UNSTREAMED_BYTES_MAX, UNSTREAMED_ENTRIES_MAX, Body, entries_body, separator_of
from pyconsul.api.query import Query
from pyconsul.api.state_query import read_info
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.quote import quote
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.kv import KVEntry
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.net.http.streaming import in_parts
from pyconsul.server.backend import ReadMeta
from pyconsul.state.kv_pages import KeyPage, Range, has_key_outside
from pyconsul.state.sorted_map import SortedMap
from pyconsul.state.store import Store
from pyconsul.system.time_slices import SLICE_SECONDS


def is_paged(query: Query) -> bool:
    return "page-size" in query and ("keys" in query or "recurse" in query)


def parse_page_size(text: str) -> int:
    """Parses the query parameter ``page-size``. Raises CallerError unless it is a positive integer."""
    try:
        size = parse_uint(text)
    except DecodeError:
        size = 0
    if not size:
        raise CallerError(f"Invalid page-size {quote(text)}: give a number from 1 up, or omit it for the whole list")
    return size


class PageQuery:
    """A read of one page of the keys under a prefix. It implements ``StateQuery``.

    The index, the watch and the header that reports filtering by ACLs all refer to the whole prefix, not to the page.
    """

    __slots__ = ("_call", "_size")

    def __init__(self, call: Call) -> None:
        self._call = call
        self._size = parse_page_size(call.query.get("page-size"))

    def index(self, store: Store) -> int:
        return store.kv.index_of_prefix(self._call.argument)

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return store.watches.prefix(self._call.argument, wake)

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        call, rows = self._call, store.kv.rows
        prefix, query, info = call.argument, call.query, read_info(self.index(store), meta)
        ranges: list[Range] = [(prefix, None)]
        if not call.access.allows("key_prefix:read", prefix):
            ranges = call.access.authorizer.readable(prefix)
            info = AclFilter(call.access, filtered_by_acls=has_key_outside(rows, prefix, ranges)).report(info)
        page = KeyPage(prefix, separator_of(query) if "keys" in query else b"", query.raw("after"), self._size, ranges)
        now = call.api.clock.monotonic
        deadline = now() + SLICE_SECONDS
        for count in page.steps(rows):
            if count > UNSTREAMED_ENTRIES_MAX or now() > deadline:
                return self._respond_in_slices(page, rows.copy(), info)
        return self._response(page, rows, info)

    async def _respond_in_slices(self, page: KeyPage, rows: SortedMap[KVEntry], info: ResponseInfo) -> Response:
        """Builds a page that is large or slow to find, yielding to the event loop after each time slice.

        The search starts over on ``rows``, which must be a copy of the KV table that no write changes.
        """
        api, deadline = self._call.api, -math.inf
        for _ in page.steps(rows):
            if api.clock.monotonic() > deadline:
                await self._call.caller.time_slices.next()
                deadline = api.clock.monotonic() + SLICE_SECONDS
        return self._response(page, rows, info)

    def _response(self, page: KeyPage, rows: SortedMap[KVEntry], info: ResponseInfo) -> Response:
        call, body_format = self._call, self._call.body_format
        if page.more:
            info = replace(info, next_after=page.parts[-1][-1])
        count, names = sum(map(len, page.parts)), page.take()
        if "keys" in call.query:
            body = self._names_body(names, count) if count or not call.argument else b""
        else:
            body = entries_body(filter(None, map(rows.get, names)), count, body_format)
        if not isinstance(body, bytes):
            return StreamedResponse(pieces=body, head=body_format.head, info=info, is_json=body_format.is_json)
        return Response(200, body, body_format.head, body_format.is_json, info) if body else Response(404, info=info)

    def _names_body(self, names: Iterable[bytes], count: int) -> Body:
        if count <= UNSTREAMED_ENTRIES_MAX:
            names = list(names)
            if sum(map(len, names)) <= UNSTREAMED_BYTES_MAX:
                return self._encode(names)
        return self._stream(names)

    async def _stream(self, names: Iterable[bytes]) -> AsyncGenerator[bytes]:
        for part in in_parts(names, len):
            yield self._encode(part)

    def _encode(self, names: list[bytes]) -> bytes:
        """Encodes a list of key names for the response.

        Over RPC the names stay raw bytes, because the forwarding server compares them with the ``after`` cursor.
        """
        body_format = self._call.body_format
        return body_format.encode(list(map(to_text, names)) if body_format.is_json else names)

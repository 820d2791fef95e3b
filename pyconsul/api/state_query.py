"""Runs queries against the state store. HTTP reference, "Parameters of reads" and "Blocking queries".

A blocking query is served from the current state when it wakes. That is correct for every consistency mode, because
this state is newer than the request.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Coroutine
from functools import partial
from typing import Any, Protocol

from pyconsul.api.acl_filter import AclFilter, FilteredStore, acl_filtered
from pyconsul.api.blocking import BlockedRequest, Wake, WatchHandle, in_task, respond_after, wait_seconds
from pyconsul.api.call import Call
from pyconsul.api.errors import error_response
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import JSON_HEAD, Answer, Response, StreamedResponse
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.store import Store

FAILED_READ_HEAD = b"X-Consul-Index: 1\r\nX-Consul-Knownleader: false\r\nX-Consul-Lastcontact: 0\r\n"
"""The headers of reads that fail during execution, except for KV reads."""

HEAD_WITH_LEADER = (
    b"X-Consul-Index: %d\r\nX-Consul-Knownleader: true\r\nX-Consul-Lastcontact: 0\r\n"
    b"X-Consul-Query-Backend: blocking-query\r\n"
)
"""Nearly all reads are served by the leader, or right after contact with it."""


class StateQuery(Protocol):
    """A query against the state store. It can be evaluated repeatedly."""

    def index(self, store: Store) -> int:
        """The current index of the result, to compare with the ``index`` parameter. May raise ApplyError."""

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        """Calls ``wake`` once, after the next change that may affect the result."""

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        """The response. May raise ApplyError or CallerError."""


def read_head(index: int, meta: ReadMeta) -> bytes:
    """The headers that describe a read: its index, and whether there is a leader."""
    if meta.known_leader and not meta.last_contact_ms:
        return HEAD_WITH_LEADER % index
    return (
        b"X-Consul-Index: %d\r\nX-Consul-Knownleader: %b\r\nX-Consul-Lastcontact: %d\r\n"
        b"X-Consul-Query-Backend: blocking-query\r\n"
        % (index, b"true" if meta.known_leader else b"false", meta.last_contact_ms)
    )


def run_query(call: Call, query: StateQuery) -> Answer:
    """Runs a query once its consistency mode allows. With ``index``, it may block."""
    api, mode = call.api, call.options.mode
    try:
        meta = api.consensus.read_now(mode)
    except PyconsulError as error:
        return call.failed(error)
    reading = RunningQuery(call, query)
    if meta is None:
        return respond_after(
            partial(api.consensus.read_then, mode), api.time_slices, reading.begin, call.access_rules.error_head
        )
    return reading.begin(meta)


class RunningQuery:
    """A query in progress, with its call.

    ``meta`` is set once the consistency mode allows a response.
    """

    __slots__ = ("api", "call", "epoch", "meta", "query")
    meta: ReadMeta
    epoch: object

    def __init__(self, call: Call, query: StateQuery) -> None:
        self.api = call.api
        self.call = call
        self.query = query

    def begin(self, meta: ReadMeta) -> Answer:
        """The response, or a ``BlockedRequest`` if the query has to block."""
        self.meta, self.call.forwarded = meta, meta.forwarded
        try:
            self.call.authorize()
        except PyconsulError as error:
            return self.call.failed(error)
        options = self.call.options
        if options.index:
            self.epoch = self.api.consensus.store.epoch
            if not self.has_changed():
                return BlockedRequest(self.call, self, wait_seconds(self.api, options.wait_ns))
        return self._answer()

    def has_changed(self) -> bool:
        call, store = self.call, self.api.consensus.store
        if store.epoch is not self.epoch:
            return True  # a snapshot was restored, so indexes may have gone back
        if not call.access_rules.skips_acl_filter:
            store = acl_filtered(call.access, store)
        try:
            return self.query.index(store) > call.options.index
        except PyconsulError:
            return True  # the response will carry the error

    def watch(self, wake: Wake) -> WatchHandle:
        return self.query.watch(self.api.consensus.store, wake)

    def respond(self) -> Answer:
        """The response after blocking, with up-to-date headers."""
        now = self.api.consensus.read_now(ReadMode.STALE)
        if now is not None:
            stale = self.call.options.mode is ReadMode.STALE
            self.meta = ReadMeta(now.known_leader, now.last_contact_ms if stale else 0, self.meta.forwarded)
        return self._answer()

    def _answer(self) -> Answer:
        acl_filter = AclFilter(self.call.access)
        if self.call.options.index:
            self.api.evaluated.total += 1
        try:
            response = self.query.respond(self._store(acl_filter), self.meta)
        except PyconsulError as error:
            return self.call.failed(error)
        if isinstance(response, StreamedResponse):
            return in_task(self._start_stream(response, acl_filter))
        if not isinstance(response, Response):
            return in_task(self._await_response(response))
        if acl_filter.filtered_by_acls:
            response.head += acl_filter.head
        return response

    async def _await_response(self, pending: Coroutine[Any, Any, Response]) -> Response:
        try:
            return await pending
        except PyconsulError as error:
            return self.call.failed(error)

    async def _start_stream(self, response: StreamedResponse, acl_filter: AclFilter) -> Response:
        """Awaits the first chunk: only then is it known whether the read fails or the ACL filter removes results."""
        pieces, first = response.pieces, b""
        try:
            while not first:
                await self.api.time_slices.next()
                first = await anext(pieces)
        except PyconsulError as error:
            return error_response(error, head=response.head.removeprefix(JSON_HEAD))
        response.pieces = _with_first(first, pieces)
        response.head += acl_filter.head
        return response

    def _store(self, acl_filter: AclFilter) -> Store:
        store = self.api.consensus.store
        return (
            store
            if acl_filter.allows_all or self.call.access_rules.skips_acl_filter
            else FilteredStore(store, acl_filter)
        )


async def _with_first(first: bytes, rest: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    yield first
    async for piece in rest:
        yield piece

"""Runs queries against the state store. HTTP reference, "Parameters of reads" and "Blocking queries".

A blocking query is served from the current state when it wakes. That is correct for every consistency mode, because
this state is newer than the request.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Coroutine
from functools import partial
from typing import Any, Protocol

from pyconsul.api.call import Call
from pyconsul.api.errors import error_response
from pyconsul.api.sight import SeenStore, Sight, seen_by
from pyconsul.api.waiting import Wait, Wake, Watched, after, in_task, wait_seconds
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


class Question(Protocol):
    """A query against the state store. It can be evaluated repeatedly."""

    def index(self, store: Store) -> int:
        """The current index of the result, to compare with the ``index`` parameter. May raise ApplyError."""

    def watch(self, store: Store, wake: Wake) -> Watched:
        """Calls ``wake`` once, after the next change that may affect the result."""

    def answer(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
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


def answer_read(call: Call, query: Question) -> Answer:
    """Runs a query once its consistency mode allows. With ``index``, it may block."""
    api, mode = call.api, call.options.mode
    try:
        meta = api.consensus.read_now(mode)
    except PyconsulError as error:
        return call.failed(error)
    reading = Reading(call, query)
    if meta is None:
        return after(partial(api.consensus.read_then, mode), api.turns, reading.begin, call.terms.failed_head)
    return reading.begin(meta)


class Reading:
    """A query in progress, with its call.

    ``meta`` is set once the consistency mode allows a response.
    """

    __slots__ = ("api", "call", "epoch", "meta", "query")
    meta: ReadMeta
    epoch: object

    def __init__(self, call: Call, query: Question) -> None:
        self.api = call.api
        self.call = call
        self.query = query

    def begin(self, meta: ReadMeta) -> Answer:
        """The response, or a ``BlockedRequest`` if the query has to block."""
        self.meta, self.call.forwarded = meta, meta.forwarded
        try:
            self.call.admit()
        except PyconsulError as error:
            return self.call.failed(error)
        options = self.call.options
        if options.index:
            self.epoch = self.api.consensus.store.epoch
            if not self.has_news():
                return Wait(self.call, self, wait_seconds(self.api, options.wait_ns))
        return self._answer()

    def has_news(self) -> bool:
        call, store = self.call, self.api.consensus.store
        if store.epoch is not self.epoch:
            return True  # a snapshot was restored, so indexes may have gone back
        if not call.terms.shows_all:
            store = seen_by(call.access, store)
        try:
            return self.query.index(store) > call.options.index
        except PyconsulError:
            return True  # the response will carry the error

    def watch(self, wake: Wake) -> Watched:
        return self.query.watch(self.api.consensus.store, wake)

    def answer(self) -> Answer:
        """The response after blocking, with up-to-date headers."""
        now = self.api.consensus.read_now(ReadMode.STALE)
        if now is not None:
            stale = self.call.options.mode is ReadMode.STALE
            self.meta = ReadMeta(now.known_leader, now.last_contact_ms if stale else 0, self.meta.forwarded)
        return self._answer()

    def _answer(self) -> Answer:
        sight = Sight(self.call.access)
        try:
            response = self.query.answer(self._store(sight), self.meta)
        except PyconsulError as error:
            return self.call.failed(error)
        if isinstance(response, StreamedResponse):
            return in_task(self._start_stream(response, sight))
        if not isinstance(response, Response):
            return in_task(self._await_response(response))
        if sight.left_out:
            response.head += sight.head
        return response

    async def _await_response(self, pending: Coroutine[Any, Any, Response]) -> Response:
        try:
            return await pending
        except PyconsulError as error:
            return self.call.failed(error)

    async def _start_stream(self, response: StreamedResponse, sight: Sight) -> Response:
        """Awaits the first chunk: only then is it known whether the read fails or the ACL filter removes results."""
        pieces, first = response.pieces, b""
        try:
            while not first:
                await self.api.turns.next()
                first = await anext(pieces)
        except PyconsulError as error:
            return error_response(error, head=response.head.removeprefix(JSON_HEAD))
        response.pieces = _with_first(first, pieces)
        response.head += sight.head
        return response

    def _store(self, sight: Sight) -> Store:
        store = self.api.consensus.store
        return store if sight.is_whole or self.call.terms.shows_all else SeenStore(store, sight)


async def _with_first(first: bytes, rest: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    yield first
    async for piece in rest:
        yield piece

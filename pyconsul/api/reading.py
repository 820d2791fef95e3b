"""Reads of the cluster's state. HTTP reference, "Parameters of reads" and "Blocking queries".

A read that waited is answered from the current state. That is correct for every consistency mode, because this state is
newer than the request.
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
"""The headers of reads other than keys that failed while they were executed."""

HEAD_WITH_LEADER = (
    b"X-Consul-Index: %d\r\nX-Consul-Knownleader: true\r\nX-Consul-Lastcontact: 0\r\n"
    b"X-Consul-Query-Backend: blocking-query\r\n"
)
"""Nearly all reads are answered by, or right after, the leader."""


class Question(Protocol):
    """What a read asks for. It can be evaluated repeatedly."""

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


def answer_read(call: Call, question: Question) -> Answer:
    """Answers a read, now or later."""
    api, mode = call.api, call.options.mode
    try:
        meta = api.consensus.read_now(mode)
    except PyconsulError as error:
        return call.failed(error)
    reading = Reading(call, question)
    if meta is None:
        return after(partial(api.consensus.read_then, mode), api.turns, reading.begin, call.terms.failed_head)
    return reading.begin(meta)


class Reading:
    """A read in progress: the call and its question.

    ``meta`` is set once the consistency mode allows an answer.
    """

    __slots__ = ("api", "call", "epoch", "meta", "question")
    meta: ReadMeta
    epoch: object

    def __init__(self, call: Call, question: Question) -> None:
        self.api = call.api
        self.call = call
        self.question = question

    def begin(self, meta: ReadMeta) -> Answer:
        """The response, or a Wait if the read has to wait for a change."""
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
            return True  # a restored state has smaller indexes
        if not call.terms.shows_all:
            store = seen_by(call.access, store)
        try:
            return self.question.index(store) > call.options.index
        except PyconsulError:
            return True  # which the answer tells

    def watch(self, wake: Wake) -> Watched:
        return self.question.watch(self.api.consensus.store, wake)

    def answer(self) -> Answer:
        """The response after waiting, with headers of the current moment."""
        now = self.api.consensus.read_now(ReadMode.STALE)
        if now is not None:
            stale = self.call.options.mode is ReadMode.STALE
            self.meta = ReadMeta(now.known_leader, now.last_contact_ms if stale else 0, self.meta.forwarded)
        return self._answer()

    def _answer(self) -> Answer:
        sight = Sight(self.call.access)
        try:
            response = self.question.answer(self._store(sight), self.meta)
        except PyconsulError as error:
            return self.call.failed(error)
        if isinstance(response, StreamedResponse):
            return in_task(self._begun(response, sight))
        if not isinstance(response, Response):
            return in_task(self._finished(response))
        if sight.left_out:
            response.head += sight.head
        return response

    async def _finished(self, making: Coroutine[Any, Any, Response]) -> Response:
        try:
            return await making
        except PyconsulError as error:
            return self.call.failed(error)

    async def _begun(self, response: StreamedResponse, sight: Sight) -> Response:
        """Only with the first piece is it known whether something is left out, or the read fails."""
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


async def _with_first(first: bytes, others: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    yield first
    async for piece in others:
        yield piece

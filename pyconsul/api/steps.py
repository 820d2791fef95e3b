"""Encodes responses with thousands of records in chunks, yielding to the event loop in between.

A generator produces the JSON: lists to be concatenated, or one value of another type. It yields b"" after each step
without output, and at the start if there is more than one step. The set of records is fixed at the start, but what is
looked up for each of them may be newer.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from typing import Any, TypeVar

from pyconsul.api.sight import SeenStore
from pyconsul.codec import json
from pyconsul.net.http.response import JSON_HEAD, Response, StreamedResponse
from pyconsul.state.store import Store
from pyconsul.system.time_slices import PART_ROWS, part_by_part

T = TypeVar("T")

Steps = Iterator[bytes]


def shown(rows: Sequence[T], serialize: Callable[[T], Any]) -> Steps:
    """A JSON list of the serialized rows."""
    if len(rows) > PART_ROWS:
        yield b""
    for begin in range(0, len(rows) or 1, PART_ROWS):
        yield json.encode(list(map(serialize, rows[begin : begin + PART_ROWS])))


def search(store: Store, rows: Callable[[Store], Sequence[T]], work: Callable[[Sequence[T]], object]) -> Steps:
    """Calls ``work`` with batches of the rows that pass the ACL filter."""
    if isinstance(store, SeenStore):
        sight = store.sight
        return part_by_part(rows(store.whole), lambda part: work(sight.rows(part)))
    return part_by_part(rows(store), work)


def listed(store: Store, rows: Callable[[Store], Sequence[T]], serialize: Callable[[T], Any]) -> Steps:
    """A JSON list of the serialized rows that pass the ACL filter."""
    found: list[T] = []
    yield from search(store, rows, found.extend)
    yield from shown(found, serialize)


def answer_in_steps(chunks: Steps, head: bytes) -> Response:
    """Streams the chunks, or responds at once if there is only one. ``head``: further header lines."""
    whole = next(chunks)
    if not whole:
        return StreamedResponse(pieces=_stream(chunks), head=JSON_HEAD + head, is_json=True)
    next(chunks, None)  # lets the generator finish, which may cache the body
    return Response(200, whole, JSON_HEAD + head, True)


def answer_around(frame: bytes, name: bytes, lists: Steps, head: bytes) -> Response:
    """Inserts a chunked list into ``frame``, an object whose field ``name`` is ``[]``. A long one ignores
    ``?pretty``.
    """
    before, field, after = frame.partition(b'"%b":[' % name)
    first = next(lists)
    if first:
        return Response(200, before + field + first[1:-1] + after, JSON_HEAD + head, True)
    return StreamedResponse(pieces=_stream(_framed(before + field, lists, after)), head=JSON_HEAD + head)


def _framed(begin: bytes, lists: Steps, after: bytes) -> Steps:
    for part in lists:
        yield begin + part[1:-1]
        begin = b","
    yield after


async def _stream(chunks: Steps) -> AsyncGenerator[bytes, None]:
    """The consumer waits for the next time slice after each chunk."""
    for piece in chunks:
        yield piece

"""Encodes responses with thousands of records in chunks, yielding to the event loop in between.

A ``Chunks`` generator yields either JSON lists, which are concatenated into one list, or a single value of another
type. It yields b"" after each step of work that has no output. If there is more than one step, its first chunk is b"".
The set of records is fixed at the start, but related data that is looked up for each record may be newer.
"""

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from pyconsul.api.acl_filter import FilteredStore
from pyconsul.api.body_format import JSON, BodyFormat
from pyconsul.net.http.response import JSON_HEAD, Response, StreamedResponse
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.net.http.streaming import PART_BYTES
from pyconsul.state.store import Store
from pyconsul.system.time_slices import BATCH_ROWS, in_batches

Chunks = Iterator[bytes]


def encode_rows[T](rows: Sequence[T], serialize: Callable[[T], Any], body_format: BodyFormat = JSON) -> Chunks:
    """Serializes the rows in batches, and yields each batch as an encoded list."""
    if len(rows) > BATCH_ROWS:
        yield b""
    for begin in range(0, len(rows) or 1, BATCH_ROWS):
        yield body_format.encode(list(map(serialize, rows[begin : begin + BATCH_ROWS])))


def join_items(items: Sequence[bytes], body_format: BodyFormat = JSON, whole_bytes: int = 0) -> Chunks:
    """Yields items that are already encoded as lists. Items of up to ``whole_bytes`` together form a single list."""
    size = sum(map(len, items))
    per_part = max(BATCH_ROWS, len(items) * max(PART_BYTES, whole_bytes if size <= whole_bytes else 0) // (size or 1))
    if len(items) > per_part:
        yield b""
    for begin in range(0, len(items) or 1, per_part):
        yield body_format.list_of(items[begin : begin + per_part])


def scan[T](store: Store, rows: Callable[[Store], Sequence[T]], work: Callable[[Sequence[T]], object]) -> Chunks:
    """Calls ``work`` with batches of the rows that pass the ACL filter."""
    if isinstance(store, FilteredStore):
        acl_filter = store.acl_filter
        return in_batches(rows(store.unfiltered), lambda part: work(acl_filter.rows(part)))
    return in_batches(rows(store), work)


def encode_readable[T](store: Store, rows: Callable[[Store], Sequence[T]], serialize: Callable[[T], Any]) -> Chunks:
    """Serializes the rows that pass the ACL filter, and yields them in batches as JSON lists."""
    found: list[T] = []
    if isinstance(store, FilteredStore):
        yield from scan(store, rows, found.extend)
    else:
        found += rows(store)
    yield from encode_rows(found, serialize)


def chunked_response(chunks: Chunks, info: ResponseInfo, body_format: BodyFormat = JSON) -> Response:
    """Streams the chunks, or responds at once if there is only one."""
    whole = next(chunks)
    if not whole:
        return StreamedResponse(pieces=_stream(chunks), head=body_format.head, info=info, is_json=body_format.is_json)
    next(chunks, None)  # Let the generator run to its end, where it may cache the body.
    return Response(200, whole, body_format.head, body_format.is_json, info)


def chunked_object_response(frame: bytes, name: bytes, lists: Chunks, info: ResponseInfo) -> Response:
    """Responds with a JSON object that has one potentially long list, which is given in chunks.

    ``frame`` is the encoded object, with ``[]`` as the value of the field ``name``. A long response is streamed, and
    then ignores ``?pretty``.
    """
    before, field, after = frame.partition(b'"%b":[' % name)
    first = next(lists)
    if first:
        return Response(200, before + field + first[1:-1] + after, JSON_HEAD, True, info)
    return StreamedResponse(pieces=_stream(_framed(before + field, lists, after)), head=JSON_HEAD, info=info)


def _framed(begin: bytes, lists: Chunks, after: bytes) -> Chunks:
    for part in lists:
        if items := part[1:-1]:
            yield begin + items
            begin = b","
        else:
            yield b""
    yield begin.removesuffix(b",") + after


async def _stream(chunks: Chunks) -> AsyncGenerator[bytes]:
    """Wraps the chunks in an async generator.

    It never awaits: the consumer yields to the event loop after each chunk. It keeps no chunk while it is suspended.
    """
    with suppress(StopIteration):
        while True:
            yield next(chunks)

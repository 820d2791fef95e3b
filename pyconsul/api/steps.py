"""Makes answers that show thousands of records in steps, with turns for others in between.

A generator makes the JSON: lists that belong together, or one value of another kind. It yields b"" after each step that
gives none, and at the beginning if there is more than one step. The records are those of the beginning, but what is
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


def shown(rows: Sequence[T], show: Callable[[T], Any]) -> Steps:
    """A list of what ``show`` makes of each row."""
    if len(rows) > PART_ROWS:
        yield b""
    for begin in range(0, len(rows) or 1, PART_ROWS):
        yield json.encode(list(map(show, rows[begin : begin + PART_ROWS])))


def search(store: Store, rows: Callable[[Store], Sequence[T]], work: Callable[[Sequence[T]], object]) -> Steps:
    """Calls ``work`` with those rows that may be seen, some at a time."""
    if isinstance(store, SeenStore):
        sight = store.sight
        return part_by_part(rows(store.whole), lambda part: work(sight.rows(part)))
    return part_by_part(rows(store), work)


def listed(store: Store, rows: Callable[[Store], Sequence[T]], show: Callable[[T], Any]) -> Steps:
    """A list of what ``show`` makes of those rows that may be seen."""
    found: list[T] = []
    yield from search(store, rows, found.extend)
    yield from shown(found, show)


def answer_in_steps(steps: Steps, head: bytes) -> Response:
    """``head``: further header lines. What takes a single step is answered at once."""
    whole = next(steps)
    if not whole:
        return StreamedResponse(pieces=_in_turns(steps), head=JSON_HEAD + head, is_json=True)
    next(steps, None)  # they may keep the answer
    return Response(200, whole, JSON_HEAD + head, True)


def answer_around(frame: bytes, name: bytes, lists: Steps, head: bytes) -> Response:
    """An object with a list in it, which is empty in ``frame``. If it is long, ``?pretty`` has no effect."""
    before, field, after = frame.partition(b'"%b":[' % name)
    first = next(lists)
    if first:
        return Response(200, before + field + first[1:-1] + after, JSON_HEAD + head, True)
    return StreamedResponse(pieces=_in_turns(_around(before + field, lists, after)), head=JSON_HEAD + head)


def _around(begin: bytes, lists: Steps, after: bytes) -> Steps:
    for part in lists:
        yield begin + part[1:-1]
        begin = b","
    yield after


async def _in_turns(steps: Steps) -> AsyncGenerator[bytes, None]:
    """Whoever takes the pieces waits for the next turn after each."""
    for piece in steps:
        yield piece

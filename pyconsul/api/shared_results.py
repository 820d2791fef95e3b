"""The results that blocking queries share: a change that wakes thousands of them is evaluated and encoded once.

A result is valid until the next log entry is applied or a snapshot is restored. It contains nothing about who asked:
tokens are checked, and headers are added, for each request (state_query.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Hashable
from contextlib import aclosing

from pyconsul.api.body_format import BodyFormat
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.state.cache import ENTRY_BYTES
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import TimeSlices

BYTES_MAX = 16 * 1024 * 1024
"""For all results together. Above it, all are dropped."""
COLLECTED_BYTES_MAX = 4 * 1024 * 1024
"""A longer stream is not shared: each request gets its own, as fast as its client reads."""
COLLECTING_MAX = 8
"""How many streams are collected at a time."""


class SharedResult:
    """``response``: without ``info``. Nobody may change it.

    It is None while ``collecting`` runs, and afterwards if the stream failed or was too long.
    """

    __slots__ = ("collecting", "filtered_by_acls", "index", "response")

    def __init__(self, index: int, response: Response | None, filtered_by_acls: bool = False) -> None:
        self.index = index
        self.response = response
        self.filtered_by_acls = filtered_by_acls
        self.collecting: asyncio.Task[None] | None = None


class SharedResults:
    """The results for the current state, by request and permissions."""

    __slots__ = ("_applied_index", "_collecting", "_epoch", "_results", "_time_slices", "size")

    def __init__(self, clock: Clock) -> None:
        self._results: dict[Hashable, SharedResult] = {}
        self.size = self._applied_index = 0
        self._epoch: object = None
        self._collecting: set[asyncio.Task[None]] = set()
        self._time_slices = TimeSlices(clock)
        """Not those of a connection: a client that does not read must not delay the others."""

    def find(self, store: Store, key: Hashable) -> SharedResult | None:
        if store.applied_index != self._applied_index or store.epoch is not self._epoch:
            self._applied_index, self._epoch = store.applied_index, store.epoch
            self._clear()
        return self._results.get(key)

    def put(self, key: Hashable, result: SharedResult) -> None:
        """Call it right after ``find`` has missed, before the state can change."""
        self._count(ENTRY_BYTES + len(repr(key)) + (len(result.response.body) if result.response else 0))
        self._results[key] = result

    @property
    def may_collect(self) -> bool:
        return len(self._collecting) < COLLECTING_MAX

    def collect(
        self, index: int, stream: StreamedResponse, body_format: BodyFormat, is_filtered: Callable[[], bool]
    ) -> SharedResult:
        """The result of a stream, which is read in the background. ``is_filtered``: known at its end."""
        result = SharedResult(index, None)

        async def run() -> None:
            try:
                chunks = await self._chunks_of(stream.pieces)
            except PyconsulError:  # each request runs into it again, and reports it
                return
            finally:
                result.collecting = None
            if chunks:
                result.response = Response(stream.status, body_format.whole(chunks), stream.head, stream.is_json)
                result.filtered_by_acls = is_filtered()
                self._count(len(result.response.body))

        task = result.collecting = asyncio.get_running_loop().create_task(run())
        self._collecting.add(task)
        task.add_done_callback(self._collecting.discard)
        return result

    async def _chunks_of(self, pieces: AsyncGenerator[bytes, None]) -> list[bytes]:
        """Empty if they are too long."""
        chunks, size = [], 0
        async with aclosing(pieces):
            await self._time_slices.next()
            async for piece in pieces:
                size += len(piece)
                if size > COLLECTED_BYTES_MAX:
                    return []
                if piece:
                    chunks.append(piece)
                await self._time_slices.next()
        return chunks

    def _count(self, size: int) -> None:
        if self.size + size > BYTES_MAX:
            self._clear()
        self.size += size

    def _clear(self) -> None:
        self._results.clear()
        self.size = 0

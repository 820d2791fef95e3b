"""Lets identical blocking queries share a result, which is computed once even if a change wakes thousands of them.

A result is valid until the next log entry is applied or a snapshot is restored. It contains nothing about who asked:
tokens are checked, and headers are added, for each request (state_query.py).
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Hashable
from contextlib import aclosing

from pyconsul.api.body_format import BodyFormat
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.state.single_version_cache import SingleVersionCache
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import TimeSlices

BYTES_MAX = 16 * 1024 * 1024
"""The size limit for all shared results together. When it would be exceeded, the oldest results are dropped."""
COLLECTED_BYTES_MAX = BYTES_MAX
"""The size up to which a streamed response is buffered for sharing.

Above it, each request gets its own stream, which advances as fast as the client reads.
"""
COLLECTING_MAX, COLLECTING_BYTES_MAX = 8, 2 * COLLECTED_BYTES_MAX
"""The maximum number of streamed responses that are being buffered for sharing at one time, and their total size."""


class SharedResult:
    """The result of a query, shared by identical blocking queries.

    ``response`` lacks the per-request ``info``, and must not be modified. It is None while the task ``collecting``
    buffers a streamed response, and stays None if that stream fails or is too long.
    """

    __slots__ = ("collecting", "filtered_by_acls", "index", "response")

    def __init__(self, index: int, response: Response | None, filtered_by_acls: bool = False) -> None:
        self.index = index
        self.response = response
        self.filtered_by_acls = filtered_by_acls
        self.collecting: asyncio.Task[None] | None = None


ASKED_ONCE = SharedResult(0, None)
"""The entry for a streamed response that one request has got for itself. It is buffered only if a second one asks.

Buffering would delay a lone watcher, and a slow one would keep the whole response in memory.
"""


class SharedResults(SingleVersionCache[SharedResult]):
    """A cache of the results of blocking queries, by request and permissions, which also buffers streamed responses.

    The version of a result is the store's epoch and applied index.
    """

    __slots__ = ("_collecting", "_collecting_bytes", "_time_slices")

    def __init__(self, clock: Clock) -> None:
        super().__init__(BYTES_MAX, share=1)
        self._collecting: set[asyncio.Task[None]] = set()
        self._collecting_bytes = 0
        self._time_slices = TimeSlices(clock)
        """A share of the event loop that belongs to no connection, so that a stalled client cannot delay the others."""

    def add(self, key: Hashable, version: Hashable, result: SharedResult) -> None:
        """Stores a result, with the size of its key and body."""
        self.put(key, version, result, len(repr(key)) + (len(result.response.body) if result.response else 0))

    @property
    def may_collect(self) -> bool:
        return len(self._collecting) < COLLECTING_MAX

    def collect(
        self, key: Hashable, version: Hashable, index: int, stream: StreamedResponse, body_format: BodyFormat,
        is_filtered: Callable[[], bool],
    ) -> SharedResult:  # fmt: skip
        """Starts buffering a streamed response in the background, and returns the result that will hold it.

        ``is_filtered`` is called at the end of the stream, to learn whether the ACL filter removed anything.
        """
        result = SharedResult(index, None)

        async def run() -> None:
            try:
                chunks = await self._chunks_of(stream.pieces)
            except PyconsulError:  # Each request then runs the query itself, and reports the error.
                return
            finally:
                result.collecting = None
            if chunks:
                result.response = Response(stream.status, body_format.whole(chunks), stream.head, stream.is_json)
                result.filtered_by_acls = is_filtered()
                if self.find(key, version) is result:
                    self.add(key, version, result)  # Its size is known only now.

        task = result.collecting = asyncio.get_running_loop().create_task(run())
        self._collecting.add(task)
        task.add_done_callback(self._collecting.discard)
        return result

    async def _chunks_of(self, pieces: AsyncGenerator[bytes]) -> list[bytes]:
        """Reads all chunks of a streamed body. Returns an empty list if there is no room for them."""
        chunks, size = [], 0
        try:
            async with aclosing(pieces):
                await self._time_slices.next()
                async for piece in pieces:
                    size += len(piece)
                    self._collecting_bytes += len(piece)
                    if size > COLLECTED_BYTES_MAX or self._collecting_bytes > COLLECTING_BYTES_MAX:
                        return []
                    if piece:
                        chunks.append(piece)
                    await self._time_slices.next()
        finally:
            self._collecting_bytes -= size
        return chunks

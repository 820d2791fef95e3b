"""Encodes and decodes the messages of gossip streams without blocking the event loop.

Long messages are processed in one thread that all streams share. The thread sleeps about half of the time, to release
the GIL for the event loop. The memory of all streams together is limited.
"""

import asyncio
import time
from collections.abc import Callable
from functools import partial
from typing import Self

from pyconsul.gossip.packet import Security
from pyconsul.gossip.stream_codec import StreamDecoder, StreamError, StreamMessage, encode_stream
from pyconsul.system.limits import limit_reached
from pyconsul.system.work_thread import ThreadPool

CHUNK = 64 * 1024
SHORT = 2 * 1024
"""Messages up to this size are processed on the event loop."""
PAUSE_SECONDS = 0.001
BUFFERED_MAX = 32 * 1024 * 1024
"""The limit on the buffers of all incoming streams of a pool. Beyond it, large streams are closed."""
BUFFERED_GUARANTEED = 256 * 1024
"""Bytes that a stream may buffer even when others have used up the limit: the state of a thousand members."""


class GossipStreams:
    """The resources shared by all streams of a pool."""

    def __init__(self, security: Security, compression: bool) -> None:
        self.security = security
        self.compression = compression
        self.buffered = 0
        self.thread = ThreadPool("gossip_streams")

    def open(self, initiator: bool) -> GossipStream:
        """Starts a stream. ``initiator``: this side opened the connection."""
        return GossipStream(self, initiator)

    def close(self) -> None:
        self.thread.shutdown(wait=False, cancel_futures=True)


class GossipStream:
    """A stream with one message in each direction. Use it in a ``with`` statement, which frees its memory."""

    def __init__(self, streams: GossipStreams, initiator: bool) -> None:
        self._streams = streams
        self._initiator = initiator
        self._decoder = StreamDecoder(streams.security, not initiator)
        self._buffered = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self._streams.buffered -= self._buffered

    @property
    def started(self) -> bool:
        """Whether the other side has sent anything."""
        return self._decoder.started

    def _reserve(self, size: int) -> None:
        self._buffered += size
        self._streams.buffered += size
        if self._buffered > max(BUFFERED_GUARANTEED, BUFFERED_MAX - self._streams.buffered):
            limit_reached("gossip.stream_bytes", BUFFERED_MAX, "large streams are closed")
            raise StreamError("the streams of this pool use too much memory", silent=True)

    async def read(self, reader: asyncio.StreamReader) -> StreamMessage:
        """Reads and decodes one message. Raises EOFError if the stream ends early, OSError, or StreamError."""
        while True:
            data = await reader.read(CHUNK)
            if not data:
                raise EOFError
            self._reserve(len(data))
            short = self._buffered <= SHORT
            feed = partial(self._decoder.feed, data)
            message = feed() if short else await self._in_thread(partial(feed, _pause))
            if message is not None:
                return message

    async def encode(self, message: bytes) -> bytes:
        """Compresses and encrypts a message for sending, as configured. Raises StreamError."""
        self._reserve(len(message))
        encode = partial(encode_stream, message, self._streams.security, self._initiator, self._streams.compression)
        return encode() if len(message) <= SHORT else await self._in_thread(partial(encode, _pause))

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._streams.thread, work)


def _pause() -> None:
    time.sleep(PAUSE_SECONDS)

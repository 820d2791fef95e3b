"""The byte stream of an outgoing connection, which is read in small chunks so that parsing never blocks the loop."""

import asyncio
import ssl

from pyconsul.system.oserrors import errno_text

PIECE_BYTES = 16_384
"""The default size limit of one read, which bounds how much is parsed in one event loop iteration."""
BUFFER_BYTES_MAX = 262_144


def cause_of(error: BaseException) -> str:
    """Returns a short message for a connection error, without OpenSSL's codes and file names."""
    if isinstance(error, ssl.SSLError):
        return f"tls: {(error.reason or 'connection closed').lower().replace('_', ' ')}"
    return errno_text(error) if isinstance(error, OSError) else str(error)


class OutboundStream(asyncio.Protocol):
    """An outgoing connection with a buffered, asynchronous ``read``.

    Unlike asyncio's streams, it still returns the data that arrived before a reset. Many servers reset the connection
    right after their response.
    """

    def __init__(self) -> None:
        self.transports: list[asyncio.Transport] = []
        """The stack of transports: first the socket's, then one for each layer of TLS."""
        self.protocol = ""
        """The application protocol negotiated by ALPN, such as "h2", or "" if there is none."""
        self._buffer = bytearray()
        self._changed = asyncio.Event()
        self._paused: asyncio.Transport | None = None
        self._has_ended = False
        self._failure: str | None = None

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        self._changed.set()
        if len(self._buffer) > BUFFER_BYTES_MAX and self.transports and self._paused is None and not self.has_ended:
            self._paused = self.transports[-1]
            self._paused.pause_reading()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, error: Exception | None) -> None:
        self._has_ended = True
        if self._failure is None and error is not None:
            self._failure = cause_of(error)
        self._changed.set()

    @property
    def has_ended(self) -> bool:
        return self._has_ended or any(transport.is_closing() for transport in self.transports)

    async def read(self, bytes_max: int = PIECE_BYTES) -> bytes:
        """Returns up to ``bytes_max`` bytes, or b"" at the end of the stream. Raises OSError if the connection
        broke.
        """
        if self._buffer or self._has_ended:
            await asyncio.sleep(0)  # Every read yields to the event loop, even if it need not wait.
        while not self._buffer and not self._has_ended:
            if self._paused is not None and not self._paused.is_closing():
                paused, self._paused = self._paused, None
                paused.resume_reading()
                continue
            self._changed.clear()
            await self._changed.wait()
        if not self._buffer and self._failure is not None:
            raise ConnectionError(f"read: {self._failure}")
        piece = bytes(self._buffer[:bytes_max])
        del self._buffer[:bytes_max]
        return piece

    def write(self, data: bytes) -> None:
        """Queues data for sending, without waiting or raising.

        A server may respond without reading the request, so a failure is reported only by a later ``read``.
        """
        if data and not self.has_ended:
            self.transports[-1].write(data)

    def close(self) -> None:
        """Sends TLS's close_notify, if TLS is in use, and closes the socket without waiting for the peer."""
        for transport in reversed(self.transports[1:]):
            transport.close()
        self.transports[0].abort()

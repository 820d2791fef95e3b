"""Writes directly to a socket, to avoid the overhead of the asyncio transport.

Only the bytes that the socket does not accept at once go through the transport's buffer.
"""

import asyncio
import os

from pyconsul.system.windows import IS_WINDOWS


class DirectWriter:
    """A writer that bypasses the transport of a plaintext socket by calling ``os.write``.

    On Windows it always uses the transport, because a socket's number may also be the descriptor of an unrelated file.
    """

    __slots__ = ("_behind", "_file", "_transport")

    def __init__(self, transport: asyncio.Transport) -> None:
        sock = transport.get_extra_info("socket")
        self._transport = transport
        self._file = sock.fileno() if sock is not None and not IS_WINDOWS else -1
        self._behind = self._file < 0
        """Whether writes must go through the transport, usually because it has buffered data that must go out first."""

    def write(self, data: bytes) -> None:
        transport = self._transport
        if self._behind:
            self._behind = self._file < 0 or transport.get_write_buffer_size() > 0
        if not self._behind and not transport.is_closing():
            try:
                sent = os.write(self._file, data)
            except OSError:
                sent = 0  # The socket is full or broken. The transport handles both cases.
            if sent == len(data):
                return
            data = data[sent:]
            self._behind = True
        transport.write(data)

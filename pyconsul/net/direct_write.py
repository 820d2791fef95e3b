"""Writes directly to a socket. Only what it does not accept goes through the transport's buffer, which costs more."""

from __future__ import annotations

import asyncio
import os

from pyconsul.system.windows import IS_WINDOWS


class DirectWriter:
    """Bypasses the transport of a plaintext socket. Not on Windows, where a socket's number may be that of a file."""

    __slots__ = ("_behind", "_file", "_transport")

    def __init__(self, transport: asyncio.Transport) -> None:
        sock = transport.get_extra_info("socket")
        self._transport = transport
        self._file = sock.fileno() if sock is not None and not IS_WINDOWS else -1
        self._behind = self._file < 0
        """The transport has buffered data, which must go out first."""

    def write(self, data: bytes) -> None:
        transport = self._transport
        if self._behind:
            self._behind = self._file < 0 or transport.get_write_buffer_size() > 0
        if not self._behind and not transport.is_closing():
            try:
                sent = os.write(self._file, data)
            except OSError:
                sent = 0  # full, or broken: the transport finds out which
            if sent == len(data):
                return
            data = data[sent:]
            self._behind = True
        transport.write(data)

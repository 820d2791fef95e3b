"""The agent's ends of the pipes to a child process.

The event loop's own will not do. uvloop gives a child sockets, which ``/dev/stdin`` cannot open, and it closes a pipe's
descriptor twice, by when the number may belong to another thread's file.
"""

from __future__ import annotations

import asyncio
import os

READ_BYTES = 65_536


class OutputPipe(asyncio.ReadTransport):
    """Owns the descriptor, and passes what it reads to the protocol."""

    def __init__(self, descriptor: int, protocol: asyncio.Protocol) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._descriptor: int | None = descriptor
        self._protocol = protocol
        os.set_blocking(descriptor, False)
        protocol.connection_made(self)
        self.resume_reading()

    def pause_reading(self) -> None:
        if self._descriptor is not None:
            self._loop.remove_reader(self._descriptor)

    def resume_reading(self) -> None:
        if self._descriptor is not None:
            self._loop.add_reader(self._descriptor, self._read, self._descriptor)

    def _read(self, descriptor: int) -> None:
        try:
            data = os.read(descriptor, READ_BYTES)
        except BlockingIOError:
            return
        if data:
            self._protocol.data_received(data)
        else:
            self.close()

    def close(self) -> None:
        if self._descriptor is not None:
            self.pause_reading()
            os.close(self._descriptor)
            self._descriptor = None
            self._protocol.connection_lost(None)


class InputPipe:
    """Owns the descriptor, and closes it when the data is written. The child need not read it."""

    def __init__(self, descriptor: int, data: bytes) -> None:
        self._loop = asyncio.get_running_loop()
        self._descriptor: int | None = descriptor
        self._unsent = memoryview(data)
        os.set_blocking(descriptor, False)
        self._loop.add_writer(descriptor, self._write, descriptor)

    def _write(self, descriptor: int) -> None:
        try:
            self._unsent = self._unsent[os.write(descriptor, self._unsent) :]
        except BlockingIOError:
            return
        except BrokenPipeError:
            self.close()
        if not self._unsent:
            self.close()

    def close(self) -> None:
        if self._descriptor is not None:
            self._loop.remove_writer(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = None

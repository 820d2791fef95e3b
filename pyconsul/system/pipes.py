"""The agent's ends of the pipes to a child process.

The event loop's own pipe support is unsuitable. uvloop gives the child sockets, which cannot be opened as
``/dev/stdin``. It also closes a pipe's descriptor twice, and by the second time the number may belong to another
thread's file.
"""

import asyncio
import os

READ_BYTES = 65_536


class OutputPipe(asyncio.ReadTransport):
    """A transport that reads a child process's output from a pipe into ``protocol``. It owns the descriptor."""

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
    """Writes ``data`` to a child process's stdin pipe, then closes the descriptor. The child need not read the data."""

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

"""Delivers received data to protocols in time slices, so that many busy sockets cannot block the event loop.

The event loop reads all readable sockets in one iteration, and there may be thousands. Once the time slice is used up,
their data is only queued, which costs little more than the system call. Writes go to the socket at once, so that their
cost falls into the time slice that causes them.
"""

import asyncio
from typing import Any, cast

from pyconsul.net.direct_write import DirectWriter
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

QUEUED_BYTES_MAX = 32 * 1024 * 1024
READ_AHEAD_BYTES = 16 * 1024
"""The queued input above which a connection pauses reading, so that TCP's flow control slows the peer down."""


class QueuedBytes:
    """The total size of the input queued by all connections of a port. Above ``size_max``, new input skips the
    queue.
    """

    def __init__(self) -> None:
        self.size = 0
        self.size_max = QUEUED_BYTES_MAX


class SlicedConnection(asyncio.Protocol, asyncio.Transport):
    """A layer between a socket's transport and the protocol ``above``, which delays input until a time slice is free.

    The attribute ``time_slices`` may be replaced. If it is None, input is delivered immediately.
    """

    def __init__(self, above: asyncio.Protocol, time_slices: TimeSlices, total: QueuedBytes) -> None:
        super().__init__()
        self.time_slices: TimeSlices | None = time_slices
        self._above: asyncio.Protocol | None = above
        self._below: asyncio.Transport
        self._total = total
        self._queued = b""
        self._is_waiting = self._paused_above = self._paused = self._eof = self._lost = False

    # Protocol methods, called by the socket's transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert self._above is not None
        # uvloop's transports have the interface of asyncio's, but are not subclasses.
        self._below = cast(asyncio.Transport, transport)
        self._send = DirectWriter(self._below).write
        self._above.connection_made(self)

    def data_received(self, data: bytes) -> None:
        assert self._above is not None
        time_slices, total = self.time_slices, self._total
        if not self._is_waiting:
            if time_slices is None or not time_slices.is_over() or total.size > total.size_max:
                self._above.data_received(data)
                return
            self._is_waiting = True
            time_slices.later(self._deliver)
        self._queued += data
        total.size += len(data)
        if total.size > total.size_max:
            limit_reached("queued_input_bytes", total.size_max, "connections no longer take turns")
        if len(self._queued) > READ_AHEAD_BYTES or total.size > total.size_max:
            self._set_paused(True)

    def eof_received(self) -> bool:
        self._eof = True
        if not self._is_waiting:
            if self.time_slices is not None and self.time_slices.is_over():
                self._is_waiting = True
                self.time_slices.later(self._deliver)
            else:
                self._deliver()
        return True

    def _deliver(self) -> None:
        data, self._queued, self._is_waiting = self._queued, b"", False
        self._total.size -= len(data)
        above = self._above
        if above is None or self.is_closing():
            return
        try:
            if data:
                above.data_received(data)
            if self._eof and not self.is_closing() and not above.eof_received():
                self.close()
        except Exception as error:  # Abort and report, as the event loop does when a protocol raises.
            self.abort()
            asyncio.get_running_loop().call_exception_handler({"message": "a protocol failed", "exception": error})
        self._set_paused(self._paused_above)

    def pause_writing(self) -> None:
        if self._above is not None:
            self._above.pause_writing()

    def resume_writing(self) -> None:
        if self._above is not None:
            self._above.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        above, self._above, self._lost = self._above, None, True
        assert above is not None
        if self.time_slices is not None and self.time_slices.is_over():
            self.time_slices.later(lambda: above.connection_lost(exc))
        else:
            above.connection_lost(exc)

    def _set_paused(self, paused: bool) -> None:
        if paused != self._paused and not self._eof and not self.is_closing():
            self._paused = paused
            if paused:
                self._below.pause_reading()
            else:
                self._below.resume_reading()

    # Transport methods, called by the wrapped protocol, which may not know yet that the connection is lost

    def write(self, data: Any) -> None:
        if data and not self.is_closing():
            self._send(data)

    def write_eof(self) -> None:
        if not self.is_closing():
            self._below.write_eof()

    def can_write_eof(self) -> bool:
        return self._below.can_write_eof()

    def close(self) -> None:
        self._below.close()

    def abort(self) -> None:
        if not self._lost:
            self._below.abort()

    def is_closing(self) -> bool:
        return self._lost or self._below.is_closing()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default if self._lost and name == "socket" else self._below.get_extra_info(name, default)

    def pause_reading(self) -> None:
        self._paused_above = True
        self._set_paused(True)

    def resume_reading(self) -> None:
        self._paused_above = False
        if not self._is_waiting:
            self._set_paused(False)

    def get_write_buffer_size(self) -> int:
        return 0 if self._lost else self._below.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._below.set_write_buffer_limits(high, low)

"""Tunes TCP for packet loss: limits the retransmission backoff, and reports a connection's unacknowledged data.

Only Linux supports this. On other systems no limit is set, and no data is reported as unacknowledged.
"""

import asyncio
import socket
import struct
import sys
from contextlib import suppress
from typing import NamedTuple

TCP_THIN_LINEAR_TIMEOUTS, TCP_RTO_MAX_MS, TCP_RTO_MIN_US = 16, 44, 45
"""Linux's socket options, for which Python has no names. The last two exist since Linux 6.15."""

LIMITS = {TCP_THIN_LINEAR_TIMEOUTS: 1, TCP_RTO_MAX_MS: 1000, TCP_RTO_MIN_US: 50_000}
"""The socket options that shorten TCP's retransmission timeouts, with their values.

With only a few segments in flight, the first retransmissions come at even intervals. Each timeout lasts from 50 ms to a
second, instead of 200 ms to two minutes. The minimum allows for a peer that delays its acknowledgement by 40 ms.
"""

_TCP_INFO = struct.Struct("24xI28xI88xI")
"""Unpacks ``tcpi_unacked``, ``tcpi_last_ack_recv`` (ms) and ``tcpi_min_rtt`` (µs) from Linux's ``struct tcp_info``."""


class InFlight(NamedTuple):
    """The state of a TCP connection that has unacknowledged data.

    ``size`` is the number of bytes in the kernel's send queue, whether transmitted or not. ``silent_seconds`` is the
    time since the last acknowledgement. ``round_trip_seconds`` is the shortest round trip measured.
    """

    size: int
    silent_seconds: float
    round_trip_seconds: float


def limit_backoff(connection: socket.socket) -> None:
    """Shortens a socket's retransmission timeouts, by setting each option in ``LIMITS`` that the kernel supports."""
    if sys.platform == "linux":
        for option, value in LIMITS.items():
            with suppress(OSError):
                connection.setsockopt(socket.IPPROTO_TCP, option, value)


def in_flight(connection: socket.socket) -> InFlight | None:
    """Returns the state of a socket's unacknowledged data, or None if there is none or the system cannot tell.

    A peer that merely stops reading also gives None, because its host acknowledges all that was transmitted.
    """
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        # The socket may just have been closed, or an older kernel may return a shorter `tcp_info`.
        with suppress(OSError, ValueError, struct.error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            segments, silent_ms, round_trip_us = _TCP_INFO.unpack(info)
            if segments:
                return InFlight(_send_queue_bytes(connection), silent_ms / 1e3, round_trip_us / 1e6)
    return None


def undelivered_bytes(transport: asyncio.WriteTransport) -> int:
    """Returns how many written bytes have not reached the peer's host. The number falls as the peer reads.

    On Linux it includes the kernel's send queue, because the transport's own buffer does not shrink until the kernel
    has room for a megabyte or more. On other systems, only the transport's buffer is counted.
    """
    sock = transport.get_extra_info("socket")
    return transport.get_write_buffer_size() + (0 if sock is None else _send_queue_bytes(sock))


def _send_queue_bytes(connection: socket.socket) -> int:
    if sys.platform == "linux":
        import fcntl
        import termios

        with suppress(OSError, ValueError):  # The socket may just have been closed.
            return int.from_bytes(fcntl.ioctl(connection.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0

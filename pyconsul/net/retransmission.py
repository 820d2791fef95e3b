"""TCP under packet loss: limits the waits between retransmissions, and tells when a connection waits for one.

Only Linux has the means for it. Elsewhere no limit is set, and no connection is seen to wait.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import sys
from contextlib import suppress
from typing import NamedTuple

TCP_THIN_LINEAR_TIMEOUTS, TCP_RTO_MAX_MS, TCP_RTO_MIN_US = 16, 44, 45
"""Linux's socket options, for which Python has no names. The last two exist since Linux 6.15."""

LIMITS = {TCP_THIN_LINEAR_TIMEOUTS: 1, TCP_RTO_MAX_MS: 1000, TCP_RTO_MIN_US: 50_000}
"""The first retransmissions of a few small segments come at even intervals, and each wait lasts from 50 ms to a second,
not from 200 ms to two minutes. A peer may delay its acknowledgement by 40 ms.
"""

_TCP_INFO = struct.Struct("24xI28xI88xI")
"""Of ``struct tcp_info``: ``tcpi_unacked``, ``tcpi_last_ack_recv`` (ms) and ``tcpi_min_rtt`` (µs)."""


class InFlight(NamedTuple):
    """What the peer's host has not acknowledged yet. ``size``: in bytes, with those that wait behind it.

    ``silent_seconds``: since the last acknowledgement. ``round_trip_seconds``: the shortest one that was measured.
    """

    size: int
    silent_seconds: float
    round_trip_seconds: float


def limit_backoff(connection: socket.socket) -> None:
    """Sets those of the ``LIMITS`` that the kernel knows."""
    if sys.platform == "linux":
        for option, value in LIMITS.items():
            with suppress(OSError):
                connection.setsockopt(socket.IPPROTO_TCP, option, value)


def in_flight(connection: socket.socket) -> InFlight | None:
    """None if all that was transmitted is acknowledged, as by the host of a peer that does not read, or if unknown."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError, ValueError, struct.error):  # closed just now, or a kernel that tells less
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            segments, silent_ms, round_trip_us = _TCP_INFO.unpack(info)
            if segments:
                return InFlight(_send_queue_bytes(connection), silent_ms / 1e3, round_trip_us / 1e6)
    return None


def undelivered_bytes(transport: asyncio.WriteTransport) -> int:
    """What was written and has not reached the peer's host. It falls as the peer reads.

    The transport's buffer alone stands still until the kernel has room for a megabyte or more.
    """
    sock = transport.get_extra_info("socket")
    return transport.get_write_buffer_size() + (0 if sock is None else _send_queue_bytes(sock))


def _send_queue_bytes(connection: socket.socket) -> int:
    if sys.platform == "linux":
        import fcntl
        import termios

        with suppress(OSError, ValueError):  # closed just now
            return int.from_bytes(fcntl.ioctl(connection.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0

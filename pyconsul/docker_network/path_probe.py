"""Probes the paths to other hosts with ICMP echo requests of a given size.

Their kernels answer, so it works whichever version of the plugin they run.
"""

import asyncio
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress

from pyconsul.docker_network.announcements import checksum

ECHO_REPLY, ECHO_REQUEST = 0, 8
IP_HEADER_BYTES, ICMP_HEADER_BYTES = 20, 8
SMALL = IP_HEADER_BYTES + ICMP_HEADER_BYTES
ATTEMPTS = 3
WAIT_SECONDS = 0.5
PAUSE_SECONDS = 0.002
"""The pause between echo requests, so that the replies of many hosts do not overflow the socket's buffer."""

Probe = tuple[str, int]
"""An address, and the size of the IP packet."""


async def unanswered(raw: socket.socket, probes: Iterable[Probe]) -> set[Probe]:
    """Sends ICMP echo requests, with retries, and returns the probes that got no reply.

    ``raw`` is a raw ICMP socket, which this function closes.
    """
    waiting = set(probes)

    def receive() -> None:
        with suppress(OSError):  # An OSError means that the socket is drained, or reports an undeliverable request.
            while True:
                packet, (address, _) = raw.recvfrom(65535)
                if len(packet) > IP_HEADER_BYTES and packet[IP_HEADER_BYTES] == ECHO_REPLY:
                    waiting.discard((address, len(packet)))

    loop = asyncio.get_running_loop()
    with raw:
        raw.setblocking(False)
        loop.add_reader(raw, receive)
        try:
            for _ in range(ATTEMPTS):
                for address, size in list(waiting):
                    with suppress(OSError):  # A probe that cannot be sent counts as unanswered.
                        raw.sendto(_echo_request(size), (address, 0))
                    await asyncio.sleep(PAUSE_SECONDS)
                if waiting:
                    await asyncio.sleep(WAIT_SECONDS)
        finally:
            loop.remove_reader(raw)
    return waiting


def _echo_request(size: int) -> bytes:
    """Builds an ICMP echo request for an IP packet of ``size`` bytes. The zero padding does not affect the checksum."""
    header = struct.pack(">BBH", ECHO_REQUEST, 0, checksum(bytes([ECHO_REQUEST, 0])))
    return header.ljust(size - IP_HEADER_BYTES, b"\0")

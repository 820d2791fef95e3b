"""Damages the links between one server and the others. Not every kernel has netem, so a thread carries the packets."""

from __future__ import annotations

import fcntl
import heapq
import os
import random
import select
import socket
import struct
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from compat.sick_servers.hosts import Host, NotInjected
from tests.support.netns import run_ip
from tests.support.wan import DESTINATION, IFF_NO_PI, IFF_TUN, PACKET_BYTES, TUN, TUNSETIFF

QUEUE_S = 0.05
"""A link with a rate drops the packets that would wait longer."""
POLL_S = 0.1


@dataclass
class Direction:
    """What happens to the packets of one direction, and how many it happened to."""

    loss: float = 0.0
    delay_s: float = 0.0
    bytes_per_s: float = float("inf")
    carried: int = 0
    lost: int = 0
    _busy_until: float = 0.0

    def arrival(self, size: int, now: float) -> float | None:
        """When a packet arrives; None if it is lost."""
        if random.random() < self.loss or self._busy_until > now + QUEUE_S:
            self.lost += 1
            return None
        self.carried += 1
        self._busy_until = max(self._busy_until, now) + size / self.bytes_per_s
        return self._busy_until + self.delay_s


def damage(stack: ExitStack, sick: Host, others: Sequence[Host], inward: Direction, outward: Direction) -> None:
    """Until ``stack`` is closed. ``inward`` is the direction to ``sick``."""
    if not os.access(TUN, os.W_OK):
        raise NotInjected(f"this machine has no {TUN}")
    ends = {socket.inet_aton(host.address): _tunnel(stack, host) for host in (sick, *others)}
    directions = {end: outward if to == socket.inet_aton(sick.address) else inward for to, end in ends.items()}
    stop = threading.Event()
    carrier = threading.Thread(target=_carry, args=(ends, directions, stop))
    carrier.start()
    stack.callback(carrier.join)
    stack.callback(stop.set)
    for other in others:
        for one, to in ((sick, other), (other, sick)):
            run_ip("-n", one.namespace, "route", "add", to.address, "dev", "damaged", "src", one.address)


def _tunnel(stack: ExitStack, host: Host) -> int:
    """A descriptor with the packets that the host routes into it. The routes go when it is closed."""
    end = os.open(TUN, os.O_RDWR)
    stack.callback(os.close, end)
    fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", b"damaged", IFF_TUN | IFF_NO_PI))
    run_ip("link", "set", "damaged", "netns", host.namespace)
    run_ip("-n", host.namespace, "link", "set", "damaged", "up")
    return end


def _carry(ends: dict[bytes, int], directions: dict[int, Direction], stop: threading.Event) -> None:
    on_the_way: list[tuple[float, int, bytes]] = []
    while not stop.is_set():
        wait_s = min(POLL_S, max(0.0, on_the_way[0][0] - time.monotonic())) if on_the_way else POLL_S
        for end in select.select(list(directions), [], [], wait_s)[0]:
            packet = os.read(end, PACKET_BYTES)
            if packet[0] >> 4 == 4 and (arrival := directions[end].arrival(len(packet), time.monotonic())):
                heapq.heappush(on_the_way, (arrival, ends[packet[DESTINATION]], packet))
        while on_the_way and on_the_way[0][0] <= time.monotonic():
            os.write(*heapq.heappop(on_the_way)[1:])

"""Links that delay, throttle and lose packets. Not every kernel has netem, so a thread carries the packets.

It gets them from a TUN device, which has no offloading: the kernel cuts them to the MTU first, and never joins them.
"""

import fcntl
import heapq
import os
import random
import select
import socket
import struct
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field

from compat.bench.sick_servers.hosts import Host, NotInjected
from tests.support.netns import run_ip
from tests.support.wan import DESTINATION, IFF_NO_PI, IFF_TUN, PACKET_BYTES, TUN, TUNSETIFF

QUEUE_S = 0.05
"""A link with a rate drops the packets that would wait longer."""
POLL_S = 0.1
TUNNEL = "damaged"
MTU = 1500
SOURCE = slice(12, 16)
"""In a packet of IPv4."""


@dataclass
class Direction:
    """What happens to the packets of one direction, and how many it happened to."""

    loss: float = 0.0
    delay_s: float = 0.0
    bytes_per_s: float = float("inf")
    lost: int = 0
    sizes: Counter[int] = field(default_factory=Counter)
    """The carried packets, by their size."""
    _busy_until: float = 0.0

    @property
    def carried(self) -> int:
        return self.sizes.total()

    def arrival(self, size: int, now: float) -> float | None:
        """When a packet arrives; None if it is lost."""
        if random.random() < self.loss or self._busy_until > now + QUEUE_S:
            self.lost += 1
            return None
        self.sizes[size] += 1
        self._busy_until = max(self._busy_until, now) + size / self.bytes_per_s
        return self._busy_until + self.delay_s


Route = Callable[[int, bytes], tuple[Direction, int]]
"""Takes the descriptor that a packet came from, and the packet. Returns its direction, and the descriptor to go to."""


def damage(stack: ExitStack, sick: Host, others: Sequence[Host], inward: Direction, outward: Direction) -> None:
    """Until ``stack`` is closed. ``inward`` is the direction to ``sick``."""
    ends = {socket.inet_aton(host.address): _tunnel(stack, host.namespace) for host in (sick, *others)}
    directions = {end: outward if to == socket.inet_aton(sick.address) else inward for to, end in ends.items()}
    _start_carrier(stack, list(directions), lambda end, packet: (directions[end], ends[packet[DESTINATION]]))
    for other in others:
        for one, to in ((sick, other), (other, sick)):
            run_ip("-n", one.namespace, "route", "add", to.address, "dev", TUNNEL, "src", one.address)


def shape(
    stack: ExitStack, namespaces: Sequence[str], device: str, new_direction: Callable[[], Direction]
) -> dict[tuple[str, str], Direction]:
    """Carries all IPv4 that arrives at ``device`` in these namespaces, until ``stack`` is closed.

    Returns the directions by source and destination. Each is added with its first packet.
    """
    directions: dict[tuple[str, str], Direction] = defaultdict(new_direction)

    def route(end: int, packet: bytes) -> tuple[Direction, int]:
        return directions[socket.inet_ntoa(packet[SOURCE]), socket.inet_ntoa(packet[DESTINATION])], end

    _start_carrier(stack, [_tunnel(stack, namespace) for namespace in namespaces], route)
    script = f"""
        cd /proc/sys/net/ipv4/conf
        echo 1 | tee {TUNNEL}/accept_local {TUNNEL}/route_localnet
        echo 0 | tee {TUNNEL}/rp_filter all/rp_filter
        ip link set {device} mtu {MTU}
        tc qdisc add dev {device} ingress
        tc filter add dev {device} ingress protocol ip u32 match u32 0 0 action mirred egress redirect dev {TUNNEL}
    """
    for namespace in namespaces:
        run_ip("netns", "exec", namespace, "sh", "-ec", script)
        stack.callback(run_ip, "netns", "exec", namespace, "tc", "qdisc", "del", "dev", device, "ingress")
    return directions


def _tunnel(stack: ExitStack, namespace: str) -> int:
    """A descriptor with the packets that the namespace routes into it. The routes go when it is closed."""
    if not os.access(TUN, os.W_OK):
        raise NotInjected(f"this machine has no {TUN}")
    end, unique_name = os.open(TUN, os.O_RDWR), f"t{os.getpid()}"
    stack.callback(os.close, end)
    fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", unique_name.encode(), IFF_TUN | IFF_NO_PI))
    run_ip("link", "set", unique_name, "netns", namespace)
    run_ip("-n", namespace, "link", "set", unique_name, "name", TUNNEL, "up")
    return end


def _start_carrier(stack: ExitStack, ends: list[int], route: Route) -> None:
    stop = threading.Event()
    carrier = threading.Thread(target=_carry, args=(ends, route, stop))
    carrier.start()
    stack.callback(carrier.join)
    stack.callback(stop.set)


def _carry(ends: list[int], route: Route, stop: threading.Event) -> None:
    on_the_way: list[tuple[float, int, bytes]] = []
    while not stop.is_set():
        wait_s = min(POLL_S, max(0.0, on_the_way[0][0] - time.monotonic())) if on_the_way else POLL_S
        for end in select.select(ends, [], [], wait_s)[0]:
            packet = os.read(end, PACKET_BYTES)
            if packet[0] >> 4 == 4:
                direction, to = route(end, packet)
                if arrival := direction.arrival(len(packet), time.monotonic()):
                    heapq.heappush(on_the_way, (arrival, to, packet))
        while on_the_way and on_the_way[0][0] <= time.monotonic():
            os.write(*heapq.heappop(on_the_way)[1:])

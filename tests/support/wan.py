"""Sites with any number of hosts, and a wide network between them that delays and loses packets.

A site is a bridge and a router in a namespace. This machine has a link of its own into each, for the clients of tests.
Not every kernel has netem: so a thread carries the packets between the sites.
"""

import fcntl
import os
import random
import select
import struct
import threading
from collections import deque
from contextlib import ExitStack
from ipaddress import IPv4Address

from tests.kit.processes import CLOCK
from tests.support.netns import RUNS, remove_abandoned, run_ip

TUN = "/dev/net/tun"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
SITE_ADDRESSES = 64
PACKET_BYTES = 2048
DESTINATION = slice(16, 20)
"""In a packet of IPv4."""


class LocalNetwork:
    """One of up to four, by ``number``. It is removed when ``stack`` is closed."""

    def __init__(self, stack: ExitStack, number: int = 0) -> None:
        remove_abandoned()
        self._stack = stack
        self._run = f"{os.getpid()}x{next(RUNS)}"
        self._used = 2
        self.all_sites = IPv4Address(f"10.232.{os.getpid() % 250}.0")
        self._first = self.all_sites + number * SITE_ADDRESSES
        self.router = self._namespace("r")
        run_ip("-n", self.router, "link", "add", "br0", "type", "bridge")
        _give(f"{self._first + 1}/26", "br0", "-n", self.router)
        run_ip("netns", "exec", self.router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        door = f"s{self._run}"  # names of links have at most 15 letters
        run_ip("link", "add", door, "type", "veth", "peer", "name", "door", "netns", self.router)
        stack.callback(run_ip, "link", "del", door)
        run_ip("-n", self.router, "link", "set", "door", "master", "br0", "up")
        _give(f"{self._first + 2}/26", door)

    def _namespace(self, name: str) -> str:
        namespace = f"pyc{self._run}{name}"
        run_ip("netns", "add", namespace)
        self._stack.callback(run_ip, "netns", "del", namespace)
        run_ip("-n", namespace, "link", "set", "lo", "up")
        return namespace

    def new_host(self) -> tuple[str, str]:
        """Its namespace, and its address."""
        self._used += 1
        host, address, port = self._namespace(f"h{self._used}"), self._first + self._used, f"port{self._used}"
        run_ip("-n", self.router, "link", "add", port, "type", "veth", "peer", "name", "ens33", "netns", host)
        run_ip("-n", self.router, "link", "set", port, "master", "br0", "up")
        _give(f"{address}/26", "ens33", "-n", host)
        run_ip("-n", host, "route", "add", f"{self.all_sites}/24", "via", str(self._first + 1))
        return host, str(address)


def _give(address: str, link: str, *where: str) -> None:
    run_ip(*where, "address", "add", address, "dev", link)
    run_ip(*where, "link", "set", link, "up")


class WideNetwork:
    """Between ``sites``. A packet takes ``delay_s``; ``loss`` is the part that never comes. ``cut_off``: the numbers of
    sites from which and to which none comes."""

    def __init__(self, stack: ExitStack, count: int, delay_s: float, loss: float) -> None:
        self.sites = [LocalNetwork(stack, number) for number in range(count)]
        self.cut_off: set[int] = set()
        self.carried = self.lost = 0
        self._delay_s, self._loss = delay_s, loss
        self._chance = random.Random(1)
        self._ends = [self._end_in(stack, site) for site in self.sites]
        self._stop = threading.Event()
        carrier = threading.Thread(target=self._carry)
        carrier.start()
        stack.callback(carrier.join)
        stack.callback(self._stop.set)

    def _end_in(self, stack: ExitStack, site: LocalNetwork) -> int:
        """A descriptor with the packets that the site has for others."""
        end, link = os.open(TUN, os.O_RDWR), f"w{os.getpid()}"
        stack.callback(os.close, end)
        fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", link.encode(), IFF_TUN | IFF_NO_PI))
        run_ip("link", "set", link, "netns", site.router)
        run_ip("-n", site.router, "link", "set", link, "up")
        run_ip("-n", site.router, "route", "add", f"{site.all_sites}/24", "dev", link)
        return end

    def _carry(self) -> None:
        on_the_way: deque[tuple[float, int, bytes]] = deque()
        while not self._stop.is_set():
            wait_s = max(0.0, on_the_way[0][0] - CLOCK.monotonic()) if on_the_way else self._delay_s
            for end in select.select(self._ends, [], [], wait_s)[0]:
                packet = os.read(end, PACKET_BYTES)
                to = packet[DESTINATION][-1] // SITE_ADDRESSES
                if packet[0] >> 4 != 4 or to >= len(self._ends) or self.cut_off & {to, self._ends.index(end)}:
                    continue
                if self._chance.random() < self._loss:
                    self.lost += 1
                else:
                    on_the_way.append((CLOCK.monotonic() + self._delay_s, self._ends[to], packet))
            while on_the_way and on_the_way[0][0] <= CLOCK.monotonic():
                os.write(*on_the_way.popleft()[1:])
                self.carried += 1

"""A real link: an MTU of 1,500 bytes, no offloading, 20 Mbit/s in each direction, and a round trip of 20 ms."""

import ctypes
import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from compat.bench.sick_servers.links import MTU, Direction, shape
from tests.kit.processes_forking import SERVERS
from tests.support.netns import RUNS, run_ip

BYTES_PER_SECOND = 20_000_000 / 8
ROUND_TRIP_SECONDS = 0.02


class RealLinks:
    """Between any two addresses that reach each other through ``device`` of these namespaces."""

    def __init__(self, stack: ExitStack, namespaces: Sequence[str], device: str) -> None:
        self.directions = shape(
            stack, namespaces, device, lambda: Direction(delay_s=ROUND_TRIP_SECONDS / 2, bytes_per_s=BYTES_PER_SECOND)
        )

    def full_packets(self, destination: str) -> int:
        """How many packets of the MTU's size were carried to an address."""
        return sum(each.sizes[MTU] for (_, to), each in self.directions.copy().items() if to == destination)


@contextmanager
def real_loopback() -> Iterator[RealLinks]:
    """Moves this thread, and all that it starts, to a namespace with real links between the addresses of loopback."""
    namespace = f"pyc{os.getpid()}x{next(RUNS)}lo"
    with ExitStack() as stack:
        run_ip("netns", "add", namespace)
        stack.callback(run_ip, "netns", "del", namespace)
        run_ip("-n", namespace, "link", "set", "lo", "up")
        links = RealLinks(stack, [namespace], "lo")
        stack.callback(_enter, stack.enter_context(Path("/proc/thread-self/ns/net").open("rb")).fileno())
        _enter(stack.enter_context(Path(f"/run/netns/{namespace}").open("rb")).fileno())
        yield links


def _enter(namespace: int) -> None:
    for server in SERVERS:  # they would fork agents in the namespace where they were started
        server.stop()
    if ctypes.CDLL(None, use_errno=True).setns(namespace, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")

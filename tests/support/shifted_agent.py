"""The program ``pyconsul`` with clocks that a test shifts (shifted_clock.py).

The file SHIFT of the environment holds the seconds, as one double; all agents that map it see a change at once. Raft,
gossip and the event loop keep the machine's time, so that nobody seems silent and no request times out. What sleeps on
the event loop between two looks at the clock sleeps less here. Lifetimes are the real ones.
"""

import mmap
import os
import sys
import time
from pathlib import Path
from types import SimpleNamespace

from pyconsul.agent import telemetry
from pyconsul.api.acl import identity_providers
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local import leaf_certificates, services
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding import primary_tokens
from pyconsul.server.connect import ca
from pyconsul.server.leadership import acl_duties, history_retention
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.secondary import primary
from pyconsul.system.clock import SystemClock
from pyconsul.system.retry import RetryPolicy
from pyconsul.telemetry import formats
from pyconsul_cli.main import main

LOOK_SECONDS = 0.2
MACHINE = SimpleNamespace(monotonic=time.monotonic, wall=time.time)

with Path(os.environ["SHIFT"]).open("r+b") as file:
    shift = memoryview(mmap.mmap(file.fileno(), 0)).cast("d")


def replace(owner, name, value):
    assert hasattr(owner, name), f"{owner} has no {name}"
    setattr(owner, name, value)


def keep_machine_time(kind):
    make = kind.__init__

    def unshifted(value):
        return MACHINE if isinstance(value, SystemClock) else value

    def init(self, *arguments, **named):
        make(self, *map(unshifted, arguments), **{name: unshifted(value) for name, value in named.items()})

    kind.__init__ = init


async def dial_near_the_end_of_32_bits(self, dial=RpcClient._dial):
    """The numbers of requests pass a multiple of 2**32 on each connection."""
    self._number = max(self._number, (self._number | 0xFFFFFFFF) - 20)
    await dial(self)


replace(SystemClock, "monotonic", staticmethod(lambda: time.monotonic() + max(0.0, shift[0])))
replace(SystemClock, "wall", staticmethod(lambda: time.time() + shift[0]))
replace(identity_providers, "time", SystemClock)
replace(primary_tokens, "TIMEOUT_SECONDS", 60.0)  # on a busy machine, the down policy would answer
replace(leaf_certificates, "RENEWAL_INTERVAL_SECONDS_MIN", 2.0)
replace(leaf_certificates, "RETRY", RetryPolicy(2.0))
replace(RpcClient, "_dial", dial_near_the_end_of_32_bits)
for each in (RaftLoop, GossipPool):
    keep_machine_time(each)
for module, pause in (
    (acl_duties, "REAP_SECONDS"),
    (history_retention, "CHECK_SECONDS"),
    (ca, "CHECK_SECONDS"),
    (ca, "DUE_SECONDS"),
    (primary, "BLOCKING_SECONDS"),
    (leaf_certificates, "POLL_SECONDS"),
    (services, "REAP_SECONDS"),
    (telemetry, "INTERVAL_SECONDS"),
    (formats, "INTERVAL_SECONDS"),
):
    replace(module, pause, LOOK_SECONDS)
sys.exit(main())

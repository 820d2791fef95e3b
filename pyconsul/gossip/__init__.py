"""Membership, failure detection, events and queries by gossip, in the protocols of Serf and memberlist (SWIM).

The interface is what this package exports, and it may still change. ``GossipCore`` has no IO; ``GossipPool`` in
``pool/`` drives it with sockets, a timer and files. docs/examples/gossip_peer.py shows how to use the pool.
"""

from pyconsul.system.lazy_exports import lazy_exports

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.gossip.context import GossipEvent
    from pyconsul.gossip.core import GossipCore
    from pyconsul.gossip.keyring import Keyring
    from pyconsul.gossip.member import Member
    from pyconsul.gossip.pool.config import GossipConfig
    from pyconsul.gossip.pool.pool import GossipPool
    from pyconsul.gossip.timings import Timings
    from pyconsul.system.clock import SystemClock

__all__ = ["GossipConfig", "GossipCore", "GossipEvent", "GossipPool", "Keyring", "Member", "SystemClock", "Timings"]

__getattr__ = lazy_exports(
    __name__,
    "pyconsul.gossip.context.GossipEvent",
    "pyconsul.gossip.core.GossipCore",
    "pyconsul.gossip.keyring.Keyring",
    "pyconsul.gossip.member.Member",
    "pyconsul.gossip.pool.config.GossipConfig",
    "pyconsul.gossip.pool.pool.GossipPool",
    "pyconsul.gossip.timings.Timings",
    "pyconsul.system.clock.SystemClock",
)

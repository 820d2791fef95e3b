"""Membership, failure detection, events and queries by gossip, in the protocols of Serf and memberlist (SWIM).

The interface is what this package exports, and it may still change. ``GossipCore`` has no IO; ``GossipPool`` in
``pool/`` drives it with sockets, a timer and files. docs/examples/gossip_peer.py shows how to use the pool.
"""

lazy from pyconsul.gossip.context import GossipEvent
lazy from pyconsul.gossip.core import GossipCore
lazy from pyconsul.gossip.keyring import Keyring
lazy from pyconsul.gossip.member import Member
lazy from pyconsul.gossip.pool.config import GossipConfig
lazy from pyconsul.gossip.pool.pool import GossipPool
lazy from pyconsul.gossip.timings import Timings
lazy from pyconsul.system.clock import SystemClock

__all__ = ["GossipConfig", "GossipCore", "GossipEvent", "GossipPool", "Keyring", "Member", "SystemClock", "Timings"]

"""Decides when the servers of a new cluster hold their first election (``-bootstrap-expect``). No IO.

A server that already has a log or a leader never bootstraps.

Any other server decides anew whenever the servers in gossip change. If one of those servers has Raft peers, a cluster
exists, and its leader will add this server. Otherwise several servers may bootstrap at once, which is safe because they
all write the same Raft configuration.
"""

from collections.abc import Sequence
from enum import Enum

import msgspec

from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.tags import ServerInfo


class Wait(msgspec.Struct, frozen=True):
    """The decision to wait, because too few servers are alive. ``missing`` is the number of voters still needed."""

    missing: int


class Obstacle(Enum):
    """The ways in which another server can prevent a bootstrap. Each value is the message for the log."""

    OTHER_EXPECT = (
        "Member has a conflicting expect value. All nodes should expect the same number: "
        "member={server.name} expect={server.expect} ours={expect}"
    )
    FOUNDER = "Member has bootstrap mode. Expect disabled: member={server.name}"
    FAILED_FOUNDER = (
        "Member has bootstrap mode. Expect disabled: member={server.name}. It has failed: start it again, or "
        "give up its data with pyconsul force-leave {server.name}"
    )


class Conflict(msgspec.Struct, frozen=True):
    """The decision not to bootstrap, because the settings of ``server`` contradict this server's ``expect``.

    An operator has to resolve the conflict.
    """

    obstacle: Obstacle
    server: ServerInfo
    expect: int

    @property
    def why(self) -> str:
        """The message for the log."""
        return self.obstacle.value.format(server=self.server, expect=self.expect)


class QueryPeers(msgspec.Struct, frozen=True):
    """The decision to ask each server for its Raft peers, because enough servers are alive.

    If all say that they have no peers, this server bootstraps with ``configuration``.
    """

    configuration: Configuration


Decision = Wait | Conflict | QueryPeers


def decide(expect: int, servers: Sequence[ServerInfo]) -> Decision:
    """Returns the next step of a server with an empty log and the setting ``bootstrap_expect = expect``.

    ``servers`` are the servers of its datacenter, in any status, including itself. leaderless.py explains the decision
    to users.
    """
    alive = {server.id: server for server in servers if server.status == ALIVE}
    for server in alive.values():
        if server.expect not in (0, expect):
            return Conflict(Obstacle.OTHER_EXPECT, server, expect)
        if server.bootstrap:
            return Conflict(Obstacle.FOUNDER, server, expect)
    for server in servers:
        # A server with -bootstrap has a cluster already, and can lead it alone when it returns.
        if server.bootstrap and server.status == FAILED:
            return Conflict(Obstacle.FAILED_FOUNDER, server, expect)
    voters = sum(1 for server in alive.values() if not server.read_replica)
    if voters < expect:
        return Wait(expect - voters)
    return QueryPeers(
        Configuration(
            tuple(Server(id_, each.rpc_address, not each.read_replica) for id_, each in sorted(alive.items()))
        )
    )

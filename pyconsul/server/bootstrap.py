"""Decides when the servers of a new cluster hold their first election (``-bootstrap-expect``). No IO.

A server that already has a log or a leader never bootstraps.

Any other server decides anew whenever the servers in gossip change. If one of them has Raft peers, a cluster exists,
and its leader will add this one. Otherwise several servers may bootstrap at once, because they write the same
configuration.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum

import msgspec

from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.tags import ServerInfo


class Wait(msgspec.Struct, frozen=True):
    """Too few servers are alive: so many voters are ``missing``."""

    missing: int


class Obstacle(Enum):
    """What another server does that prevents a founding. Each value is the message for the log."""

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
    """The settings of ``server`` contradict this server's ``expect``, and an operator has to fix that."""

    obstacle: Obstacle
    server: ServerInfo
    expect: int

    @property
    def why(self) -> str:
        """The message for the log."""
        return self.obstacle.value.format(server=self.server, expect=self.expect)


class QueryPeers(msgspec.Struct, frozen=True):
    """Enough servers are alive. Query each for its Raft peers; if all say that they have none, bootstrap with
    ``configuration``.
    """

    configuration: Configuration


Decision = Wait | Conflict | QueryPeers


def decide(expect: int, servers: Sequence[ServerInfo]) -> Decision:
    """The decision of a server with an empty log and ``bootstrap_expect = expect``. leaderless.py explains it to users.

    ``servers``: those of its datacenter, in any status, including this one.
    """
    alive = {server.id: server for server in servers if server.status == ALIVE}
    for server in alive.values():
        if server.expect not in (0, expect):
            return Conflict(Obstacle.OTHER_EXPECT, server, expect)
        if server.bootstrap:
            return Conflict(Obstacle.FOUNDER, server, expect)
    for server in servers:
        if server.bootstrap and server.status == FAILED:  # it has a cluster, and needs no other server to lead it
            return Conflict(Obstacle.FAILED_FOUNDER, server, expect)
    voters = sum(1 for server in alive.values() if not server.read_replica)
    if voters < expect:
        return Wait(expect - voters)
    return QueryPeers(
        Configuration(
            tuple(Server(id_, each.rpc_address, not each.read_replica) for id_, each in sorted(alive.items()))
        )
    )

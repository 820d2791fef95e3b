"""Decides when the servers of a new cluster hold their first election (``-bootstrap-expect``). No IO.

A server that already has a log or a leader never bootstraps.

Any other server decides anew whenever the servers in gossip change. If one of them has Raft peers, a cluster exists,
and its leader will add this one. Otherwise several servers may bootstrap at once, because they write the same
configuration.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.tags import ServerInfo


class Wait(msgspec.Struct, frozen=True):
    """Not yet. ``why`` goes to the log."""

    why: str


class Conflict(msgspec.Struct, frozen=True):
    """The servers' settings contradict each other, and an operator has to fix that."""

    why: str


class QueryPeers(msgspec.Struct, frozen=True):
    """Enough servers are alive. Query each for its Raft peers; if all say that they have none, bootstrap with
    ``configuration``.
    """

    configuration: Configuration


Decision = Wait | Conflict | QueryPeers


def decide(expect: int, datacenter: str, servers: Sequence[ServerInfo]) -> Decision:
    """The decision of a server with an empty log and ``bootstrap_expect = expect``.

    ``servers``: all members that are servers, in any status, including this one.
    """
    same = [server for server in servers if server.datacenter == datacenter]
    alive = {server.id: server for server in same if server.status == ALIVE}
    for server in alive.values():
        if server.expect not in (0, expect):
            return Conflict(
                f"Member has a conflicting expect value. All nodes should expect the same number: "
                f"member={server.name} expect={server.expect} ours={expect}"
            )
        if server.bootstrap:
            return Conflict(f"Member has bootstrap mode. Expect disabled: member={server.name}")
    for server in same:
        if server.bootstrap and server.status == FAILED:  # it has a cluster, and needs no other server to lead it
            return Conflict(
                f"Member has bootstrap mode. Expect disabled: member={server.name}. It has failed: start it again, or "
                f"give up its data with pyconsul force-leave {server.name}"
            )
    voters = sum(1 for server in alive.values() if not server.read_replica)
    if voters < expect:
        return Wait(f"{voters} of {expect} expected servers are known")
    return QueryPeers(
        Configuration(
            tuple(Server(id_, each.rpc_address, not each.read_replica) for id_, each in sorted(alive.items()))
        )
    )

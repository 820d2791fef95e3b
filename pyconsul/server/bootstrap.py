"""Decides when the servers of a new cluster hold their first election (``-bootstrap-expect``). No IO.

A server that already has a log or a leader never bootstraps.

Any other server decides anew at each join. If one of the expected servers has Raft peers, a cluster exists, and its
leader will add this one. Otherwise several servers may bootstrap at once, because they write the same configuration.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.tags import ServerInfo


class Wait(msgspec.Struct, frozen=True):
    """Not yet. ``why`` goes to the log."""

    why: str


class Conflict(msgspec.Struct, frozen=True):
    """The servers' settings contradict each other, and an operator has to fix that. Checked again after the next
    join.
    """

    why: str


class QueryPeers(msgspec.Struct, frozen=True):
    """Enough servers are known. Query each for its Raft peers; if none has any, bootstrap with ``configuration``."""

    configuration: Configuration


Decision = Wait | Conflict | QueryPeers


def decide(expect: int, datacenter: str, servers: Sequence[ServerInfo]) -> Decision:
    """The decision of a server with an empty log and ``bootstrap_expect = expect``.

    ``servers``: all members that are servers, in any status, including this one.
    """
    same = [server for server in servers if server.datacenter == datacenter]
    for server in same:
        if server.expect not in (0, expect):
            return Conflict(
                f"Member has a conflicting expect value. All nodes should expect the same number: "
                f"member={server.name} expect={server.expect} ours={expect}"
            )
        if server.bootstrap:
            return Conflict(f"Member has bootstrap mode. Expect disabled: member={server.name}")
    voters = sum(1 for server in same if not server.read_replica)
    if voters < expect:
        return Wait(f"{voters} of {expect} expected servers are known")
    return QueryPeers(
        Configuration(
            tuple(
                Server(server.id, server.rpc_address, not server.read_replica)
                for server in sorted(same, key=lambda each: each.id)
            )
        )
    )

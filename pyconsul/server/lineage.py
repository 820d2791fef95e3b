"""Tells the servers of another cluster from former members of this one. No IO.

Raft takes two entries with the same term and index for the same, and all clusters begin with the same terms. So two
clusters must exchange no Raft message. Node IDs do not tell them apart: a server may keep its ID when it loses its log.
Design: docs/design/raft.md, "Two clusters".
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import msgspec

from pyconsul.raft.quorum import majority

TERM_GAP = 1000
"""A recovery with ``peers.json`` skips at least this many terms."""


class Lineage(msgspec.Struct, array_like=True, frozen=True):
    """What a server tells of its cluster. Servers are named by their IDs.

    ``origin``: that of its timeline (state/changes/timeline.py); empty if it has none, or is too old to tell.
    """

    id: str
    peers: list[str]
    voters: list[str]
    leader: str = ""
    origin: str = ""
    last_term: int = 0
    may_have_lost_origin: bool = False

    @property
    def is_new(self) -> bool:
        return not (self.peers or self.leader)


def may_lead(leader: Lineage, follower: Lineage) -> bool:
    """Whether the two have the same log. Where origins cannot tell, a common peer is taken as the sign."""
    if leader.origin and leader.origin == follower.origin:
        return True
    may_be_recovered = leader.last_term >= follower.last_term + TERM_GAP  # which begins another origin
    if leader.origin and follower.origin and not (may_be_recovered or leader.may_have_lost_origin):
        return False
    return not set(leader.peers).isdisjoint(follower.peers)


def can_elect(server: Lineage, outsiders: Collection[str]) -> bool:
    """Whether the server's cluster has a leader, or a majority of its voters among the ``outsiders``."""
    return bool(server.leader) or sum(voter in outsiders for voter in server.voters) >= majority(len(server.voters))


def foreign_servers(leader: Lineage, answers: Sequence[Lineage], outsiders: Collection[str]) -> list[Lineage]:
    """Those of the ``answers`` that belong to another cluster.

    ``outsiders``: the alive servers that are not in the leader's configuration, and are not known to be new.
    """
    # A former member may know none of the present ones, but another former member that does.
    former = [each.id for each in answers if may_lead(leader, each)]
    widened = msgspec.structs.replace(leader, peers=[*leader.peers, *former])

    def is_foreign(server: Lineage) -> bool:
        if server.leader and server.leader not in leader.peers:
            return True
        has_other_origin = bool(leader.origin and server.origin) and leader.origin != server.origin
        return not may_lead(widened, server) or (has_other_origin and can_elect(server, outsiders))

    return [each for each in answers if not each.is_new and is_foreign(each)]

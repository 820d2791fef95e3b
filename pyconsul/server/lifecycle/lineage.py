"""Tells the servers of another cluster from former members of this cluster. No IO.

Raft treats two entries with the same term and index as equal, and all clusters begin with the same terms. So two
clusters must exchange no Raft message. Node IDs do not tell clusters apart: a server may keep its ID when it loses its
log. See "Two clusters" and "After a recovery" in docs/design/server-life.md.
"""

from collections.abc import Collection, Sequence

import msgspec

from pyconsul.raft.quorum import majority
from pyconsul.storage.terms import TERM_GAP


class Lineage(msgspec.Struct, array_like=True, frozen=True):
    """What a server says about the cluster that it belongs to. All servers are named by their IDs.

    - ``origin`` is the prefix of the server's timeline ID (state/changes/timeline.py). A bootstrap or a recovery begins
      a new origin. It is empty if the server has no timeline.
    - ``last_term`` is the term of the server's last entry, or of its recovery if no entry has followed the recovery.
    - ``may_have_lost_origin`` says that a restore by a version before 0.6.0 may have changed the origin.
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


def _have_same_origin(one: Lineage, other: Lineage) -> bool:
    return bool(one.origin) and one.origin == other.origin


def is_recovered_since(later: Lineage, earlier: Lineage) -> bool:
    """Returns whether ``later`` has both signs of a recovery that ``earlier`` missed: a gap in terms, a new origin."""
    return 0 < earlier.last_term <= later.last_term - TERM_GAP and not _have_same_origin(later, earlier)


def quorum_without(own: Lineage, left_out: Sequence[Lineage]) -> list[str]:
    """Returns the IDs of the servers that a recovery of ``own`` would leave out, if they have a quorum, or else none.

    ``left_out`` are the lineages of those that have answered. Only servers of the same cluster count. Their leader is
    usually no evidence, because it may have lost its quorum a moment ago.
    """
    if own.origin:
        ids = [each.id for each in left_out if _have_same_origin(own, each)]
        return ids if can_elect(own, ids) else []
    # An unfinished recovery has erased the origin, and has replaced the voters by which a majority could be counted.
    return [each.id for each in left_out if each.leader and own.id in each.peers and not is_recovered_since(each, own)]


def are_split_by_recovery(one: Lineage, other: Lineage) -> bool:
    """Returns whether two servers belong to two working clusters, of which one was recovered without the other server.

    Both clusters may have been recovered. Lineages cannot tell whether the two clusters ever were one.
    """
    earlier, later = sorted((one, other), key=lambda each: each.last_term)
    if not (earlier.leader and later.leader) or later.last_term < TERM_GAP or earlier.id in later.peers:
        return False
    if earlier.origin and later.origin:
        return earlier.origin != later.origin
    return earlier.leader not in later.peers


def may_lead(leader: Lineage, follower: Lineage) -> bool:
    """Returns whether ``leader`` may lead ``follower``: whether their logs belong to the same cluster.

    Where the origins cannot tell, a common peer is taken as the sign.
    """
    if _have_same_origin(leader, follower):
        return True
    if is_recovered_since(follower, leader):
        return False  # Any reply would give the recovery's term to the old cluster, and so close the gap in terms.
    if leader.origin and follower.origin and not (is_recovered_since(leader, follower) or leader.may_have_lost_origin):
        return False
    return not set(leader.peers).isdisjoint(follower.peers)


def can_elect(server: Lineage, outsiders: Collection[str]) -> bool:
    """Returns whether the server's cluster has a leader, or a majority of its voters among the ``outsiders``."""
    return bool(server.leader) or sum(voter in outsiders for voter in server.voters) >= majority(len(server.voters))


def foreign_servers(leader: Lineage, answers: Sequence[Lineage], outsiders: Collection[str]) -> list[Lineage]:
    """Returns the lineages among ``answers`` that belong to a cluster other than the leader's.

    ``outsiders`` are the IDs of the alive servers that are not in the leader's configuration, and are not known to be
    new.
    """
    # A former member may know no present member, but know another former member that does.
    former = [each.id for each in answers if may_lead(leader, each)]
    widened = msgspec.structs.replace(leader, peers=[*leader.peers, *former])

    def is_foreign(server: Lineage) -> bool:
        if server.leader and server.leader not in leader.peers:
            return True
        has_other_origin = bool(leader.origin and server.origin) and leader.origin != server.origin
        # A recovery is also recognized by its terms, because the new origin may not be set yet.
        has_parted = has_other_origin or is_recovered_since(leader, server)
        return not may_lead(widened, server) or (has_parted and can_elect(server, outsiders))

    return [each for each in answers if not each.is_new and is_foreign(each)]

"""The roles that a server can have in Raft.

The transitions, with the sections of the Raft dissertation:

- Follower to precandidate: it heard no leader for an election timeout, and ``may_campaign`` allows it (3.4, 9.6).
  A candidate whose election times out starts over in the same way. Without ``pre_vote``, both become candidates.
- Precandidate to candidate: a majority would vote for it. It increases the term, and votes for itself.
- Follower to candidate: the leader has sent TimeoutNow (3.10).
- Candidate to leader: a majority has voted for it. It appends a no-op entry of its term (3.6.2, 6.4).
  Late votes also elect a former candidate that is still in that term.
- Leader to candidate: it wants back the lease that it gave up for a failed transfer.
- Precandidate or candidate to follower: a majority refuses, this term has a leader, or it supports a rival.
- Leader to follower: no majority replied for ``election_ticks`` and ``check_quorum`` is on (6.2), or its own removal or
  demotion is committed (4.2.2).
- Any role to follower: a message has a later term. This does not apply to pre-vote requests and granted pre-votes, nor
  to a vote request that is ignored because a leader is alive (4.2.3).
"""

from enum import StrEnum


class RaftRole(StrEnum):
    """The role of a server in Raft.

    A precandidate asks whether it would win an election, and a candidate holds one. Neither knows a leader.
    """

    FOLLOWER = "follower"
    PRECANDIDATE = "precandidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


LEADER = RaftRole.LEADER
"""An alias for hot paths: looking up an enum member costs ten times as much."""

CAMPAIGNING = (RaftRole.PRECANDIDATE, RaftRole.CANDIDATE)

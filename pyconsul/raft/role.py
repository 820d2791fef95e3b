"""The roles of a server."""

from __future__ import annotations

from enum import StrEnum


class RaftRole(StrEnum):
    """A precandidate asks whether it would win an election; a candidate holds one. Neither knows a leader."""

    FOLLOWER = "follower"
    PRECANDIDATE = "precandidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


LEADER = RaftRole.LEADER
"""An alias for hot paths: looking up an enum member costs ten times as much."""

CAMPAIGNING = (RaftRole.PRECANDIDATE, RaftRole.CANDIDATE)

"""Majority arithmetic for elections, commits and heartbeat rounds."""

from collections.abc import Iterable, Mapping
from enum import Enum


class VoteOutcome(Enum):
    """The result of a vote so far."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority(voters: int) -> int:
    """Returns how many of ``voters`` servers make a majority."""
    return voters // 2 + 1


def reached(values: Iterable[int]) -> int:
    """Returns the largest number that a majority of the values has reached, or 0 if there are no values.

    There is one value per voter: for example its last stored index, or the latest round it replied to.
    """
    ordered = sorted(values)
    return ordered[(len(ordered) - 1) // 2] if ordered else 0


def outcome(voters: Iterable[str], votes: Mapping[str, bool]) -> VoteOutcome:
    """Returns whether an election is won, lost or still open. Only ``voters`` count; without any, it is lost."""
    total = granted = refused = 0
    for voter in voters:
        total += 1
        vote = votes.get(voter)
        if vote is True:
            granted += 1
        elif vote is False:
            refused += 1
    needed = majority(total)
    if total and granted >= needed:
        return VoteOutcome.WON
    if total - refused < needed:
        return VoteOutcome.LOST
    return VoteOutcome.PENDING

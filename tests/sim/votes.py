"""Who voted for whom: a server votes once in a term, and knows it after a restart (Raft dissertation, section 3.4)."""

from pyconsul.raft.messages import AnyMessage, VoteReply, VoteRequest
from tests.sim.runtime import Violation


class Votes:
    """All votes that left their server, by term and voter. Raises Violation."""

    def __init__(self) -> None:
        self._given: dict[tuple[int, str], str] = {}
        self._lost: dict[str, int] = {}

    def sent(self, message: AnyMessage) -> None:
        """A candidate's question is its vote for itself."""
        if isinstance(message, VoteReply) and message.granted:
            self._vote(message.term, message.sender, message.to)
        elif isinstance(message, VoteRequest):
            self._vote(message.term, message.sender, message.sender)

    def remembers(self, voter: str, term: int, vote: str) -> None:
        """A server that was restarted in ``term`` knows its vote of that term, and has given none in a later one."""
        for (voted_in, who), given in self._given.items():
            is_binding = who == voter and voted_in >= term and voted_in > self._lost.get(voter, 0)
            if is_binding and (term, vote) != (voted_in, given):
                raise Violation(f"{voter} voted for {given} in term {voted_in} and remembers {vote!r} in term {term}")

    def loses_disk(self, voter: str, term: int) -> None:
        """Its votes up to ``term`` are forgotten. It must not give others all the same."""
        self._lost[voter] = term

    def _vote(self, term: int, voter: str, candidate: str) -> None:
        other = self._given.setdefault((term, voter), candidate)
        if other != candidate:
            raise Violation(f"{voter} votes for {candidate} in term {term} and voted for {other}")

"""The work that a server has in progress: proposals, reads, a transfer of leadership, an incoming snapshot."""

from collections import deque
from typing import NamedTuple

from pyconsul.errors import OverloadedError
from pyconsul.raft.messages import SnapshotChunk
from pyconsul.system.clock import Random


class Uncommitted:
    """A running total of the bytes that the leader has proposed and not yet committed."""

    __slots__ = ("_proposals", "size")

    def __init__(self) -> None:
        self.size = 0
        self._proposals: deque[tuple[int, int]] = deque()

    def add(self, last_index: int, size: int, limit: int) -> None:
        """Adds the size of a proposal, or raises OverloadedError if the total would exceed ``limit``.

        If nothing else is waiting, a proposal of any size is accepted.
        """
        if self.size and self.size + size > limit:
            raise OverloadedError(f"{self.size} bytes wait to be committed")
        self.size += size
        self._proposals.append((last_index, size))

    def committed(self, index: int) -> None:
        proposals = self._proposals
        while proposals and proposals[0][0] <= index:
            self.size -= proposals.popleft()[1]


class Rounds:
    """The numbered heartbeat rounds by which a quorum confirms the leader in this term (see on_read.py).

    ``begun`` has the number and the start tick of each unconfirmed round, oldest first.
    """

    __slots__ = ("begun", "confirmed", "confirmed_tick", "newest")

    # How many unconfirmed rounds are remembered. The limit is reached only if a leader stays in office although no
    # quorum replies, for example without check-quorum. Dropping old rounds is harmless.
    LIMIT = 1024

    def __init__(self) -> None:
        self.newest = 0
        self.confirmed = 0
        self.confirmed_tick: int | None = None
        self.begun: deque[tuple[int, int]] = deque(maxlen=self.LIMIT)

    def begin(self, tick: int) -> int:
        self.newest += 1
        self.begun.append((self.newest, tick))
        return self.newest

    def confirm(self, number: int) -> None:
        self.confirmed = number
        begun = self.begun
        while begun and begun[0][0] <= number:
            self.confirmed_tick = begun.popleft()[1]


class SharedRound(NamedTuple):
    """A group of reads that all get ``read_index`` once a quorum confirms the round ``number``, begun at ``tick``."""

    number: int
    tick: int
    read_index: int
    requests: list[tuple[str, int]]


class LeaderReads:
    """The requests for a read index that are pending at the leader.

    Each request is a pair of the requester's ID (empty for this server) and its context. Those in ``leased`` may be
    answered from the lease, those in ``waiting`` need a heartbeat round, and those in ``sharing`` have one in progress.
    """

    __slots__ = ("leased", "sharing", "waiting")

    def __init__(self) -> None:
        self.leased: list[tuple[str, int]] = []
        self.waiting: list[tuple[str, int]] = []
        self.sharing: deque[SharedRound] = deque()

    def __len__(self) -> int:
        count = len(self.leased) + len(self.waiting)
        for shared in self.sharing:
            count += len(shared.requests)
        return count

    def take_all(self) -> list[tuple[str, int]]:
        """Removes and returns all requests."""
        taken = [request for shared in self.sharing for request in shared.requests] + self.waiting + self.leased
        self.leased = []
        self.waiting = []
        self.sharing.clear()
        return taken


class SentRequest:
    """A follower's unanswered request for one read index for all reads in ``contexts``, first sent at ``tick``."""

    __slots__ = ("attempts", "contexts", "lease", "tick")

    def __init__(self, contexts: list[int], lease: bool, tick: int) -> None:
        self.contexts = contexts
        self.lease = lease
        self.tick = tick
        self.attempts = 0


class FollowerReads:
    """The reads for which a follower needs a read index from the leader.

    ``waiting`` and ``leased`` have the reads that were not sent yet; for the latter, the leader's lease is enough.
    ``inflight`` has the sent requests by number. The numbers start at random, so that a reply to a request from before
    a restart is not mistaken for a new one.
    """

    __slots__ = ("inflight", "leased", "number", "waiting")

    def __init__(self, random: Random) -> None:
        self.leased: list[int] = []
        self.waiting: list[int] = []
        self.inflight: dict[int, SentRequest] = {}
        self.number = random.getrandbits(40) << 20

    def __len__(self) -> int:
        unsent = len(self.waiting) + len(self.leased)
        return unsent + sum(len(request.contexts) for request in self.inflight.values())

    def take_all(self) -> list[int]:
        """Removes all requests, and returns their contexts."""
        sent = [context for request in self.inflight.values() for context in request.contexts]
        taken = sent + self.waiting + self.leased
        self.inflight = {}
        self.leased = []
        self.waiting = []
        return taken


class Candidacy:
    """This server's election in its current term.

    ``votes`` maps each voter that has replied to whether it granted its vote. Replies count only before the tick
    ``deadline``.
    """

    __slots__ = ("deadline", "votes")

    def __init__(self, votes: dict[str, bool], deadline: int) -> None:
        self.votes = votes
        self.deadline = deadline


class Transfer:
    """A leadership transfer in progress.

    ``to`` is the target: the leader itself if it prepares to stand for the next term. The transfer is aborted at the
    tick ``deadline``. ``sent_tick`` is the tick at which TimeoutNow was last sent, or -1.
    """

    __slots__ = ("deadline", "sent_tick", "to")

    def __init__(self, to: str, deadline: int) -> None:
        self.to = to
        self.deadline = deadline
        self.sent_tick = -1


class Incoming:
    """A snapshot that is being received. ``next_offset``: bytes received. ``complete``: the driver is installing it.

    A transfer is only continued for the same sender, metadata and size.
    """

    __slots__ = ("complete", "meta", "next_offset", "sender", "total")

    def __init__(self, chunk: SnapshotChunk) -> None:
        self.sender = chunk.sender
        self.meta = chunk.meta
        self.total = chunk.total
        self.next_offset = 0
        self.complete = False

    def continues(self, chunk: SnapshotChunk) -> bool:
        return self.sender == chunk.sender and self.meta == chunk.meta and self.total == chunk.total


class Backoff:
    """Exponential backoff before a follower accepts a snapshot again, after a corrupt one or a full disk.

    The pause begins at one election timeout, and doubles up to ``DOUBLED_MAX`` of them.
    """

    __slots__ = ("pause", "tick")

    DOUBLED_MAX = 64

    def __init__(self) -> None:
        self.tick = 0
        self.pause = 0

    def defer(self, now: int, shortest: int) -> None:
        self.pause = min(max(2 * self.pause, shortest), self.DOUBLED_MAX * shortest)
        self.tick = now + self.pause

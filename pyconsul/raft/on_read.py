"""Reads: rounds of confirmation, the leader's lease, and read indexes (Raft dissertation, section 6.4).

A round is a number that every append message carries and every reply repeats. When a majority has replied to round r,
nobody else can have been the leader when round r began. Heartbeats and pending reads start new rounds.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from pyconsul.raft.messages import ReadIndexReply, ReadIndexRequest, ReadState
from pyconsul.raft.progress import Progress
from pyconsul.raft.role import RaftRole
from pyconsul.system.clock import Random

if TYPE_CHECKING:
    from pyconsul.raft.core import Raft

ATTEMPTS = 10
"""A follower sends a request this often, once per election timeout, before it gives up."""


class Rounds:
    """The leader's rounds in this term. ``begun``: (round, tick of its start) of the unconfirmed ones, oldest first."""

    __slots__ = ("begun", "confirmed", "confirmed_tick", "newest")

    # Only reached without check-quorum, when no follower replies; dropping old rounds is harmless.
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


class LeaderReads:
    """Read requests at the leader, each as (requesting server, or empty for this one; context).

    ``waiting`` ones have no round yet. ``sharing`` ones share ``round`` and the read index ``index``. ``leased`` ones
    accept the lease as proof.
    """

    __slots__ = ("index", "leased", "round", "sharing", "waiting")

    def __init__(self) -> None:
        self.leased: list[tuple[str, int]] = []
        self.waiting: list[tuple[str, int]] = []
        self.sharing: list[tuple[str, int]] = []
        self.round = 0
        self.index = 0

    def __len__(self) -> int:
        return len(self.leased) + len(self.waiting) + len(self.sharing)

    def fail(self, raft: Raft) -> None:
        """Refuses all requests, because leadership has ended."""
        for requester, context in self.sharing + self.waiting + self.leased:
            answer(raft, requester, context, 0)
        self.leased = []
        self.waiting = []
        self.sharing = []


class SentRequest:
    """A follower's request for a read index, which all ``contexts`` share. ``tick``: when it was first sent."""

    __slots__ = ("attempts", "contexts", "lease", "tick")

    def __init__(self, contexts: list[int], lease: bool, tick: int) -> None:
        self.contexts = contexts
        self.lease = lease
        self.tick = tick
        self.attempts = 0


class FollowerReads:
    """Read requests at a follower.

    ``waiting``: not sent yet. ``leased``: those that accept the leader's lease. ``inflight``: sent, by request number.
    The numbers start at random, so that a reply to a request from before a restart is not mistaken for a new one.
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

    def fail(self, raft: Raft) -> None:
        """Refuses all requests, because the leader changed."""
        for request in self.inflight.values():
            raft.read_states += [ReadState(context, 0) for context in request.contexts]
        raft.read_states += [ReadState(context, 0) for context in self.waiting + self.leased]
        self.inflight = {}
        self.leased = []
        self.waiting = []


def answer(raft: Raft, requester: str, context: int, index: int) -> None:
    if requester:
        raft.messages.append(ReadIndexReply(raft.id, requester, raft.term, context, index))
    else:
        raft.read_states.append(ReadState(context, index))


def ask(raft: Raft, context: int, lease: bool) -> None:
    """Adds a request from this server's own clients."""
    limit = raft.config.max_pending_reads
    if raft.role is RaftRole.LEADER and len(raft.reads) < limit:
        reads = raft.reads
        (reads.leased if lease else reads.waiting).append(("", context))
    elif raft.role is RaftRole.FOLLOWER and raft.leader_id and len(raft.follower_reads) < limit:
        forwarded = raft.follower_reads
        (forwarded.leased if lease else forwarded.waiting).append(context)
    else:
        raft.read_states.append(ReadState(context, 0))


def answer_leased(raft: Raft) -> None:
    """Answers requests that accept the lease, if it is valid. Otherwise they take part in a round."""
    reads = raft.reads
    if reads.leased and raft.has_lease():
        leased, reads.leased = reads.leased, []
        for requester, context in leased:
            answer(raft, requester, context, raft.log.commit)


def start_round(raft: Raft) -> None:
    """Starts a round, which ``flush`` of on_append.py sends. A single server is its own majority."""
    raft.rounds.begin(raft.ticks)
    count_round(raft)


def share_round(raft: Raft) -> None:
    """Starts a round for all waiting requests, unless one is in progress.

    Until an entry of this term is committed, the leader does not know the commit index, and requests must wait.
    """
    reads = raft.reads
    if reads.leased:
        # The lease was not confirmed in time for these, so they need a round.
        reads.waiting += reads.leased
        reads.leased = []
    if reads.waiting and not reads.sharing and raft.log.commit >= raft.noop_index:
        reads.sharing, reads.waiting = reads.waiting, []
        reads.index = raft.log.commit
        reads.round = raft.rounds.newest + 1
        start_round(raft)


def on_round_reply(raft: Raft, peer: Progress, number: int) -> None:
    """Handles a reply to an append message of this round."""
    if number > peer.acked_round:
        peer.acked_round = number
        if number > raft.rounds.confirmed:
            count_round(raft)


def count_round(raft: Raft) -> None:
    rounds = raft.rounds
    confirmed = raft.majority_of(lambda peer: peer.acked_round, rounds.newest)
    if confirmed > rounds.confirmed:
        rounds.confirm(confirmed)
    reads = raft.reads
    if reads.sharing and rounds.confirmed >= reads.round:
        for requester, context in reads.sharing:
            answer(raft, requester, context, reads.index)
        reads.sharing = []


def on_read_index_request(raft: Raft, message: ReadIndexRequest) -> None:
    if raft.role is RaftRole.LEADER and len(raft.reads) < raft.config.max_pending_reads:
        reads = raft.reads
        (reads.leased if message.lease else reads.waiting).append((message.sender, message.context))
    else:
        answer(raft, message.sender, message.context, 0)


def on_read_index_reply(raft: Raft, message: ReadIndexReply) -> None:
    request = raft.follower_reads.inflight.pop(message.context, None)
    if request is None:
        return
    if message.index:
        # A read index is an entry of the leader's own term. It may arrive before any entry was compared.
        raft.log.check_against_leader(message.index, message.term)
    raft.read_states += [ReadState(context, message.index) for context in request.contexts]


def flush(raft: Raft) -> None:
    """Sends all waiting requests to the leader, as one message of each kind."""
    reads = raft.follower_reads
    if reads.waiting:
        _forward_to_leader(raft, reads.waiting, False)
        reads.waiting = []
    if reads.leased:
        _forward_to_leader(raft, reads.leased, True)
        reads.leased = []


def _forward_to_leader(raft: Raft, contexts: list[int], lease: bool) -> None:
    reads = raft.follower_reads
    reads.number += 1
    request = reads.inflight[reads.number] = SentRequest(contexts, lease, raft.ticks)
    _send(raft, reads.number, request)


def _send(raft: Raft, number: int, request: SentRequest) -> None:
    request.attempts += 1
    raft.messages.append(ReadIndexRequest(raft.id, raft.leader_id, raft.term, number, request.lease))


def retry(raft: Raft) -> None:
    """Repeats requests that got no reply within an election timeout, and at last refuses them.

    The reply may be lost, or only late. Any copy was sent after its reads began, so the reply to any copy counts.
    """
    inflight = raft.follower_reads.inflight
    for number, request in list(inflight.items()):
        if raft.ticks - request.tick < request.attempts * raft.config.election_ticks:
            continue
        if request.attempts < ATTEMPTS:
            _send(raft, number, request)
        else:
            del inflight[number]
            raft.read_states += [ReadState(context, 0) for context in request.contexts]

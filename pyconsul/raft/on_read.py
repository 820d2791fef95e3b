"""Confirms leadership for reads, by a heartbeat round or by the leader's lease (Raft dissertation, section 6.4).

A round is a number that every append message carries and every reply repeats. When a majority has replied to round r,
no leader of a later term can have existed when round r began. Heartbeats and pending reads start new rounds.
"""

from pyconsul.raft.messages import ReadIndexReply, ReadIndexRequest, ReadState
from pyconsul.raft.pending import SentRequest, SharedRound
from pyconsul.raft.progress import Progress
from pyconsul.raft.role import RaftRole
from pyconsul.raft.state import RaftState

ATTEMPTS = 10
"""How many times a follower sends a request for a read index, once per election timeout, before it gives up."""


def ask(raft: RaftState, context: int, lease: bool) -> None:
    """Queues this server's own request for a read index, or refuses it if there is no leader or the queue is full."""
    limit = raft.config.max_pending_reads
    if raft.role is RaftRole.LEADER and len(raft.reads) < limit:
        reads = raft.reads
        (reads.leased if lease else reads.waiting).append(("", context))
    elif raft.role is RaftRole.FOLLOWER and raft.leader_id and len(raft.follower_reads) < limit:
        forwarded = raft.follower_reads
        (forwarded.leased if lease else forwarded.waiting).append(context)
    else:
        raft.read_states.append(ReadState(context, 0))


def answer_leased(raft: RaftState, due_ticks: int) -> None:
    """Answers the reads for which the leader's lease is enough. If the lease is not valid, they wait for a round."""
    reads = raft.reads
    if reads.leased and raft.has_lease(due_ticks):
        leased, reads.leased = reads.leased, []
        for requester, context in leased:
            raft.answer_read(requester, context, raft.log.commit)


def start_round(raft: RaftState) -> None:
    """Starts a heartbeat round, whose messages ``on_append.flush`` sends. A sole voter confirms the round at once."""
    raft.rounds.begin(raft.ticks)
    count_round(raft)


def share_round(raft: RaftState) -> None:
    """Starts one heartbeat round for all waiting reads, unless such a round from this tick is still in progress.

    Until an entry of this term is committed, the leader does not know the commit index, and the reads must wait.
    """
    reads = raft.reads
    if reads.leased:
        # These reads could not be answered from the lease, so a quorum must confirm them.
        reads.waiting += reads.leased
        reads.leased = []
    if reads.sharing and reads.sharing[-1].tick == raft.ticks:
        return
    if reads.waiting and raft.log.commit >= raft.noop_index:
        reads.sharing.append(SharedRound(raft.rounds.newest + 1, raft.ticks, raft.log.commit, reads.waiting))
        reads.waiting = []
        start_round(raft)


def on_round_reply(raft: RaftState, peer: Progress, number: int) -> None:
    """Records that a follower has replied in the heartbeat round ``number``, which may complete a quorum for it."""
    if number > peer.acked_round:
        peer.acked_round = number
        if number > raft.rounds.confirmed:
            count_round(raft)


def count_round(raft: RaftState) -> None:
    """Confirms the newest heartbeat round to which a majority has replied, and answers the reads that waited for it."""
    rounds = raft.rounds
    confirmed = raft.majority_of(lambda peer: peer.acked_round, rounds.newest)
    if confirmed > rounds.confirmed:
        rounds.confirm(confirmed)
    sharing = raft.reads.sharing
    while sharing and rounds.confirmed >= sharing[0].number:
        shared = sharing.popleft()
        for requester, context in shared.requests:
            raft.answer_read(requester, context, shared.read_index)


def on_read_index_request(raft: RaftState, message: ReadIndexRequest) -> None:
    if raft.role is RaftRole.LEADER and len(raft.reads) < raft.config.max_pending_reads:
        reads = raft.reads
        (reads.leased if message.lease else reads.waiting).append((message.sender, message.context))
    else:
        raft.answer_read(message.sender, message.context, 0)


def on_read_index_reply(raft: RaftState, message: ReadIndexReply) -> None:
    request = raft.follower_reads.inflight.pop(message.context, None)
    if request is None:
        return
    if message.index:
        # A read index names an entry of the leader's own term. It may arrive before any append has compared the two
        # logs, so it is checked for a conflict here.
        raft.log.check_against_leader(message.index, message.term)
    raft.read_states += [ReadState(context, message.index) for context in request.contexts]


def flush(raft: RaftState) -> None:
    """Sends a follower's waiting reads to the leader: one request for those that accept the lease, one for the rest."""
    reads = raft.follower_reads
    if reads.waiting:
        _forward_to_leader(raft, reads.waiting, False)
        reads.waiting = []
    if reads.leased:
        _forward_to_leader(raft, reads.leased, True)
        reads.leased = []


def _forward_to_leader(raft: RaftState, contexts: list[int], lease: bool) -> None:
    reads = raft.follower_reads
    reads.number += 1
    request = reads.inflight[reads.number] = SentRequest(contexts, lease, raft.ticks)
    _send(raft, reads.number, request)


def _send(raft: RaftState, number: int, request: SentRequest) -> None:
    request.attempts += 1
    raft.messages.append(ReadIndexRequest(raft.id, raft.leader_id, raft.term, number, request.lease))


def retry(raft: RaftState) -> None:
    """Resends read index requests that got no reply within an election timeout, and fails them after ``ATTEMPTS``.

    The reply may be lost, or only late. Every copy was sent after its reads began, so the reply to any copy counts.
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

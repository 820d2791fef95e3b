"""Elections: pre-vote, votes, and the conditions for giving one (Raft dissertation, sections 3.4, 3.6.1 and 9.6)."""

from __future__ import annotations

from pyconsul.raft import on_read
from pyconsul.raft.messages import ANYTHING, NOTHING, PreVoteReply, PreVoteRequest, VoteReply, VoteRequest
from pyconsul.raft.quorum import VoteOutcome, outcome
from pyconsul.raft.role import RaftRole
from pyconsul.raft.state import RaftState

BOOTSTRAP_TERM = 1
"""The term of the first configuration, which is written without an election."""


def campaign(raft: RaftState, *, pre_vote: bool, transfer: bool = False) -> None:
    """Asks all voters for their vote; with ``pre_vote``, whether they would give it."""
    raft.reset_election_timer()
    raft.set_leader("")
    if pre_vote:
        raft.role = RaftRole.PRECANDIDATE
    else:
        raft.role = RaftRole.CANDIDATE
        raft.term += 1
        raft.vote = raft.id
    raft.votes = {raft.id: True}
    log = raft.log
    for voter in raft.voters:
        if voter == raft.id:
            continue
        if pre_vote:
            # A pre-vote promises nothing; it proposes the next term, and this server's own stays.
            raft.messages.append(PreVoteRequest(raft.id, voter, raft.term + 1, log.last_index, log.last_term))
        else:
            # After the sync: a reply then implies that this server's own vote, which counts too, is on disk.
            request = VoteRequest(raft.id, voter, raft.term, log.last_index, log.last_term, transfer)
            raft.messages_after_sync.append(request)
    _tally(raft)


def _tally(raft: RaftState) -> None:
    result = outcome(raft.voters, raft.votes)
    if result is VoteOutcome.LOST:
        raft.become_follower(raft.term, "")
    elif result is VoteOutcome.WON:
        if raft.role is RaftRole.PRECANDIDATE:
            campaign(raft, pre_vote=False)
        else:
            raft.become_leader()
            on_read.start_round(raft)


def _may_lead(raft: RaftState, message: PreVoteRequest | VoteRequest) -> bool:
    """Whether the candidate's log has all that this server may have acknowledged, also before it lost its disk.

    One that has not heard from a leader yet cannot know what that was. It may be new, too, and its vote be needed to
    bootstrap the cluster: nothing is lost with a candidate whose log has no more than the first configuration.
    """
    if raft.forgotten == ANYTHING and message.last_term <= BOOTSTRAP_TERM:
        return True
    complete = (message.last_term, message.last_index) >= raft.forgotten
    if not complete:
        raft.withheld_from = message.sender
    return complete and raft.log.up_to_date(message.last_index, message.last_term)


def on_pre_vote_request(raft: RaftState, message: PreVoteRequest) -> None:
    if raft.protects_leader():
        return
    granted = message.term > raft.term and _may_lead(raft, message)
    # A grant echoes the proposed term, a rejection has this server's own. It is not binding, so it needs no sync.
    term = message.term if granted else raft.term
    raft.messages.append(PreVoteReply(raft.id, message.sender, term, granted))


def on_pre_vote_reply(raft: RaftState, message: PreVoteReply) -> None:
    if raft.role is not RaftRole.PRECANDIDATE or (message.granted and message.term != raft.term + 1):
        return
    raft.votes[message.sender] = message.granted
    _tally(raft)


def on_vote_request(raft: RaftState, message: VoteRequest) -> None:
    """Gives one vote per term, to a candidate whose log is at least as complete as this one.

    It does not matter whether this server is a voter in its own log: it may be one in the candidate's (section 4.2.2).
    """
    free = raft.vote == message.sender or (raft.vote == "" and raft.leader_id == "" and raft.role is RaftRole.FOLLOWER)
    granted = free and _may_lead(raft, message)
    if granted:
        raft.vote = message.sender
        if raft.forgotten == ANYTHING:
            raft.forgotten = NOTHING  # a bootstrap vote: this cluster begins with it
        raft.reset_election_timer()
    raft.messages_after_sync.append(VoteReply(raft.id, message.sender, raft.term, granted))


def on_vote_reply(raft: RaftState, message: VoteReply) -> None:
    if raft.role is not RaftRole.CANDIDATE:
        return
    raft.votes[message.sender] = message.granted
    _tally(raft)

"""Runs elections: requests, grants and counts pre-votes and votes (Raft dissertation, sections 3.4, 3.6.1 and 9.6)."""

from pyconsul.raft import on_read
from pyconsul.raft.messages import ANYTHING, NOTHING, PreVoteReply, PreVoteRequest, VoteReply, VoteRequest
from pyconsul.raft.pending import Candidacy
from pyconsul.raft.quorum import VoteOutcome, outcome
from pyconsul.raft.role import RaftRole
from pyconsul.raft.state import RaftState

BOOTSTRAP_TERM = 1
"""The term of the first configuration, which is written without an election."""

DOUBLINGS_MAX = 2
"""How many times at most a server doubles its election timeout when it votes in elections that keep failing."""

CANDIDACY_TIMEOUTS = 16
"""For how many election timeouts a candidate accepts late votes. Candidate and voter may each need two disk syncs."""


def campaign(raft: RaftState, *, pre_vote: bool, transfer: bool = False) -> None:
    """Starts an election. With ``pre_vote``, it only asks the voters whether they would vote for this server."""
    raft.reset_election_timer()
    raft.set_leader("")
    raft.votes = {raft.id: True}
    if pre_vote:
        raft.role = RaftRole.PRECANDIDATE
    else:
        raft.role = RaftRole.CANDIDATE
        raft.term += 1
        raft.candidacy = Candidacy(raft.votes, raft.ticks + CANDIDACY_TIMEOUTS * raft.config.election_ticks)
        _cast_vote(raft, raft.id)
    log = raft.log
    for voter in raft.voters:
        if voter == raft.id:
            continue
        if pre_vote:
            # A pre-vote is not binding and needs no sync. It proposes the next term without entering it.
            raft.messages.append(PreVoteRequest(raft.id, voter, raft.term + 1, log.last_index, log.last_term))
        else:
            # The request is sent after the sync, so that any reply implies that this server's own vote is on disk.
            request = VoteRequest(raft.id, voter, raft.term, log.last_index, log.last_term, transfer)
            raft.messages_after_sync.append(request)
    _tally(raft)


def _cast_vote(raft: RaftState, candidate: str) -> None:
    """Records this server's vote, and lengthens its election timeout if its earlier votes produced no leader."""
    raft.vote = candidate
    raft.election_timeout <<= min(raft.votes_cast, DOUBLINGS_MAX)
    raft.votes_cast += 1


def _tally(raft: RaftState) -> None:
    result = outcome(raft.voters, raft.votes)
    if result is VoteOutcome.LOST:
        raft.become_follower(raft.term, "")
    elif result is VoteOutcome.WON:
        if raft.role is RaftRole.PRECANDIDATE:
            campaign(raft, pre_vote=False)
        else:
            _take_office(raft)


def _take_office(raft: RaftState) -> None:
    raft.become_leader()
    on_read.start_round(raft)


def _may_lead(raft: RaftState, message: PreVoteRequest | VoteRequest) -> bool:
    """Returns whether the candidate's log has all that this server may have acknowledged, even before losing its disk.

    A server with an empty disk cannot know what it acknowledged until it hears from a leader. But it may simply be new,
    and its vote may be needed to bootstrap the cluster. So it accepts a candidate whose log has no more than the first
    configuration.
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
    # Refuse while a vote is being saved: a new term would void that vote, and the next would take as long to save.
    granted = message.term > raft.term and _may_lead(raft, message) and not raft.unsaved_votes
    if granted and raft.role is RaftRole.PRECANDIDATE and message.sender < raft.id:
        # Yield to the lower ID. With high latency, pre-votes often cross, and two candidates would split the vote.
        raft.become_follower(raft.term, "")
    # A grant echoes the proposed term, and a rejection has this server's term. Neither is binding, so no sync is
    # needed.
    term = message.term if granted else raft.term
    raft.messages.append(PreVoteReply(raft.id, message.sender, term, granted))


def on_pre_vote_reply(raft: RaftState, message: PreVoteReply) -> None:
    if raft.role is not RaftRole.PRECANDIDATE or (message.granted and message.term != raft.term + 1):
        return
    raft.votes[message.sender] = message.granted
    _tally(raft)


def on_vote_request(raft: RaftState, message: VoteRequest) -> None:
    """Grants or refuses a vote. At most one candidate per term gets it, and only if ``_may_lead`` accepts its log.

    A server that knows this term's leader casts no new vote. It does not matter whether this server is a voter in its
    own log: it may be one in the candidate's (section 4.2.2).
    """
    free = raft.vote == message.sender or (raft.vote == "" and raft.leader_id == "")
    granted = free and _may_lead(raft, message)
    if granted and not raft.vote:
        raft.become_follower(raft.term, "")
        _cast_vote(raft, message.sender)
        if raft.forgotten == ANYTHING:
            raft.forgotten = NOTHING  # This vote bootstraps the cluster, so there was nothing to forget.
    raft.messages_after_sync.append(VoteReply(raft.id, message.sender, raft.term, granted))


def on_vote_reply(raft: RaftState, message: VoteReply) -> None:
    """Counts a vote, also after the election has timed out, as long as the term has not changed and has no leader.

    Votes are ignored once ``CANDIDACY_TIMEOUTS`` election timeouts have passed since the election began.
    """
    candidacy = raft.candidacy
    if candidacy is None or raft.ticks >= candidacy.deadline:
        return
    candidacy.votes[message.sender] = message.granted
    result = outcome(raft.voters, candidacy.votes)
    if result is VoteOutcome.WON:
        _take_office(raft)
    elif result is VoteOutcome.LOST and raft.role is RaftRole.CANDIDATE:
        raft.become_follower(raft.term, "")

"""Changes the cluster's membership, one server at a time, and transfers leadership.

See the Raft dissertation, chapter 4 and section 3.10.
"""

from collections.abc import Callable, Sequence

from pyconsul.errors import CallerError, RetryError
from pyconsul.raft import on_commit, on_read, on_vote
from pyconsul.raft.config import AddVoter, MembershipChange, changed, encode_configuration
from pyconsul.raft.messages import CONFIG, Configuration, Entry, TimeoutNow
from pyconsul.raft.pending import Transfer
from pyconsul.raft.progress import Progress, SendState
from pyconsul.raft.role import RaftRole
from pyconsul.raft.state import RaftState

# ---- configuration


def may_campaign(raft: RaftState) -> bool:
    """Returns whether this server may start an election.

    A voter may. So may a former voter whose removal or demotion is in its log but not known to be committed, because it
    can be the only one with a log that can win (section 4.2.2). Neither may if it lost its disk and has not caught up.
    """
    if raft.is_incomplete:
        return False
    if raft.is_voter or raft.configurations.index <= raft.log.commit:
        return raft.is_voter
    return any(server.id == raft.id and server.voter for server in raft.configurations.before.servers)


def members_changed(raft: RaftState) -> None:
    """Updates the voters, and a leader's list of followers, after the configuration in force has changed.

    A new entry, a truncation of the log, or an installed snapshot can change it.
    """
    raft.read_members()
    if raft.role is not RaftRole.LEADER:
        return
    members = {server.id for server in raft.configuration.servers}
    for member in sorted(members - raft.peers.keys() - {raft.id}):
        raft.peers[member] = Progress(member, raft.log.last_index + 1, raft.ticks)
    for member, peer in raft.peers.items():
        # A removed server is still replicated to for a while, so that it learns of its removal.
        peer.leave_at = 0 if member in members else raft.ticks + raft.config.election_ticks
    if raft.transfer is not None and raft.transfer.to not in raft.voters:
        raft.transfer = None


def propose(raft: RaftState, change: MembershipChange, check_remaining: Callable[[Sequence[str]], None]) -> int:
    """Appends a membership change and returns its index. ``Raft.propose_configuration`` lists the errors."""
    if raft.transfer is not None:
        raise RetryError("leadership is being transferred")
    if raft.log.commit < raft.noop_index:
        # Without this wait, the changes of two leaders could be committed by two majorities that do not overlap.
        raise RetryError("the leader has not committed an entry of its term yet")
    if raft.configurations.index > raft.log.commit:
        raise RetryError("another configuration change is under way")
    if isinstance(change, AddVoter) and not _may_vote(raft, change.id):
        raise RetryError(f"{change.id} does not follow the log yet: add it without a vote first")
    configuration = changed(raft.configuration, change)
    if not isinstance(change, AddVoter) and not _keeps_quorum(raft, configuration):
        raise RetryError(f"without the vote of {change.id}, a majority needs servers that do not follow the log yet")
    voters = [server.id for server in configuration.servers if server.voter]
    if len(voters) < len(raft.voters):
        check_remaining(voters)
    index = raft.log.last_index + 1
    raft.log.append([Entry(raft.term, index, CONFIG, encode_configuration(configuration))])
    raft.configurations.append(index, configuration)
    members_changed(raft)
    # The change may have made the quorum smaller, so pending entries and reads may have reached it already.
    on_commit.advance_commit(raft)
    on_read.count_round(raft)
    return index


def _may_vote(raft: RaftState, server_id: str) -> bool:
    """Returns whether a server may be made a voter: it is one already, or it is replicating the log.

    Any other new voter could stall the cluster until it catches up (section 4.2.1). A server with an empty log cannot
    even grant votes, except in the election that bootstraps a cluster.
    """
    if server_id in raft.voters or server_id == raft.id:
        return True
    peer = raft.peers.get(server_id)
    return peer is not None and peer.state is SendState.REPLICATE


def _keeps_quorum(raft: RaftState, configuration: Configuration) -> bool:
    """Returns whether a majority of the new configuration's voters has acknowledged entries to this leader.

    Otherwise the change could not be committed, and after the next failure no leader could be elected: a server with an
    empty log votes for no candidate that may lack what it once acknowledged. A change that keeps the voters passes.
    """
    voters = [server.id for server in configuration.servers if server.voter]
    following = sum(voter == raft.id or (voter in raft.peers and raft.peers[voter].match > 0) for voter in voters)
    return 2 * following > len(voters) or set(voters) == set(raft.voters)


def step_down(raft: RaftState) -> None:
    """Makes a leader that has lost its vote a follower, and asks the most up-to-date voter to take over at once.

    Call it after the commit index was sent to all servers.
    """
    successor = _most_up_to_date_voter(raft)
    if successor is not None:
        raft.messages.append(TimeoutNow(raft.id, successor, raft.term))
    raft.become_follower(raft.term, "")


def drop_removed_peers(raft: RaftState) -> None:
    config_index = raft.configurations.index
    for peer in list(raft.peers.values()):
        informed = peer.match >= config_index and peer.sent_commit >= config_index
        if peer.leave_at and (informed or raft.ticks >= peer.leave_at):
            del raft.peers[peer.id]


# ---- leadership transfer


def _most_up_to_date_voter(raft: RaftState) -> str | None:
    candidates = [raft.peers[voter] for voter in raft.voters if voter != raft.id]
    if not candidates:
        return None
    return max(candidates, key=lambda peer: (raft.is_in_contact(peer), peer.match, peer.last_contact, peer.id)).id


def start_transfer(raft: RaftState, to: str | None) -> None:
    """Validates or chooses the target, and begins a leadership transfer (see ``Raft.transfer_leadership``)."""
    if to is None:
        to = _most_up_to_date_voter(raft)
        if to is None:
            raise CallerError("cannot find peer")
    if to == raft.id:
        raise CallerError("cannot transfer leadership to the leader itself")
    if to not in raft.voters:
        raise CallerError(f"cannot transfer leadership to {to}: not a voter")
    raft.transfer = Transfer(to, raft.ticks + raft.config.election_ticks)
    on_commit.target_advanced(raft, raft.peers[to])


def tick_transfer(raft: RaftState) -> None:
    transfer = raft.transfer
    if transfer is None:
        return
    if raft.ticks >= transfer.deadline:
        raft.transfer = None
    elif transfer.to != raft.id:
        on_commit.target_advanced(raft, raft.peers[transfer.to])
    elif raft.is_voter and raft.log.applied == raft.log.stable == raft.log.last_index:
        raft.become_follower(raft.term, "")
        on_vote.campaign(raft, pre_vote=False, transfer=True)


def on_timeout_now(raft: RaftState, message: TimeoutNow) -> None:
    """Starts an election at the leader's request. It has no pre-vote, and others vote although a leader is alive.

    The request is ignored unless this server is a follower and a voter, and has caught up after any loss of its disk.
    """
    if raft.role is RaftRole.FOLLOWER and raft.is_voter and not raft.is_incomplete:
        on_vote.campaign(raft, pre_vote=False, transfer=True)

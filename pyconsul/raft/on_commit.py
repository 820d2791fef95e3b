"""Advances the leader's commit index, and continues a leadership transfer or removal that waits for it."""

from pyconsul.raft.messages import TimeoutNow
from pyconsul.raft.progress import Progress
from pyconsul.raft.state import RaftState


def advance_commit(raft: RaftState) -> None:
    """Commits what a majority of voters has on disk, once that includes an entry of this term.

    Entries of earlier terms are not safe just because a majority has them (Raft dissertation, section 3.6.2).
    """
    index = raft.majority_of(lambda peer: peer.match, raft.log.stable)
    if index > raft.log.commit and index >= raft.noop_index:
        raft.log.commit = index
        raft.uncommitted.committed(index)
        committed(raft)


def committed(raft: RaftState) -> None:
    """Continues a leadership transfer, or the leader's own removal, after the commit index has advanced.

    A leader steps down once its removal or demotion is committed (Raft dissertation, section 4.2.2).
    """
    if not raft.is_voter and raft.configurations.index <= raft.log.commit:
        raft.leaving = True
    if raft.transfer is not None and raft.transfer.to != raft.id:
        target_advanced(raft, raft.peers[raft.transfer.to])


def target_advanced(raft: RaftState, peer: Progress) -> None:
    """Sends TimeoutNow to the target of a leadership transfer once it has the whole log, so that it can be elected.

    The target must be in contact, and gets at most one TimeoutNow per tick. The whole log must also be committed: a
    deposed leader cannot tell clients the outcome of their writes, and a quorum that does not store entries would not
    store votes either.
    """
    transfer, log = raft.transfer, raft.log
    if transfer is None or transfer.to != peer.id or peer.match != log.last_index or transfer.sent_tick == raft.ticks:
        return
    if log.commit == log.last_index and raft.is_in_contact(peer):
        if transfer.sent_tick < 0:
            transfer.deadline = raft.ticks + raft.config.election_ticks
        raft.lease_given_up, transfer.sent_tick = True, raft.ticks
        raft.messages.append(TimeoutNow(raft.id, peer.id, raft.term))

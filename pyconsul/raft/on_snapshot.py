"""Sends snapshots to followers that need entries which are no longer in the log (Raft dissertation, chapter 5).

The core asks the driver to send one chunk at a time, and continues where the follower's reply says. Therefore a
transfer survives lost messages, and a newer snapshot. Heartbeats continue meanwhile.
"""

from pyconsul.errors import PeerError
from pyconsul.raft import on_commit, on_config
from pyconsul.raft.config import Configurations, configurations_in
from pyconsul.raft.messages import ChunkRequest, SnapshotChunk, SnapshotMeta, SnapshotReply
from pyconsul.raft.pending import Backoff, Incoming
from pyconsul.raft.progress import Progress, SendState
from pyconsul.raft.role import RaftRole
from pyconsul.raft.state import RaftState
from pyconsul.system.invariant import invariant

# ---- the leader's side


def start(raft: RaftState, peer: Progress) -> None:
    peer.start_snapshot()
    _request_chunk(raft, peer)


def _request_chunk(raft: RaftState, peer: Progress) -> None:
    if peer.snapshot_offset == 0:
        newest = raft.log.snapshot
        invariant(newest is not None, "entries were dropped without a snapshot", offset=raft.log.offset)
        assert newest is not None
        peer.snapshot_index = newest.index
    peer.chunk_tick = raft.ticks
    raft.chunk_requests.append(ChunkRequest(peer.id, raft.term, peer.snapshot_index, peer.snapshot_offset))


def tick_chunks(raft: RaftState) -> None:
    """Resends a chunk that was lost, or whose reply was lost, if the follower is still in contact.

    A silent follower gets no chunk, so that the driver retains no old snapshot for it.
    """
    for peer in raft.peers.values():
        overdue = raft.ticks - peer.chunk_tick >= raft.config.chunk_timeout_ticks
        if peer.state is SendState.SNAPSHOT and overdue and peer.last_contact > peer.chunk_tick:
            _request_chunk(raft, peer)


def on_snapshot_reply(raft: RaftState, message: SnapshotReply) -> None:
    peer = raft.peers.get(message.sender)
    if peer is None:
        return
    if message.installed and message.index > raft.log.commit:
        raise PeerError(f"{message.sender} installed a snapshot that cannot exist: {message}")
    peer.last_contact = raft.ticks
    if message.installed:
        advanced = peer.matched(message.index, 0)
        if peer.state is SendState.SNAPSHOT and peer.match >= peer.snapshot_index:
            peer.end_snapshot()
        if advanced:
            on_commit.advance_commit(raft)
            on_commit.target_advanced(raft, peer)
        return
    if peer.state is not SendState.SNAPSHOT or message.index < peer.snapshot_index:
        return
    if message.index > peer.snapshot_index:
        peer.snapshot_index = message.index
        peer.snapshot_offset = 0
    elif message.next_offset == peer.snapshot_offset:
        return  # This reply is a duplicate.
    forward = message.next_offset > peer.snapshot_offset
    peer.snapshot_offset = message.next_offset
    if forward or message.next_offset == 0:
        _request_chunk(raft, peer)
    # Any other lower offset comes from a late reply, or from a follower that lost a chunk. Nothing is sent until the
    # next reply or the timeout.


# ---- the follower's side


def check_chunk(message: SnapshotChunk) -> None:
    """Checks that a snapshot chunk's offset, size and metadata are consistent. Raises PeerError."""
    meta = message.meta
    end = message.offset + len(message.data)
    if end > message.total or message.done != (end == message.total):
        raise PeerError(f"{message.sender} sent a chunk outside of its snapshot: {message.offset} of {message.total}")
    if meta.term > message.term:
        raise PeerError(f"{message.sender} sent a snapshot of term {meta.term} in term {message.term}")
    if not meta.index or meta.configuration_index > meta.index:
        raise PeerError(
            f"{message.sender} sent a snapshot up to entry {meta.index} "
            f"with the configuration of entry {meta.configuration_index}"
        )


def on_snapshot_chunk(raft: RaftState, message: SnapshotChunk) -> None:
    """Hands the next expected chunk of a snapshot to the driver, and tells the leader where to continue."""
    raft.heard_from_leader(message.sender)
    meta = message.meta
    raft.log.check_against_leader(meta.index, meta.term)
    if meta.index <= raft.log.commit:
        raft.messages_after_sync.append(SnapshotReply(raft.id, message.sender, raft.term, meta.index, 0, True))
        return
    incoming = raft.incoming
    if incoming is not None and incoming.complete:
        return  # A snapshot is being installed. The leader gets a reply when that is done.
    if raft.ticks < raft.retry.tick:
        return  # The backoff after a failed snapshot is not over. The leader will resend the chunk.
    if incoming is None or not incoming.continues(message):
        if incoming is not None and incoming.sender == message.sender and meta.index < incoming.meta.index:
            return  # This is a late chunk of an older snapshot than the one being received.
        incoming = raft.incoming = Incoming(message)
    if raft.snapshot_chunk is not None:
        return  # The driver has not taken the previous chunk yet. The leader will resend this one.
    if message.offset == incoming.next_offset:
        raft.snapshot_chunk = message
        incoming.next_offset += len(message.data)
        incoming.complete = message.done
    if not incoming.complete:
        _reply_with_offset(raft, incoming)


def _reply_with_offset(raft: RaftState, incoming: Incoming) -> None:
    reply = SnapshotReply(raft.id, incoming.sender, raft.term, incoming.meta.index, incoming.next_offset, False)
    raft.messages_after_sync.append(reply)


def installed(raft: RaftState, meta: SnapshotMeta) -> bool:
    """Resets the log and the configuration to an installed snapshot, and tells the leader.

    ``Raft.snapshot_installed`` describes the result.
    """
    incoming = raft.incoming
    invariant(
        incoming is not None and incoming.complete and incoming.meta == meta,
        "a snapshot was installed that was not received", meta=meta,
    )  # fmt: skip
    raft.incoming = None
    raft.retry = Backoff()
    kept = raft.log.install(meta)
    if not kept and raft.role is not RaftRole.FOLLOWER:
        raft.become_follower(raft.term, "")  # This server stood for election with a log that it no longer has.
    raft.configurations = Configurations(meta.configuration_index, meta.configuration)
    for index, configuration in configurations_in(raft.log.entries):
        raft.configurations.append(index, configuration)
    on_config.members_changed(raft)
    if raft.leader_id and raft.leader_id != raft.id:
        raft.messages_after_sync.append(SnapshotReply(raft.id, raft.leader_id, raft.term, meta.index, 0, True))
    return kept


def failed(raft: RaftState, meta: SnapshotMeta) -> None:
    """Abandons the snapshot that is being received, and starts the backoff before the next attempt."""
    incoming = raft.incoming
    if incoming is not None and incoming.meta == meta:
        raft.incoming = None
        raft.retry.defer(raft.ticks, raft.config.election_ticks)

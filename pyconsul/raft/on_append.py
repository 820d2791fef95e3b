"""Log replication: how the leader sends AppendEntries, and how a follower handles them.

See the Raft dissertation, sections 3.5 and 10.2.
"""

from pyconsul.errors import PeerError
from pyconsul.raft import on_commit, on_config, on_read, on_snapshot
from pyconsul.raft.config import configurations_in, decode_configuration
from pyconsul.raft.log import data_bytes
from pyconsul.raft.messages import ANYTHING, CONFIG, AppendReply, AppendRequest, Entry
from pyconsul.raft.progress import Progress, SendState
from pyconsul.raft.state import RaftState

# ---- the leader's side


def flush(raft: RaftState) -> None:
    """Sends each follower what it lacks: new entries, or at least the latest commit index and heartbeat round.

    First it starts a round for waiting reads. It sends nothing until the leader's log is on disk up to ``hold_until``.
    After sending, a leader whose removal or demotion is committed steps down.
    """
    on_read.share_round(raft)
    if raft.hold_until > raft.log.stable:
        return
    batches: dict[int, tuple[list[Entry], int]] = {}
    for peer in raft.peers.values():
        _send(raft, peer, batches)
    if raft.leaving:
        on_config.step_down(raft)


def _send(raft: RaftState, peer: Progress, batches: dict[int, tuple[list[Entry], int]]) -> None:
    """Sends one follower the entries, the snapshot or the heartbeat that it needs next.

    ``batches`` caches the entries already collected for other followers, with their size, by first index.
    """
    log = raft.log
    if peer.next <= log.offset and peer.state is not SendState.SNAPSHOT:
        on_snapshot.start(raft, peer)
    config = raft.config
    while peer.next <= log.last_index and peer.may_send(config.max_inflight, config.max_inflight_bytes):
        batch = batches.get(peer.next)
        if batch is None:
            entries = log.batch(peer.next, config.max_entries_per_append, config.max_bytes_per_append)
            batch = batches[peer.next] = entries, data_bytes(entries)
        entries, size = batch
        _send_append(raft, peer, peer.next - 1, entries)
        peer.sent(entries[-1].index, size, raft.rounds.newest)
    if peer.sent_round < raft.rounds.newest or peer.sent_commit < log.commit:
        if peer.state is SendState.REPLICATE:
            _send_append(raft, peer, peer.next - 1, [])
        elif peer.may_send(1, 1):
            # There are no further entries to send. An empty probe finds out whether the follower has the whole log.
            _send_append(raft, peer, peer.next - 1, [])
            peer.sent(peer.next - 1, 0, raft.rounds.newest)
        else:
            # Send only a heartbeat. It names an index at which the logs are known to match, so only a follower that has
            # lost its disk rejects it.
            _send_append(raft, peer, peer.match if peer.match >= log.offset else 0, [])


def _send_append(raft: RaftState, peer: Progress, prev_index: int, entries: list[Entry]) -> None:
    log = raft.log
    prev_term = log.known_term(prev_index) if prev_index else 0
    peer.sent_round = raft.rounds.newest
    peer.sent_commit = log.commit
    raft.messages.append(
        AppendRequest(raft.id, peer.id, raft.term, prev_index, prev_term, log.commit, entries, raft.rounds.newest)
    )


def on_append_reply(raft: RaftState, message: AppendReply) -> None:
    peer = raft.peers.get(message.sender)
    if peer is None:
        return
    log = raft.log
    if message.match > log.last_index or message.read_round > raft.rounds.newest:
        raise PeerError(f"{message.sender} confirms entries that it was never sent: {message}")
    peer.last_contact = raft.ticks
    if message.read_round:
        on_read.on_round_reply(raft, peer, message.read_round)
    if not message.success:
        hint = message.conflict_index
        if message.conflict_term:
            # If the leader has entries of the conflicting term, the two logs may agree up to the last of them.
            hint = max(hint, log.last_of_term(message.conflict_term) + 1)
        if peer.rejected(hint, message.read_round):
            on_read.start_round(raft)
        return
    advanced = peer.matched(message.match, message.read_round)
    if peer.state is SendState.SNAPSHOT and peer.match >= log.offset:
        peer.end_snapshot()
    if advanced:
        on_commit.advance_commit(raft)
        on_commit.target_advanced(raft, peer)


# ---- the follower's side


def on_append_request(raft: RaftState, message: AppendRequest) -> None:
    """Appends the leader's entries in place of any conflicting ones, advances the commit index, and replies.

    The request is rejected if the log lacks the entry before them, and this server's snapshot does not cover it.
    """
    entries = message.entries
    prev_index = message.prev_index
    last = prev_index + len(entries)
    raft.heard_from_leader(message.sender)
    log = raft.log
    log.check_against_leader(prev_index, message.prev_term)
    if prev_index < log.commit:
        for entry in entries[: log.commit - prev_index]:
            log.check_against_leader(entry.index, entry.term)
    if prev_index < log.offset:
        # Skip the entries that this server's snapshot covers: they are committed already.
        entries = entries[log.offset - prev_index :]
        if log.offset <= message.commit or log.offset_term == message.term:
            # Acknowledging all of the snapshot saves messages. But after a recovery the leader may have other entries
            # there, and must not commit them on the strength of this reply.
            last = max(last, log.offset)
    elif log.term(prev_index) != message.prev_term:
        _reject(raft, message)
        return
    if entries:
        known = log.find_conflict(entries)
        if known < len(entries):
            fresh = entries[known:] if known else entries
            if fresh[0].index <= log.last_index:
                log.truncate(fresh[0].index)
                if raft.configurations.truncate(fresh[0].index):
                    on_config.members_changed(raft)
            log.append(fresh)
            for index, configuration in configurations_in(fresh):
                raft.configurations.append(index, configuration)
                on_config.members_changed(raft)
    if raft.forgotten == ANYTHING and (message.prev_index or message.entries):
        # This server started with an empty log. Apart from a heartbeat at index 0, the leader sends a request that fits
        # such a log only once it knows that the log is empty. So this commit index covers whatever the leader committed
        # with this server's earlier acknowledgements.
        raft.forgotten = message.term, message.commit
    commit = min(message.commit, last)
    commits = commit > log.commit
    if commits:
        log.commit = commit
    if message.entries:
        reply = AppendReply(raft.id, message.sender, raft.term, True, last, 0, 0, message.read_round)
        raft.messages_after_sync.append(reply)
    # A request that only brings a new commit index, in a round that was answered already, needs no reply.
    elif not commits or raft.answered_round != (raft.term, message.read_round):
        raft.answered_round = raft.term, message.read_round
        reply = AppendReply(raft.id, message.sender, raft.term, True, min(last, log.stable), 0, 0, message.read_round)
        _reply_now(raft, reply)


def _reply_now(raft: RaftState, reply: AppendReply) -> None:
    """Sends a reply without waiting for the disk, so that a slow disk does not look like a failure.

    The reply must acknowledge no unsaved entry. A server with nothing on disk still waits for the sync: if it crashed
    and forgot that it had acknowledged a leader, it would take itself for new, and vote for another at once.

    The reply also waits while a change of ``forgotten`` is unsaved. That is the log position up to which this server
    may have acknowledged entries before it lost its disk. It limits whom the server votes for, so like the term and the
    vote, it must be on disk before the leader relies on the reply.
    """
    is_durable = raft.log.stable and raft.forgotten == raft.saved_state.forgotten
    (raft.messages if is_durable else raft.messages_after_sync).append(reply)


def check_request(message: AppendRequest) -> None:
    """Checks that a request's entries are well-formed, so that a restart could replay them. Raises PeerError."""
    index, term = message.prev_index, message.prev_term
    if term and not index:
        raise PeerError(f"{message.sender} sent term {term} for the position before the first entry")
    for entry in message.entries:
        index += 1
        if entry.index != index or entry.term < term:
            raise PeerError(f"{message.sender} sent entries that do not follow each other after {message.prev_index}")
        term = entry.term
        if entry.kind == CONFIG:
            decode_configuration(bytes(entry.data))
    if term > message.term:
        raise PeerError(f"{message.sender} sent entries of term {term} in term {message.term}")


def _reject(raft: RaftState, message: AppendRequest) -> None:
    """Rejects the request, with a hint where to try next: after this log's end, or at the conflicting term's start.

    This skips a whole term per message (end of section 3.5).
    """
    log = raft.log
    term = log.term(message.prev_index)
    if term is None:
        index, term = log.last_index + 1, 0
    else:
        index = max(log.first_of_term(message.prev_index), log.commit + 1)
    _reply_now(raft, AppendReply(raft.id, message.sender, raft.term, False, 0, index, term, message.read_round))

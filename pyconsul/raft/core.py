"""The Raft core: the methods by which the driver runs it.

The core is a plain state machine. Time enters through ``tick``, messages through ``step``, commands through
``propose``, and finished work through ``persisted``, ``applied`` and the snapshot methods. ``ready`` returns everything
there is to do. Nothing in here waits, reads a clock or touches a disk. The modules ``on_*`` handle one family of
messages each. The fields, the queries on them and the changes of role are in state.py. Outside this package, only a
few fields may be set, such as ``unsaved_votes`` and ``keeps_leader``.
"""

from collections.abc import Callable, Sequence
from typing import Any

from pyconsul.errors import CallerError, NotLeaderError, OverloadedError, PeerError
from pyconsul.raft import on_append, on_commit, on_config, on_read, on_snapshot, on_vote
from pyconsul.raft.config import (
    MembershipChange,
    checked,
    encode_configuration,
)
from pyconsul.raft.messages import (
    CONFIG,
    NOOP,
    NORMAL,
    NOTHING,
    AnyMessage,
    AppendReply,
    AppendRequest,
    Configuration,
    Entry,
    HardState,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    Ready,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    SoftState,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from pyconsul.raft.pending import Transfer
from pyconsul.raft.role import LEADER, RaftRole
from pyconsul.raft.state import RaftState
from pyconsul.system.invariant import invariant

TERM_STEP_MAX = 1 << 20
"""The most by which one message can raise this server's term: roughly ten days' worth of failed elections.

Terms are finite, and one forged message must not exhaust them. A server that is further behind catches up in steps.
"""


class Raft(RaftState):
    """The Raft state machine of one server, without any IO.

    The arguments ``log`` and ``snapshot`` are the contents of the disk. The application's state machine must have been
    restored from ``snapshot``. ``ready`` returns the committed entries after that snapshot again.
    """

    # ---- entry points: time and messages

    def tick(self) -> None:
        """Advances time by one tick, which drives heartbeats, retries and election timeouts."""
        self.ticks += 1
        if self.role is LEADER:
            self._tick_leader()
            return
        self.contact_elapsed += 1
        self.election_elapsed += 1
        on_read.retry(self)
        if self.unsaved_votes and not self.leader_id:
            # The election timer waits for the disk: a vote or a vote request is not sent until it is saved.
            self.election_elapsed = 1
        elif self.election_elapsed >= self.election_timeout:
            if on_config.may_campaign(self):
                on_vote.campaign(self, pre_vote=self.config.pre_vote)
            elif not self.keeps_leader:
                self.set_leader("")

    def ticks_until_timeout(self) -> int:
        """Returns in how many ticks the next heartbeat or election is due. Until then, ticks may be run in a batch."""
        if self.role is not LEADER:
            return max(1, self.election_timeout - self.election_elapsed)
        if not self.peers:
            return self.config.election_ticks
        return max(1, self.config.heartbeat_ticks - self.heartbeat_elapsed)

    def _tick_leader(self) -> None:
        if not self.peers and self.transfer is None:
            return
        if self.config.check_quorum and not self._quorum_active():
            self.become_follower(self.term, "")
            return
        on_config.tick_transfer(self)
        if self.role is not LEADER:
            return
        on_config.drop_removed_peers(self)
        on_snapshot.tick_chunks(self)
        self.heartbeat_elapsed += 1
        if self.heartbeat_elapsed >= self.config.heartbeat_ticks:
            self.heartbeat_elapsed = 0
            on_read.start_round(self)

    def _quorum_active(self) -> bool:
        """Returns whether this leader has heard from a quorum within an election timeout.

        If not, it steps down so that its clients need not wait (check-quorum: Raft dissertation, end of section 6.2).
        """
        return self.silent_ticks() < self.config.election_ticks

    def silent_ticks(self) -> int:
        """Returns the number of ticks since this leader last had contact with a quorum."""
        return self.ticks - self.majority_of(lambda peer: peer.last_contact, self.ticks)

    def overdue_ticks(self, server_id: str) -> int:
        """Returns for how many ticks beyond the heartbeat interval this leader has not heard from a follower."""
        peer = self.peers.get(server_id)
        return 0 if peer is None else max(0, self.ticks - peer.last_contact - self.config.heartbeat_ticks)

    def paused_for(self, ticks: int) -> None:
        """Accounts for ticks that were missed because the process was paused.

        The missed ticks shorten the leader's lease and bring its next heartbeat forward. They do not count as silence
        of the other servers, and start no election.
        """
        self.ticks += ticks
        self.heartbeat_elapsed += ticks
        for peer in self.peers.values():
            peer.last_contact += ticks
        if self.transfer is not None:
            self.transfer.deadline += ticks

    def leader_is_sending(self) -> bool:
        """Restarts a follower's election timer because a part of a large message has arrived.

        Only leaders send large messages, and heartbeats queue behind them. This keeps a follower on a slow link from
        campaigning, but not from voting. Returns whether this server follows a leader.
        """
        follows = self.role is not LEADER and bool(self.leader_id)
        if follows:
            self.election_elapsed = 0
        return follows

    def follower_is_receiving(self, server_id: str) -> None:
        """Counts the delivery of a part of a large message as contact with that follower.

        The follower cannot reply yet, because heartbeats queue behind the rest of the message. This keeps a leader on a
        slow link from stepping down or resending a snapshot chunk. It confirms no heartbeat round and extends no lease.
        """
        if (peer := self.peers.get(server_id)) is not None:
            peer.last_contact = peer.chunk_tick = self.ticks

    def step(self, message: AnyMessage) -> None:
        """Handles a message. Raises PeerError if it violates the protocol; then nothing has changed.

        The server must stop after LogConflictError, and after the InvariantError for a second leader in one term.
        """
        if message.sender in ("", self.id):
            raise PeerError(f"a message has the sender {message.sender!r}, which is no other server")
        if message.term < self.term:
            self._reply_to_stale_term(message)
            return
        if type(message) is AppendRequest:
            on_append.check_request(message)
        elif type(message) is SnapshotChunk:
            on_snapshot.check_chunk(message)
        if message.term == self.term or self._enter_term(message):
            _HANDLERS[type(message)](self, message)

    def _enter_term(self, message: AnyMessage) -> bool:
        """Handles a message from a later term. Returns False if the message must be ignored."""
        if isinstance(message, PreVoteRequest):
            return True  # A pre-vote only proposes a term, so this server's term stays.
        if isinstance(message, PreVoteReply) and message.granted:
            return True  # A granted pre-vote only echoes the term that this server proposed.
        if isinstance(message, VoteRequest) and not message.transfer and self.protects_leader():
            # A server that missed heartbeats, or was removed, must not depose a working leader (sections 4.2.3, 6.4.1).
            return False
        if message.term > self.term + TERM_STEP_MAX:
            self.become_follower(self.term + TERM_STEP_MAX, "")
            return False
        leads = isinstance(message, AppendRequest | SnapshotChunk)
        self.become_follower(message.term, message.sender if leads else "")
        return True

    def _reply_to_stale_term(self, message: AnyMessage) -> None:
        """Rejects a request from a stale term, so that the sender learns the current one.

        Replies and TimeoutNow from a stale term are ignored.
        """
        sender = message.sender
        if isinstance(message, AppendRequest | SnapshotChunk):
            self.messages.append(AppendReply(self.id, sender, self.term, False, 0))
        elif isinstance(message, PreVoteRequest):
            self.messages.append(PreVoteReply(self.id, sender, self.term, False))
        elif isinstance(message, VoteRequest):
            self.messages.append(VoteReply(self.id, sender, self.term, False))
        elif isinstance(message, ReadIndexRequest):
            self.messages.append(ReadIndexReply(self.id, sender, self.term, message.context, 0))

    # ---- entry points: commands

    def propose(self, datas: list[bytes]) -> int:
        """Appends commands to the log and returns the index of the first. They are sent after the next ``ready``.

        Raises NotLeaderError on any server but the leader. Raises OverloadedError while leadership is being
        transferred, or if the uncommitted data would exceed ``max_uncommitted_bytes``. If no other data is uncommitted,
        a proposal of any size is accepted.
        """
        self._check_may_propose()
        invariant(datas, "an empty proposal")
        first = self.log.last_index + 1
        size = sum(map(len, datas))
        self.uncommitted.add(first + len(datas) - 1, size, self.config.max_uncommitted_bytes)
        term = self.term
        self.log.append([Entry(term, index, NORMAL, data) for index, data in enumerate(datas, first)])
        return first

    def propose_noop(self) -> int:
        """Appends an entry without a command, which marks a position in the log. Returns its index.

        Raises NotLeaderError on any server but the leader, and OverloadedError while leadership is being transferred.
        """
        self._check_may_propose()
        index = self.log.last_index + 1
        self.log.append([Entry(self.term, index, NOOP, b"")])
        return index

    def _check_may_propose(self) -> None:
        if self.role is not LEADER:
            raise NotLeaderError()
        if self.transfer is not None:
            raise OverloadedError("leadership is being transferred")

    def propose_configuration(self, change: MembershipChange, check_remaining: Callable[[Sequence[str]], None]) -> int:
        """Appends a configuration that differs by one server, and returns its index. The change takes effect at once.

        Raises NotLeaderError on any server but the leader, and CallerError if no voter would be left. Raises RetryError
        while another change is uncommitted, no entry of this term is committed, leadership is being transferred, or the
        change depends on servers that do not replicate the log yet.

        ``check_remaining`` gets the voters that a removal or demotion would leave, and raises to refuse that change.
        """
        if self.role is not LEADER:
            raise NotLeaderError()
        return on_config.propose(self, change, check_remaining)

    def read_index(self, context: int, lease: bool = False) -> None:
        """Asks for the index that a state machine must have applied to answer a read that begins now.

        The answer comes in ``Ready.read_states``; index 0 means: try again (Raft dissertation, section 6.4). With
        ``lease``, the leader may answer without a round of messages if its lease is valid (``answer_leased_reads``).
        """
        on_read.ask(self, context, lease)

    def answer_leased_reads(self, due_ticks: int = 0) -> None:
        """Answers the pending reads for which the leader's lease is enough, if the lease is valid.

        Call this before ``ready``, which starts a heartbeat round for remaining reads. See ``has_lease`` for the ticks.
        """
        on_read.answer_leased(self, due_ticks)

    def bootstrap(self, configuration: Configuration) -> None:
        """Writes the first entry of a new cluster. Several servers may do this if they use the same configuration.

        Unless a leader appears, the voters start their first elections one tick apart, in the order of their IDs.
        Raises CallerError if the configuration has no voter or an empty or repeated ID, or if this server already has a
        log or a term.
        """
        if self.log.last_index or self.term:
            raise CallerError("bootstrap only works on new clusters")
        configuration = checked(configuration)
        self.term = on_vote.BOOTSTRAP_TERM
        self.forgotten = NOTHING
        self.log.append([Entry(self.term, 1, CONFIG, encode_configuration(configuration))])
        self.configurations.append(1, configuration)
        on_config.members_changed(self)
        self.election_elapsed = 0
        self.election_timeout = sum(voter <= self.id for voter in self.voters)

    def transfer_leadership(self, to: str | None) -> None:
        """Starts to transfer leadership to the voter ``to``, or with None to the most up-to-date voter.

        The leader waits up to one election timeout until the target and a quorum have the whole log, and another for
        the target's election. Raises NotLeaderError, or CallerError if the target is no voter or the leader itself.
        """
        if self.role is not LEADER:
            raise NotLeaderError()
        on_config.start_transfer(self, to)

    def stand_for_next_term(self) -> None:
        """Makes this leader stand for re-election, because only a new term restores a lease that it has given up.

        This works as a leadership transfer to itself. It raises the same errors as ``propose_noop``.
        """
        self._check_may_propose()
        self.transfer = Transfer(self.id, self.ticks + self.config.election_ticks)

    def campaign(self) -> None:
        """Starts an election now, beginning with a pre-vote if that is configured.

        It has no effect on a leader, or on a server that may not stand for election (``on_config.may_campaign``).
        """
        if self.role is not LEADER and on_config.may_campaign(self):
            on_vote.campaign(self, pre_vote=self.config.pre_vote)

    def unreachable(self, server_id: str) -> None:
        """Records that the connection to a server broke, so that the leader probes its log before sending more."""
        if server_id in self.peers:
            self.peers[server_id].unreachable()

    # ---- entry points: finished work

    def persisted(self, index: int, term: int) -> None:
        """Records that the entries of a ``Ready`` are on disk. ``index`` and ``term`` are those of its last entry."""
        if self.log.persisted(index, term) and self.role is LEADER:
            on_commit.advance_commit(self)

    def stored(self, entries: list[Entry]) -> None:
        """Frees memory by replacing log entries with these equal ones, which read their data from disk on demand.

        Call it after ``persisted``.
        """
        self.log.stored(entries)

    def applied(self, index: int) -> None:
        """Records that the state machine has applied the entries up to ``index``."""
        self.log.set_applied(index)

    def snapshot_saved(self, meta: SnapshotMeta) -> int:
        """Records that a snapshot of the state machine is on disk.

        Returns the index up to which the log can be deleted, in memory (``compact``) and on disk.
        """
        newest = self.log.snapshot
        if newest is None or meta.index > newest.index:
            invariant(meta.index <= self.log.applied, "a snapshot beyond what is applied", meta=meta)
            self.log.snapshot = newest = meta
        return self.log.before_tail(newest.index, self.config.trailing_entries, self.config.trailing_bytes)

    def compact(self, index: int) -> None:
        """Drops the log up to ``index`` from memory. There must be a snapshot at or after ``index`` on disk."""
        self.log.compact(index)
        self.configurations.compact(self.log.offset)

    def snapshot_installed(self, meta: SnapshotMeta) -> bool:
        """Records that a received snapshot is stored, and that the state machine was restored from it.

        Returns False if the log does not continue from the snapshot; the log on disk is then useless. Raises
        LogConflictError.
        """
        return on_snapshot.installed(self, meta)

    def snapshot_failed(self, meta: SnapshotMeta) -> None:
        """Abandons a received snapshot that is corrupt or does not fit the disk. It is fetched anew after a backoff."""
        on_snapshot.failed(self, meta)

    def ready(self) -> Ready | None:
        """Returns the work that the driver must do next, or None if there is none. No work is returned twice."""
        if self.role is LEADER:
            on_append.flush(self)
        else:
            on_read.flush(self)
        log = self.log
        entries = log.take_unstored()
        hard_state = self._take_hard_state(bool(entries))
        committed: list[Entry] = []
        if self.incoming is None or not self.incoming.complete:
            committed = log.take_committed(self.config.max_committed_entries)
        soft = self._take_soft_state()
        if not (
            entries or committed or self.messages or self.messages_after_sync or self.read_states or self.chunk_requests
            or hard_state is not None or soft is not None or self.snapshot_chunk is not None
        ):  # fmt: skip
            return None
        ready = Ready(
            self.messages, self.messages_after_sync, hard_state, entries, committed, self.read_states,
            self.chunk_requests, self.snapshot_chunk, soft,
        )  # fmt: skip
        self.messages = []
        self.messages_after_sync = []
        self.read_states = []
        self.chunk_requests = []
        self.snapshot_chunk = None
        return ready

    def _take_hard_state(self, with_entries: bool) -> HardState | None:
        """Returns the hard state if it must be stored, otherwise None.

        A new commit index is not worth a sync of its own, so it is a reason to store the state only if entries are
        being written anyway (``with_entries``).
        """
        saved = self.saved_state
        if self.forgotten != NOTHING and not self.is_incomplete:
            self.forgotten = NOTHING
        commit_moved = with_entries and saved.commit != self.log.commit
        same = saved.term == self.term and saved.vote == self.vote and saved.forgotten == self.forgotten
        if same and not commit_moved:
            return None
        self.saved_state = HardState(self.term, self.vote, self.log.commit, self.forgotten)
        return self.saved_state

    def _take_soft_state(self) -> SoftState | None:
        reported = self.reported
        if reported.role is self.role and reported.leader == self.leader_id:
            return None
        self.reported = SoftState(self.role, self.leader_id)
        return self.reported


_HANDLERS: dict[type, Callable[[Raft, Any], None]] = {
    PreVoteRequest: on_vote.on_pre_vote_request,
    PreVoteReply: on_vote.on_pre_vote_reply,
    VoteRequest: on_vote.on_vote_request,
    VoteReply: on_vote.on_vote_reply,
    TimeoutNow: on_config.on_timeout_now,
    AppendRequest: on_append.on_append_request,
    AppendReply: on_append.on_append_reply,
    SnapshotChunk: on_snapshot.on_snapshot_chunk,
    SnapshotReply: on_snapshot.on_snapshot_reply,
    ReadIndexRequest: on_read.on_read_index_request,
    ReadIndexReply: on_read.on_read_index_reply,
}

__all__ = ["Raft", "RaftRole"]

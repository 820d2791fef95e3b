"""The leader's view of one follower: what it has, what is in flight, and what to send next."""

from collections import deque
from enum import Enum


class SendState(Enum):
    """How the leader sends entries to a follower.

    - PROBE: the last common entry is unknown. Send one message and wait for the reply.
    - REPLICATE: it is known. Send several messages without waiting.
    - SNAPSHOT: the entries it needs are no longer in the log. Send a snapshot, one part at a time.

    An accepted probe leads to REPLICATE, and a rejection or a broken connection from there back to PROBE. An installed
    snapshot leads to PROBE, too.
    """

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    """The leader's record of how far replication to one follower has come.

    - ``match``: the last index known to be on its disk. ``next``: the next index to send; always above ``match``.
    - ``match_round``: the newest heartbeat round that had been sent when the follower confirmed ``match``.
    - ``lost_round``: acknowledgements up to this round are ignored, because the follower has lost its log since.
    - ``waiting`` (PROBE): a probe, sent in round ``probe_round``, is unanswered.
    - ``inflight`` (REPLICATE): last index and size of each unanswered append. ``inflight_bytes``: their total size.
    - ``last_contact``: the leader's tick count when the follower last replied or received a part of a large message.
      It starts at the creation of this record, and ``Raft.paused_for`` moves it forward.
    - ``acked_round``: the newest round it replied to. ``sent_round``, ``sent_commit``: the newest ones it was sent.
    - ``leave_at``: the tick at which a removed server is forgotten at the latest; 0 for a member.
    - ``snapshot_index``, ``snapshot_offset``, ``chunk_tick`` (SNAPSHOT): which snapshot, the next offset, and when that
      part was last requested.
    """

    __slots__ = (
        "acked_round", "chunk_tick", "id", "inflight", "inflight_bytes", "last_contact", "leave_at", "lost_round",
        "match", "match_round", "next", "probe_round", "sent_commit", "sent_round", "snapshot_index",
        "snapshot_offset", "state", "waiting",
    )  # fmt: skip

    def __init__(self, server_id: str, first: int, tick: int) -> None:
        self.id = server_id
        self.match = 0
        self.match_round = 0
        self.lost_round = 0
        self.next = first
        self.state = SendState.PROBE
        self.waiting = False
        self.probe_round = 0
        self.inflight: deque[tuple[int, int]] = deque()
        self.inflight_bytes = 0
        self.last_contact = tick
        self.acked_round = 0
        self.sent_round = 0
        self.sent_commit = 0
        self.leave_at = 0
        self.snapshot_index = 0
        self.snapshot_offset = 0
        self.chunk_tick = 0

    def __repr__(self) -> str:
        return f"Progress({self.id} {self.state.value} match={self.match} next={self.next})"

    def may_send(self, max_inflight: int, max_bytes: int) -> bool:
        """Returns whether flow control allows sending more entries to this follower."""
        if self.state is SendState.REPLICATE:
            return len(self.inflight) < max_inflight and self.inflight_bytes < max_bytes
        return self.state is SendState.PROBE and not self.waiting

    def sent(self, last_index: int, size: int, read_round: int) -> None:
        """Records that the entries up to ``last_index``, with ``size`` bytes of data, were sent to the follower."""
        if self.state is SendState.REPLICATE:
            self.inflight.append((last_index, size))
            self.inflight_bytes += size
            self.next = last_index + 1
        else:
            self.waiting = True
            self.probe_round = read_round

    def matched(self, index: int, read_round: int) -> bool:
        """Records that the follower has acknowledged all entries up to ``index``. Returns whether ``match`` advanced.

        ``read_round`` is the heartbeat round of the reply, or 0 for the reply to a snapshot.
        """
        if 0 < read_round <= self.lost_round:
            return False
        advanced = index > self.match
        if advanced:
            self.match = index
            self.match_round = self.sent_round
            self.next = max(self.next, index + 1)
            while self.inflight and self.inflight[0][0] <= index:
                self.inflight_bytes -= self.inflight.popleft()[1]
        if self.state is SendState.PROBE:
            if index >= self.next - 1:
                self._enter(SendState.REPLICATE)
                self.next = self.match + 1
            elif read_round > self.probe_round:
                # The follower replied to a later heartbeat but not to the probe, so the probe was lost.
                self.waiting = False
        return advanced

    def rejected(self, hint: int, read_round: int) -> bool:
        """Goes back to probing after the follower has rejected an append.

        The next probe starts at the index ``hint``, but after the entries known to match, and if possible before the
        current ``next``. A snapshot transfer goes on, unless the follower has lost its disk.

        A stale rejection costs one more probe. Returns True if the follower has lost its disk, which shows when it
        rejects in a later round what it had acknowledged. Its earlier replies are then void, and the next request must
        belong to a new round.
        """
        if 0 < hint <= self.match and read_round > self.match_round:
            self._enter(SendState.PROBE)
            self.match = 0
            self.next = hint
            self.lost_round = self.sent_round
            return True
        if self.state is SendState.SNAPSHOT:
            return False
        target = max(self.match + 1, min(hint, self.next - 1))
        if self.state is SendState.PROBE and target == self.next:
            # The follower rejects what it once acknowledged. A later round will show whether the reply was stale or its
            # disk is lost, so at most one probe is sent per round.
            self.waiting = True
            self.probe_round = read_round
            return False
        self._enter(SendState.PROBE)
        self.next = target
        return False

    def unreachable(self) -> None:
        """Goes back to probing after a broken connection, because the messages in flight are probably lost.

        It has no effect in the states PROBE and SNAPSHOT.
        """
        if self.state is SendState.REPLICATE:
            self._enter(SendState.PROBE)
            self.next = self.match + 1

    def start_snapshot(self) -> None:
        self._enter(SendState.SNAPSHOT)
        self.snapshot_offset = 0

    def end_snapshot(self) -> None:
        self._enter(SendState.PROBE)
        self.next = self.match + 1

    def _enter(self, state: SendState) -> None:
        self.state = state
        self.waiting = False
        self.inflight.clear()
        self.inflight_bytes = 0
        # The follower may have been unable to use the commit index that it was sent, so send it again.
        self.sent_commit = 0

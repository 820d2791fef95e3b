"""The fields of a Raft server, queries on them, and its changes of role.

What always holds:

    role LEADER       leader_id == id; peers has everyone in the configuration but this server, and for a while
                      also removed servers
    role not LEADER   peers and reads, the leader's pending reads, are empty
    term, vote        the term never decreases; within a term, a vote is never changed
    forgotten         what this server may have acknowledged before it lost its disk; NOTHING once it has caught up
    noop_index        the leader's first own entry: commit_index >= noop_index means an entry of this term is committed
"""

from collections.abc import Callable, Sequence

from pyconsul.raft.config import (
    Configurations,
    RaftConfig,
    configurations_in,
)
from pyconsul.raft.log import Log
from pyconsul.raft.messages import (
    ANYTHING,
    NOOP,
    AnyMessage,
    ChunkRequest,
    Configuration,
    Entry,
    HardState,
    ReadIndexReply,
    ReadState,
    SnapshotChunk,
    SnapshotMeta,
    SoftState,
)
from pyconsul.raft.pending import (
    Backoff,
    Candidacy,
    FollowerReads,
    Incoming,
    LeaderReads,
    Rounds,
    Transfer,
    Uncommitted,
)
from pyconsul.raft.progress import Progress
from pyconsul.raft.quorum import majority, reached
from pyconsul.raft.role import LEADER, RaftRole
from pyconsul.system.clock import Random
from pyconsul.system.invariant import invariant


class RaftState:
    """The fields of one Raft server, on which the message handlers in ``on_*`` work. ``Raft`` is its subclass."""

    def __init__(
        self,
        config: RaftConfig,
        random: Random,
        hard_state: HardState = HardState(),  # noqa: B008 (immutable)
        log: Sequence[Entry] = (),
        snapshot: SnapshotMeta | None = None,
    ) -> None:
        self.config = config
        self.id = config.id
        self.random = random
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.log = Log(log, snapshot, hard_state.commit)
        self.term = max(self.term, self.log.last_term)
        # A server without a term is new, or has lost its disk and does not know what it has confirmed.
        self.forgotten = hard_state.forgotten if self.term else ANYTHING
        self.withheld_from = ""  # The last candidate that was refused because its log ends before ``forgotten``.
        self.saved_state = HardState(hard_state.term, hard_state.vote, self.log.commit, self.forgotten)
        if snapshot is not None:
            self.configurations = Configurations(snapshot.configuration_index, snapshot.configuration)
        else:
            self.configurations = Configurations(0, Configuration())
        for index, configuration in configurations_in(self.log.entries):
            if index > self.configurations.index:
                self.configurations.append(index, configuration)
        self.role = RaftRole.FOLLOWER
        self.leader_id = ""
        self.voters: tuple[str, ...] = ()
        self.is_voter = False
        self.is_alone = False
        """Whether this server is the only voter, and so a majority by itself."""
        self.read_members()

        self.ticks = 0
        # Ticks since the last message of a leader. Starting at 0 protects, for one election timeout, a lease that this
        # server may have granted before it was restarted (Raft dissertation, section 6.4.1). A new server has granted
        # none.
        self.contact_elapsed = 0 if self.term else config.election_ticks
        self.election_elapsed = 0
        self.election_timeout = 0
        self.votes: dict[str, bool] = {}
        self.candidacy: Candidacy | None = None
        self.votes_cast = 0
        """In how many terms this server has voted since it last knew a leader."""
        self.unsaved_votes = 0
        """How many saves of a new term or vote wait for the disk. The driver counts them, only for liveness."""
        self.keeps_leader = False
        """Whether a server that may not campaign remembers the leader after the leader's heartbeats stop.

        The driver of a leaving server sets this: once removed, the server hears no leader, but still forwards requests.
        """
        self.reset_election_timer()

        # The fields that only a leader uses. See on_append.py, on_read.py and on_config.py.
        self.peers: dict[str, Progress] = {}
        self.noop_index = 0
        self.hold_until = 0  # Nothing is replicated until the leader's own log is on disk up to this index.
        self.heartbeat_elapsed = 0
        self.uncommitted = Uncommitted()
        self.rounds = Rounds()
        self.reads = LeaderReads()
        self.transfer: Transfer | None = None
        self.lease_given_up = False
        self.leaving = False
        # The fields that a follower uses.
        self.follower_reads = FollowerReads(random)
        self.answered_round = (0, 0)
        """The term and round of the last append without entries that this server has acknowledged."""
        self.incoming: Incoming | None = None
        self.retry = Backoff()

        # The output that is collected for the next ``Ready``.
        self.messages: list[AnyMessage] = []
        self.messages_after_sync: list[AnyMessage] = []
        self.read_states: list[ReadState] = []
        self.chunk_requests: list[ChunkRequest] = []
        self.snapshot_chunk: SnapshotChunk | None = None
        self.reported = SoftState(RaftRole.FOLLOWER, "")

    # ---- queries

    @property
    def commit_index(self) -> int:
        return self.log.commit

    @property
    def applied_index(self) -> int:
        return self.log.applied

    @property
    def last_index(self) -> int:
        return self.log.last_index

    @property
    def last_term(self) -> int:
        return self.log.last_term

    @property
    def persisted_index(self) -> int:
        return self.log.stable

    @property
    def first_index(self) -> int:
        """The first index that is still in memory; ``last_index + 1`` if there is none."""
        return self.log.offset + 1

    @property
    def configuration(self) -> Configuration:
        """The configuration in force: the newest one in the log, committed or not."""
        return self.configurations.latest

    @property
    def configuration_index(self) -> int:
        return self.configurations.index

    @property
    def is_incomplete(self) -> bool:
        """Whether this server started with an empty disk, and may still lack entries that it once acknowledged."""
        return self.log.end < self.forgotten

    @property
    def is_unconfirmed(self) -> bool:
        """Whether the log ends with the snapshot of a ``peers.json`` recovery that no leader has continued or replaced.

        The leader's log may contradict that snapshot, so not even stale reads may be served from it. Any other
        snapshot that ends the log with a configuration entry of an earlier term looks the same, and counts too.
        """
        log = self.log
        return 0 < log.offset == log.last_index == self.configurations.index and log.offset_term < self.term

    @property
    def transferring(self) -> bool:
        return self.transfer is not None

    def progress(self) -> dict[str, Progress]:
        """Returns the leader's ``Progress`` of each other server by ID; nothing if this server is not the leader.

        Do not keep or change the values. ``ticks - last_contact`` is the time since the last contact, in ticks.
        """
        return dict(self.peers)

    def has_lease(self, due_ticks: int = 0) -> bool:
        """Returns whether this leader may answer reads from its state machine, once ``commit_index`` is applied.

        There is no lease until an entry of this term is committed. From then on, a sole voter always has one. Any other
        leader needs ``check_quorum``, and a majority must have confirmed it in a round that began less than
        ``lease_ticks`` ago. No server of that majority helps to elect another leader within its election timeout (Raft
        dissertation, section 6.4.1). The election in a leadership transfer does not wait for that timeout, so sending
        TimeoutNow gives up the lease until the next term.

        ``due_ticks`` have passed by the driver's clock, but were not yet given to ``tick`` or ``paused_for``.
        """
        if self.role is not LEADER or self.log.commit < self.noop_index:
            return False
        if self.is_alone:
            return True
        if not self.config.check_quorum or self.lease_given_up:
            return False
        start = self.rounds.confirmed_tick
        return start is not None and self.ticks + due_ticks - start < self.config.lease_ticks

    def is_confirmed(self) -> bool:
        """Returns whether a quorum confirmed this leader within the lease period, even if the lease was given up.

        The result is False until an entry of this term is committed.
        """
        if self.role is not LEADER or self.log.commit < self.noop_index:
            return False
        start = self.rounds.confirmed_tick
        return self.is_alone or (start is not None and self.ticks - start < self.config.lease_ticks)

    def is_in_contact(self, peer: Progress) -> bool:
        """Returns whether this leader has heard from a follower within an election timeout."""
        return self.ticks - peer.last_contact < self.config.election_ticks

    def snapshot_meta(self, index: int) -> SnapshotMeta:
        """Returns the metadata for a snapshot of the state machine at an applied index."""
        invariant(index <= self.log.applied, "a snapshot beyond what is applied", index=index, applied=self.log.applied)
        configuration_index, configuration = self.configurations.at(index)
        return SnapshotMeta(index, self.log.known_term(index), configuration, configuration_index)

    def majority_of(self, value: Callable[[Progress], int], own: int) -> int:
        """Returns the largest value that a majority of the voters has reached.

        ``value(peer)`` gives a follower's value. ``own`` is this server's value, which counts only if it is a voter.
        """
        peers = self.peers
        return reached([own if voter == self.id else value(peers[voter]) for voter in self.voters])

    def protects_leader(self) -> bool:
        """Returns whether this server ignores requests for votes and pre-votes because a leader may be alive.

        With ``check_quorum``, it does so while it leads, and for one election timeout after a leader's last message or
        its own restart. Vote requests of a leadership transfer are exempt.
        """
        if not self.config.check_quorum:
            return False
        return self.role is LEADER or self.contact_elapsed < self.config.election_ticks

    # ---- changes of role, used by the message handlers

    def reset_election_timer(self) -> None:
        """Restarts the election timer with a random timeout (Raft dissertation, section 3.4)."""
        self.election_elapsed = 0
        self.election_timeout = self.config.election_ticks + self.random.randrange(self.config.election_ticks)

    def set_leader(self, leader: str) -> None:
        if leader != self.leader_id:
            self.leader_id = leader
            if leader:
                if self.election_timeout >= 2 * self.config.election_ticks:
                    # A timeout lengthened by failed elections would slow the next failover.
                    self.reset_election_timer()
                self.candidacy, self.votes_cast = None, 0
            for context in self.follower_reads.take_all():
                self.answer_read("", context, 0)

    def become_follower(self, term: int, leader: str) -> None:
        invariant(term >= self.term, "terms never go back", term=term, own=self.term)
        if term > self.term:
            self.term = term
            self.vote = ""
            self.candidacy = None
        if self.role is LEADER:
            self._clear_leader_state()
        self.role = RaftRole.FOLLOWER
        self.votes = {}
        self.set_leader(leader)
        self.reset_election_timer()

    def become_leader(self) -> None:
        self.role = LEADER
        self.votes = {}
        self.set_leader(self.id)
        if self.incoming is not None and not self.incoming.complete:
            self.incoming = None
        self.lease_given_up = False
        self.leaving = False
        self.rounds = Rounds()
        self.uncommitted = Uncommitted()
        noop = self.log.last_index + 1
        self.peers = {s.id: Progress(s.id, noop, self.ticks) for s in self.configuration.servers if s.id != self.id}
        self.noop_index = noop
        # A server that won by its own vote alone did not wait for that vote to reach the disk. No entry of this term
        # may be replicated before it does. The no-op is stored with the vote or after it.
        self.hold_until = noop if majority(len(self.voters)) == 1 else 0
        self.log.append([Entry(self.term, noop, NOOP, b"")])
        self.heartbeat_elapsed = 0

    def _clear_leader_state(self) -> None:
        # A former leader may vote at once: the only lease that it had to respect was its own, which has ended.
        self.contact_elapsed = self.config.election_ticks
        for requester, context in self.reads.take_all():
            self.answer_read(requester, context, 0)
        self.peers = {}
        self.transfer = None
        self.leaving = False

    def heard_from_leader(self, leader: str) -> None:
        """Follows the sender of a message that only this term's leader can send, and restarts the election timer."""
        invariant(self.role is not LEADER, "two leaders in one term", term=self.term, own=self.id, other=leader)
        known = self.leader_id in ("", leader)
        invariant(known, "two leaders in one term", term=self.term, one=self.leader_id, other=leader)
        if self.role is not RaftRole.FOLLOWER:
            self.become_follower(self.term, leader)
        self.set_leader(leader)
        self.contact_elapsed = 0
        self.election_elapsed = 0

    def answer_read(self, requester: str, context: int, index: int) -> None:
        """Gives a read index to the server that requested it.

        ``requester`` is empty for this server's own reads. An ``index`` of 0 refuses the read.
        """
        if requester:
            self.messages.append(ReadIndexReply(self.id, requester, self.term, context, index))
        else:
            self.read_states.append(ReadState(context, index))

    def read_members(self) -> None:
        """Updates the list of voters from the configuration in force."""
        self.voters = tuple(server.id for server in self.configuration.servers if server.voter)
        self.is_voter = self.id in self.voters
        self.is_alone = self.voters == (self.id,)

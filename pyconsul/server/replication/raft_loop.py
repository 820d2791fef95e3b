"""Runs the Raft core on the event loop: sends messages, syncs the log, applies entries and completes requests.

All work of one event loop iteration is done as one batch. DiskWriter does the disk IO. The required order is described
at ``Ready`` (raft/messages.py): whatever must wait for the disk is stored with the batch that is being saved.

It is fail-stop: every entry point from the event loop passes an exception to ``RaftLoop.fail``.
"""

from __future__ import annotations

import asyncio
import logging
import math
import mmap
from collections import deque
from collections.abc import Callable
from typing import Any, Generic, Protocol

import msgspec

from pyconsul.errors import (
    DecodeError,
    LeadershipLostError,
    NotLeaderError,
    OverloadedError,
    PeerError,
    PyconsulError,
)
from pyconsul.net.raft_transport import RaftTransport
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import (
    NOOP,
    AnyMessage,
    AppendRequest,
    ChunkRequest,
    Entry,
    Ready,
    SnapshotChunk,
    SoftState,
)
from pyconsul.raft.role import LEADER
from pyconsul.server.callbacks import call_back
from pyconsul.server.read_rounds import ReadDone, ReadRounds
from pyconsul.server.replication.apply import EntryApplier
from pyconsul.server.replication.cascade_queue import CascadeQueue
from pyconsul.server.replication.cascading_deletes import CASCADING
from pyconsul.server.replication.disk_writer import DiskWriter, PendingSave
from pyconsul.server.replication.peers import Peers
from pyconsul.server.replication.raft_metrics import RaftMetrics
from pyconsul.server.replication.ticks import Ticks
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, R, encode
from pyconsul.system.clock import Clock
from pyconsul.system.limits import limit_reached
from pyconsul.system.log import pairs
from pyconsul.telemetry.metrics import Metrics

LOG_END_WAIT_SECONDS = 5.0
"""A restarted leader that commits nothing for this long, as if the others' disks are full, serves what is committed."""

FULL_DISK_SECONDS = 1.0
"""How long accepted writes wait on a full disk before they fail with an unknown outcome."""

FULL_DISK = "no space left on device: writes are refused until there is space"
FULL_DISK_UNKNOWN = "no space left on device: this write waits for room and may still be carried out"

STALLED_SECONDS = 30.0
STALLED = "no majority of the servers has stored this write yet: it may still be carried out"
"""The error when nothing was committed for this long: the followers' disks may be full."""

PROPOSALS_MAX = 16384
"""The most pending writes; further ones are rejected."""

DRAINING = "more than 0 writes are waiting"
"""The error text for a write that arrives while the leader finishes its pending writes in order to step down."""

PROGRESS_FROM = 50_000
"""Progress is logged while at least this many entries are left to apply."""

APPLY_SECONDS_MAX = 0.01
"""The longest time spent applying before yielding to the event loop. Answering those writes takes as long again."""

FIRST_STATE_INDEX = 2
"""The first entry that only a leader can write. A server that bootstraps writes the one before it by itself."""

FAILED = "this server is stopping after an error"
RESERVE_BYTES = 4 << 20
"""Address space that is never touched, and is freed so that a server without memory can still report why it stops."""


_decode = msgspec.msgpack.Decoder(AnyMessage).decode


class _Proposal(msgspec.Struct, Generic[R], eq=False):
    """A command in the log. ``outcome`` is set when its entry, or another one at its index, is applied."""

    command: Command[R]
    data: bytes
    done: Callable[[R | PyconsulError], None]
    term: int = 0
    outcome: Any = None


class SnapshotHandler(Protocol):
    """Takes, sends and installs snapshots for the loop (snapshotter.py)."""

    installing: bool

    def attach(self, raft: RaftLoop) -> None: ...

    def tick(self, now: float) -> None: ...

    def send_chunk(self, request: ChunkRequest) -> None: ...

    def receive(self, chunk: SnapshotChunk) -> None: ...


class RaftLoop:
    """One running Raft server. ``machine`` is replaced when a snapshot is installed.

    ``on_failure(error)`` is called once if it has stopped because of an error. The owner must end the server.
    """

    def __init__(
        self,
        core: Raft,
        machine: StateMachine,
        writer: DiskWriter,
        transport: RaftTransport,
        snapshots: SnapshotHandler,
        clock: Clock,
        logger: logging.Logger,
        tick_seconds: float,
        applier: EntryApplier,
        on_failure: Callable[[BaseException], None],
        metrics: Metrics | None = None,
    ) -> None:
        self.core = core
        self.machine = machine
        self.on_soft_state: Callable[[SoftState], None] = _ignore
        self.on_applied: Callable[[], None] = _nothing
        self.on_configuration: Callable[[], None] = _nothing
        self.reconfigured = asyncio.Event()
        """Set when the configuration has changed. ``PeerHealth`` clears it."""
        self.on_tick: Callable[[], None] = _nothing
        self.on_noop: Callable[[], None] = _nothing
        """Called when the state is exactly at a no-op entry."""
        self.out_of_service = ""
        """Why the state must not be used for reads and writes; usually empty."""
        self.applier = applier
        self._on_failure = on_failure
        self._reserve = mmap.mmap(-1, RESERVE_BYTES, access=mmap.ACCESS_COPY)
        self.encode: Callable[[Command[Any]], bytes] = encode
        """Encodes commands that are proposed in addition to that of a caller."""
        self.disk_full = False
        self._full_since = 0.0
        self._committed_index, self._committed_since = 0, math.inf
        """The commit index last seen, and the first tick at which writes waited for it to advance."""
        self.uncommitted_seconds = 0.0
        """For how long the log has had uncommitted entries, without any of them being committed."""
        self.heard_from_leader = False
        self._has_state_from = math.inf
        """An applied index, which it learns from its first leader."""
        self._own_log_end = 0 if core.is_incomplete or core.last_index < FIRST_STATE_INDEX else core.last_index
        """The last index at the start; 0 for a new server."""
        self._log_end_waited_seconds = 0.0
        self.last_contact = clock.monotonic()
        self.last_large_part = 0.0
        """When a part of a large message of the leader last arrived."""
        self.peers = Peers(core, transport)
        self.writer = writer
        self._snapshots = snapshots
        self._clock = clock
        self._logger = logger
        self._loop = asyncio.get_running_loop()
        self.tick_seconds = tick_seconds
        self.proposals_max = PROPOSALS_MAX
        self._is_draining = False  # Set by ``drain``, and never cleared.
        self.times = RaftMetrics(metrics or Metrics(), clock.monotonic)
        self._proposals: list[_Proposal[Any]] = []
        self.queued_bytes = 0
        """Of the commands that were proposed in this turn of the event loop, and are not in the log yet."""
        self._cascades = CascadeQueue()
        self._pending: dict[int, _Proposal[Any]] = {}
        self._finished: list[_Proposal[Any]] = []  # taken from ``_pending`` by ``_apply``, and not answered yet
        self._committed: deque[Entry] = deque()
        self._apply_scheduled = False
        self._pump_scheduled = False
        self.saves_begun = self.saves_done = 0
        self.reads = ReadRounds(core, clock.monotonic, tick_seconds)
        self._tick_handle: asyncio.TimerHandle | None = None
        self._ticks = Ticks(clock.monotonic, tick_seconds)
        self._progress_logged = 0.0
        self._stopped = False
        self._leader_term_applied = 0
        self._configuration_index = -1
        transport.on_lost = self._lost
        snapshots.attach(self)

    # Lifecycle

    def start(self) -> None:
        self._ticks.start()
        self._tick_handle = self._loop.call_later(self.tick_seconds, self._run, self._tick)
        self.wake()

    def stop(self) -> None:
        """Stops the timer. Pending requests fail with LeadershipLostError. The owner stops the disk writer."""
        self._stopped = True
        if self._tick_handle is not None:
            self._tick_handle.cancel()
        self._fail_pending(LeadershipLostError("raft is already shutdown"))
        self.reads.fail()

    def fail(self, error: BaseException) -> None:
        """Stops for good: after an unexpected exception, neither the state nor the core can be trusted."""
        if self.has_failed:
            return
        self._stopped, self.out_of_service = True, FAILED
        self._reserve.close()
        self._on_failure(error)
        self.stop()

    def take_out_of_service(self, reason: str) -> None:
        """Stops serving the state, but goes on replicating and voting. With an empty ``reason``, it serves again."""
        if self.has_failed:
            return
        self.out_of_service = reason
        if reason:
            self._fail_pending(LeadershipLostError())  # their results would come from this state
            self.reads.fail()
            self.machine.invalidate_reads()

    def drain(self) -> None:
        """Refuses all further writes, so that the pending ones can finish before ``resign``."""
        self._is_draining = True

    def resign(self) -> None:
        """Steps down and stops campaigning. For the last voter of a cluster, after it has left."""
        if self._tick_handle is not None:
            self._tick_handle.cancel()
        self.core.become_follower(self.core.term, "")
        self.reads.fail()
        self.wake()

    # The interface for the server

    @property
    def is_leader(self) -> bool:
        return self.core.role is LEADER

    @property
    def has_failed(self) -> bool:
        return self.out_of_service is FAILED

    @property
    def started_empty(self) -> bool:
        """Whether this server is new, or has lost its disk."""
        return not self._own_log_end

    @property
    def has_state(self) -> bool:
        """Whether it has applied what was committed when it first met a leader: after a restart, of its own log."""
        applied = self.machine.store.applied_index
        if applied >= self._has_state_from:
            return True
        # A single server commits nothing while its disk is full, and a backup must be possible then.
        return self.disk_full and self.is_leader and not self.started_empty and applied >= self.core.commit_index

    @property
    def is_writing(self) -> bool:
        """Whether a write is pending."""
        return bool(self._pending or self._proposals or self._cascades.waiting)

    @property
    def leads_and_caught_up(self) -> bool:
        """Whether this server leads, is in service, and has applied all entries committed by earlier leaders."""
        return self.is_leader and self._leader_term_applied == self.core.term and not self.out_of_service

    def check_leads(self, caught_up: bool = False) -> None:
        """Raises NotLeaderError; with ``caught_up`` also until a new leader has applied the entries of earlier
        terms.
        """
        if not (self.leads_and_caught_up if caught_up else self.is_leader):
            raise NotLeaderError

    @property
    def lease_is_valid(self) -> bool:
        """Whether default reads may be served from the store now.

        The lease must be valid and the next tick must not be overdue, because a paused process cannot trust its lease.
        All committed entries must be applied, because clients may have seen them already at a follower.
        """
        core = self.core
        log = core.log
        return (
            core.has_lease()
            and log.applied == log.commit
            and self._leader_term_applied == core.term
            and not self.out_of_service
            and self._clock.monotonic() < self._ticks.late_from
        )

    def propose(self, command: Command[R], data: bytes, done: Callable[[R | PyconsulError], None]) -> None:
        """Appends a command to the log.

        ``done`` is never called before this call returns. It gets the result, an ApplyError, LeadershipLostError (the
        command may or may not take effect), or NotLeaderError or OverloadedError (nothing was appended).
        """
        if self.out_of_service:
            self._loop.call_soon(done, NotLeaderError())
            return
        if self.disk_full:
            self._loop.call_soon(done, NotLeaderError() if self.core.transferring else OverloadedError(FULL_DISK))
            return
        if self._is_draining:
            self._loop.call_soon(done, OverloadedError(DRAINING))
            return
        if len(self._proposals) + len(self._pending) + len(self._cascades.waiting) >= self.proposals_max:
            limit_reached("pending_writes", self.proposals_max, "further writes are refused")
            self._loop.call_soon(done, OverloadedError(f"more than {self.proposals_max} writes are waiting"))
            return
        if not (type(command) in CASCADING and self._cascades.takes((command, data, done), self.machine.store)):
            self._proposals.append(_Proposal(command, data, done))
            self.queued_bytes += len(data)
        if not self._pump_scheduled:
            self._loop.call_soon(self._run, self._pump)
            self._pump_scheduled = True

    def set_disk_full(self, full: bool) -> None:
        """While the disk is full, writes are rejected.

        Other servers may still commit entries that are in the log already. If that takes too long, those writes fail
        with an unknown outcome.
        """
        self.disk_full = full
        self._full_since = self._clock.monotonic()

    def read_index(self, done: ReadDone, lease: bool) -> None:
        """Waits until the store contains everything that was committed before this call.

        Then calls ``done(True)``, or ``done(False)`` if that could not be confirmed; retry then. With ``lease``, the
        leader's lease is enough; otherwise a quorum must confirm it.
        """
        if self._stopped:
            self._loop.call_soon(done, False)
            return
        self.reads.add(done, lease)
        self.wake()

    def confirm_leadership(self, done: ReadDone) -> None:
        """Calls ``done(True)`` if the lease or a quorum confirms that this server was still the leader at this call."""
        if self.lease_is_valid or not self.is_leader:
            done(self.is_leader)
        else:
            self.read_index(lambda confirmed: done(confirmed and self.leads_and_caught_up), lease=True)

    def receive(self, payloads: list[bytes]) -> None:
        """Handles messages from peers; none: a large one is arriving. Raises DecodeError."""
        if self._stopped:
            return
        try:
            self._receive(payloads)
        except DecodeError:
            raise
        except Exception as error:
            self.fail(error)

    def _receive(self, payloads: list[bytes]) -> None:
        core = self.core
        if not payloads:
            if core.leader_is_sending():
                self.last_contact = self.last_large_part = self._clock.monotonic()
            return
        for payload in payloads:
            try:
                message = _decode(payload)
            except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
                raise DecodeError(f"unreadable Raft message: {error}") from error
            if message.to != core.id:
                continue  # an address that now belongs to another server; its own peers will learn that
            if not self.peers.may_send(message.sender):
                continue
            try:
                core.step(message)
            except PeerError as error:
                raise DecodeError(str(error)) from error
            if isinstance(message, AppendRequest | SnapshotChunk) and message.sender == core.leader_id:
                self.heard_from_leader = self.heard_from_leader or not core.is_unconfirmed
                self.last_contact = self._clock.monotonic()
                if self.machine.store.applied_index < self._has_state_from:
                    self._has_state_from = min(self._has_state_from, self._state_index(message))
        self.wake()

    def _state_index(self, message: AppendRequest | SnapshotChunk) -> float:
        """The index from which this server has a state to serve; infinite if the leader's message does not tell."""
        core, own_end = self.core, self._own_log_end
        if isinstance(message, SnapshotChunk):  # no leader will confirm the rest of its log
            return max(core.commit_index, FIRST_STATE_INDEX) if own_end else math.inf
        if not own_end:
            return max(message.commit, FIRST_STATE_INDEX) if self._has_state_from == math.inf else math.inf
        # A new leader's commit index is outdated until it is of its own term: after a restart, it is the stored one.
        return message.commit if core.log.term(message.commit) == message.term and message.commit < own_end else own_end

    def wake(self) -> None:
        """Processes the core's output at the end of this event loop iteration."""
        if not self._pump_scheduled:
            self._loop.call_soon(self._run, self._pump)
            self._pump_scheduled = True

    # Internals

    def _run(self, step: Callable[[], None]) -> None:
        if not self._stopped:
            try:
                step()
            except Exception as error:
                self.fail(error)

    def _tick(self) -> None:
        if self.writer.failure is not None:  # its thread may have been unable to report it
            raise self.writer.failure
        now = self._clock.monotonic()
        ticks = self._ticks.count()
        self._tick_handle = self._loop.call_later(self.tick_seconds, self._run, self._tick)
        core = self.core
        if ticks > 1 and self.is_leader:
            # A busy loop is a little late each time, a paused process a lot at once. The lease counts all of it: the
            # followers' clocks have gone on. (A follower waits longer instead: it has not been receiving.)
            core.paused_for(ticks - 1)
        role = core.role
        core.tick()
        self.times.ticked(core, role, self.tick_seconds)
        if core.is_confirmed():
            self.last_contact = now  # once deposed, it reports the age of its data from here
        self.reads.expire(now)
        if self.disk_full and self._pending and now - self._full_since >= FULL_DISK_SECONDS:
            self._fail_pending(LeadershipLostError(FULL_DISK_UNKNOWN))
        is_stuck = self._committed_index == core.log.commit < core.last_index
        self.uncommitted_seconds = self.uncommitted_seconds + self.tick_seconds if is_stuck else 0.0
        if is_stuck and self.is_leader and core.commit_index < self._own_log_end:
            self._log_end_waited_seconds += self.tick_seconds
            if self._log_end_waited_seconds >= LOG_END_WAIT_SECONDS:
                self._has_state_from = min(self._has_state_from, max(core.commit_index, FIRST_STATE_INDEX))
        if not self._pending or core.log.commit != self._committed_index:
            self._committed_index, self._committed_since = core.log.commit, math.inf
        elif now - self._committed_since >= STALLED_SECONDS:
            self._fail_pending(LeadershipLostError(STALLED))
            self._committed_since = math.inf
        else:
            self._committed_since = min(self._committed_since, now)
        self.peers.tick()
        self._snapshots.tick(now)
        self.machine.tidy()
        self.on_tick()
        self.wake()

    def _pump(self) -> None:
        self._pump_scheduled = False
        core = self.core
        if self._cascades.waiting:
            writes = self._cascades.next_writes(self.machine.store, self.encode)
            self._proposals += (_Proposal(*write) for write in writes)
        if self._proposals:
            self._propose_all()
        self.reads.begin()
        if core.reads.leased and self._clock.monotonic() < self._ticks.late_from:
            core.answer_leased_reads()
        if core.configuration_index != self._configuration_index:
            # Before anything is sent: removed servers must stay reachable until they learn of their removal.
            self._configuration_index = core.configuration_index
            self.peers.configuration_changed()
            self.on_configuration()
            self.reconfigured.set()
        deadline = self._clock.monotonic() + APPLY_SECONDS_MAX
        while (ready := core.ready()) is not None:
            self._handle(ready)
            if not ready.committed and ready.soft is None and ready.snapshot_chunk is None and not ready.chunk_requests:
                break  # sending, saving and answering reads leave the core as it is
            if self._clock.monotonic() > deadline:  # after a restart, the whole log may be committed
                self.wake()
                break

    def _propose_all(self) -> None:
        proposals, self._proposals, self.queued_bytes = self._proposals, [], 0
        core = self.core
        try:
            index = core.propose([proposal.data for proposal in proposals])
        except (NotLeaderError, OverloadedError) as error:
            # During a leadership transfer a write waits for the next leader, as during an election.
            refusal = NotLeaderError() if core.transferring else error
            if isinstance(refusal, OverloadedError):
                limit_reached("uncommitted_bytes", core.config.max_uncommitted_bytes, "further writes are refused")
            for proposal in proposals:
                call_back(proposal.done, refusal)
            return
        term = core.term
        pending = self._pending
        for proposal in proposals:
            proposal.term = term
            pending[index] = proposal
            index += 1
        self.times.proposed(index - 1, len(proposals))

    def _handle(self, ready: Ready) -> None:
        if ready.soft is not None:
            self._role_changed(ready.soft)
        for message in ready.messages:
            self.peers.send(message)
        for request in ready.chunk_requests:
            self._snapshots.send_chunk(request)
        if ready.snapshot_chunk is not None:
            # Stored before what is saved below, so that its acknowledgement does not go out earlier.
            self._snapshots.receive(ready.snapshot_chunk)
        behind = self.saves_done < self.saves_begun or ready.snapshot_chunk is not None
        if ready.hard_state is not None or ready.entries or (ready.messages_after_sync and behind):
            self._save(ready)
        else:
            for message in ready.messages_after_sync:
                self.peers.send(message)
        if ready.committed:
            self.times.committed(ready.committed[-1].index, len(ready.committed))
            self._committed.extend(ready.committed)
            if not self._apply_scheduled:  # else one loop iteration could apply for several time limits
                self._apply()
        for state in ready.read_states:
            if self.reads.confirmed(state):
                self.wake()

    def _save(self, ready: Ready) -> None:
        messages = ready.messages_after_sync
        last = ready.entries[-1] if ready.entries else None
        self.saves_begun += 1
        began, count = self._clock.monotonic(), len(ready.entries)
        is_vote = not self.core.leader_id
        self.core.unsaved_votes += is_vote

        def saved() -> None:
            self.saves_done += 1
            self.core.unsaved_votes -= is_vote
            self.times.saved(began, count)
            for message in messages:
                self.peers.send(message)
            if last is not None and not self._stopped:
                self.core.persisted(last.index, last.term)
                if self.is_leader:
                    # Now, not at the end of the iteration: the writes that this commits complete at once.
                    self._pump()

        self.writer.save(PendingSave(ready.hard_state, ready.entries, saved))

    def _lost(self, address: str) -> None:
        """The connection to a peer broke: the core probes the peer's log before it sends more."""

        def probe_again() -> None:
            for peer in self.peers.at(address):
                self.core.unreachable(peer)
                self.wake()

        self._run(probe_again)

    def _role_changed(self, soft: SoftState) -> None:
        self.times.role_changed(soft.role)
        if soft.role is LEADER:
            self._leader_term_applied = 0
            self.heard_from_leader = True
            self._has_state_from = min(self._has_state_from, self._own_log_end or math.inf, self.core.noop_index)
        else:
            self._fail_pending(LeadershipLostError())
        self.on_soft_state(soft)

    def _fail_pending(self, error: PyconsulError) -> None:
        pending, self._pending = self._pending, {}
        finished, self._finished = self._finished, []
        for proposal in (*finished, *pending.values()):
            call_back(proposal.done, error)
        self._cascades.fail(error)
        proposals, self._proposals, self.queued_bytes = self._proposals, [], 0
        for proposal in proposals:
            call_back(proposal.done, NotLeaderError())

    def _apply(self) -> None:
        is_outside_pump, self._apply_scheduled = self._apply_scheduled, False
        if not self._committed or self._snapshots.installing:
            return
        core = self.core
        machine, apply = self.machine, self.applier.apply
        committed = self._committed
        pending = self._pending
        finished = self._finished
        began = self._clock.monotonic()
        deadline = began + APPLY_SECONDS_MAX
        applied = core.applied_index
        entry = committed[0]
        while committed:
            entry = committed.popleft()
            if entry.index <= applied:
                continue  # covered by a snapshot that was installed meanwhile
            proposal = pending.pop(entry.index, None)
            if proposal is not None:
                finished.append(proposal)
            if proposal is not None and proposal.term == entry.term:
                proposal.outcome = apply(machine, entry, proposal.command, proposal.data)
            else:
                if proposal is not None:
                    proposal.outcome = LeadershipLostError()
                apply(machine, entry)
                if entry.kind == NOOP:
                    self.on_noop()
            if self._clock.monotonic() > deadline:
                self._log_progress(entry.index)
                break
        if entry.index > applied:
            core.applied(entry.index)
        if entry.term == core.term and self.is_leader:
            self._leader_term_applied = core.term
        self.times.applied(began, machine.applied)
        self.on_applied()
        self._finished = []
        for proposal in finished:
            call_back(proposal.done, proposal.outcome)
        self.reads.applied()
        if is_outside_pump or self._committed or self._cascades.waiting:
            self.resume_applying()

    def resume_applying(self) -> None:
        """Completes the reads that have waited for the state, and goes on with the committed entries."""
        self.reads.applied()
        if self._committed and not self._apply_scheduled:
            self._loop.call_soon(self._run, self._apply)
            self._apply_scheduled = True
        self.wake()

    def _log_progress(self, index: int) -> None:
        """Logs the progress once a second while many entries are being applied, for example after a restart."""
        behind = self.core.commit_index - index
        now = self._clock.monotonic()
        if behind >= PROGRESS_FROM and now - self._progress_logged >= 1.0:
            self._progress_logged = now
            self._logger.info("applying the log", extra=pairs(index=index, of=self.core.commit_index))

    def snapshot_restored(self, machine: StateMachine) -> None:
        """Another server's snapshot replaced the state. Continues with the entries after it."""
        self.machine = machine
        self.resume_applying()


def _ignore(soft: SoftState) -> None:
    """Placeholder until the server sets its callback."""


def _nothing() -> None:
    """Placeholder until the server sets its callback."""

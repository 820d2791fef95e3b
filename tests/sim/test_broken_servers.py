"""Deliberate bugs around the consensus core, each of which the simulator of whole servers must find.

What a run is judged by is only worth something if it notices; so every line that the driver gets right for a reason is
got wrong here once.
"""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from pyconsul.errors import DiskFullError, InvariantError, RpcError, StorageError
from pyconsul.net.rpc import RpcFailure
from pyconsul.raft import on_read
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import HardState, ReadState, Ready, SnapshotMeta
from pyconsul.raft.progress import Progress
from pyconsul.server import consensus
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus import Consensus
from pyconsul.server.leadership import expiry, lock_delays, session_timers
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.peer_rpc.consensus_rpc import ConsensusHandlers
from pyconsul.server.replication import disk_writer
from pyconsul.server.replication.apply import EntryApplier
from pyconsul.server.replication.disk_writer import DiskWriter, PendingSave
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.replication.snapshotter import Snapshotter
from pyconsul.server.tokens import TokenResolver
from pyconsul.state.fsm import digests
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.state_stream import write_snapshot
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.snapshots import SnapshotStore
from tests.sim.injected_bugs import FORGOTTEN_VOTE, NOT_DURABLE, Bugs, Patch, cases, find
from tests.sim.runtime import IO, SimFiles
from tests.sim.server_cluster import run_seed
from tests.sim.servers import defects, fakes, token_clients
from tests.sim.servers.fault_model import FAULTS, HEARSAY, Setting
from tests.sim.servers.nemesis import Nemesis

GAP_IN_LOG = "entries continue the stored log"
STATES_DIFFER = r"state machine safety: the state of s\d differs"
INVALID_LEASE = r"lease: s\d would serve"
EARLY_EXPIRY = r"session \S+ has ended at \S+ it was promised until"
STALE_TOKEN = r"the history of token/\d has no explanation"
STILL_CORRUPTED = r"the replicas differ at the end; corrupted: \['s"

BUGS = Bugs()
bug = BUGS.expecting


# The disk


@bug(r"does not start after a crash: \S+ is damaged")
def nothing_is_ever_synced(patch: Patch) -> None:
    patch.setattr(SimFiles, "sync", lambda self, handle: None)


@bug(FORGOTTEN_VOTE)
def the_vote_is_not_stored(patch: Patch) -> None:
    save = RaftStorage.save

    def forgetful(self: RaftStorage, hard_state: HardState | None, entries: Any) -> None:
        save(self, hard_state and HardState(hard_state.term, "", hard_state.commit), entries)

    patch.setattr(RaftStorage, "save", forgetful)


@bug(FORGOTTEN_VOTE)
def term_and_vote_wait_for_the_next_entries(patch: Patch) -> None:
    save = RaftStorage.save

    def lazy(self: RaftStorage, hard_state: HardState | None, entries: Any) -> None:
        if entries:
            save(self, hard_state, entries)

    patch.setattr(RaftStorage, "save", lazy)


@bug(NOT_DURABLE)
def entries_count_as_stored_before_they_are(patch: Patch) -> None:
    save = fakes.SimDiskWriter.save

    def hasty(self: Any, batch: PendingSave) -> None:
        if batch.entries and batch.entries[0].index > 1:  # the first comes with a vote, which is another bug
            self._loop.call_soon(batch.done)
            batch = PendingSave(batch.hard_state, batch.entries, lambda: None)
        save(self, batch)

    patch.setattr(fakes.SimDiskWriter, "save", hasty)


@bug(f"{NOT_DURABLE}|{FORGOTTEN_VOTE}")
def messages_do_not_wait_for_the_disk(patch: Patch) -> None:
    handle = RaftLoop._handle

    def hasty(self: RaftLoop, ready: Ready) -> None:
        ready.messages += ready.messages_after_sync
        ready.messages_after_sync = []
        handle(self, ready)

    patch.setattr(RaftLoop, "_handle", hasty)


@bug(FORGOTTEN_VOTE)
def merged_batches_keep_the_oldest_hard_state(patch: Patch) -> None:
    merge = disk_writer.merge

    def old(batches: Any) -> Any:
        first = next((batch.hard_state for batch in batches if batch.hard_state is not None), None)
        return first, merge(batches)[1]

    patch.setattr(disk_writer, "merge", old)


@bug(f"{NOT_DURABLE}|{GAP_IN_LOG}")
def merged_batches_lose_all_but_the_last_entries(patch: Patch) -> None:
    merge = disk_writer.merge

    def short(batches: Any) -> Any:
        return merge(batches)[0], next((list(b.entries) for b in reversed(batches) if b.entries), [])

    patch.setattr(disk_writer, "merge", short)


@bug(f"{NOT_DURABLE}|{GAP_IN_LOG}")
def a_full_disk_is_ignored(patch: Patch) -> None:
    save = RaftStorage.save

    def careless(self: RaftStorage, hard_state: HardState | None, entries: Any) -> None:
        try:
            save(self, hard_state, entries)
        except DiskFullError:
            return

    patch.setattr(RaftStorage, "save", careless)


@bug(f"{NOT_DURABLE}|{GAP_IN_LOG}")
def a_failed_sync_is_ignored(patch: Patch) -> None:
    """The server goes on, and takes for durable what may not be."""
    save = RaftStorage.save

    def careless(self: RaftStorage, hard_state: HardState | None, entries: Any) -> None:
        try:
            save(self, hard_state, entries)
        except DiskFullError:
            raise
        except StorageError:
            self._guard.failed = None

    patch.setattr(RaftStorage, "save", careless)


@bug(STATES_DIFFER)
def entries_of_a_newer_version_are_skipped(patch: Patch) -> None:
    """A server skips a committed entry that it cannot decode, so servers have different data during an upgrade."""
    apply = EntryApplier.apply

    def careless(self: EntryApplier, machine: Any, entry: Any, *proposed: Any) -> Any:
        with contextlib.suppress(StorageError):
            return apply(self, machine, entry, *proposed)
        return machine.skip(entry.index)

    patch.setattr(EntryApplier, "apply", careless)


# Time


@bug(INVALID_LEASE)
def the_lease_is_not_checked_after_a_pause(patch: Patch) -> None:
    """A paused leader trusts its expired lease, so a default read returns old data after a failover."""
    has_lease = Raft.has_lease
    patch.setattr(Raft, "has_lease", lambda self, due_ticks=0: has_lease(self))


@bug(INVALID_LEASE)
def late_ticks_are_counted_once(patch: Patch) -> None:
    """A busy leader's lease lasts too long, so a default read returns old data after a failover."""
    patch.setattr(Raft, "paused_for", lambda self, ticks: None)


@bug(EARLY_EXPIRY)
def sessions_end_in_half_their_time(patch: Patch) -> None:
    patch.setattr(session_timers, "TTL_MULTIPLIER", 0.5)


@bug(EARLY_EXPIRY)
def renewals_are_promised_too_easily(patch: Patch) -> None:
    """A deposed leader acknowledges renewals, also of sessions about to end, and forwards the end of an expired session
    to the next leader. So a session ends although its renewal was acknowledged.
    """
    renew = expiry.Expiry.renew

    def late(self: expiry.Expiry, session_id: str) -> Any:
        self._invalidating.discard(session_id)
        return renew(self, session_id)

    def hasty(self: ConsensusHandlers, session_id: bytes, reply: Any) -> None:
        reply(None, rpc_methods.encode_result(self._expiry.renew(session_id.decode())))

    patch.setattr(expiry.Expiry, "renew", late)
    patch.setattr(ConsensusHandlers, "_on_renew", hasty)
    patch.setattr(Consensus, "submit_here", Consensus.submit)


@bug("cannot renew sessions")
def sessions_are_renewed_by_the_lease_alone(patch: Patch) -> None:
    """A leader has no lease after a failed leadership transfer, so all locks with a TTL are lost."""
    patch.setattr(Raft, "stand_for_next_term", lambda self: None)  # as on slow disks: the lease stays lost
    patch.setattr(RaftLoop, "confirm_leadership", lambda self, done: done(self.lease_is_valid))


@bug("its delay lasts until")
def lock_delays_are_not_kept(patch: Patch) -> None:
    """A key is locked during its lock-delay, as when a new leader grants locks before it has applied its log."""
    patch.setattr(lock_delays.LockDelays, "start", lambda self, keys, lock_delay_ns, now_s: None)


# Reads


@bug(INVALID_LEASE)
def default_reads_do_not_wait_for_what_is_committed(patch: Patch) -> None:
    """The leader serves reads before it has applied all committed entries, so a later read can see an older value."""

    def hasty(self: RaftLoop) -> bool:
        return self.leads_and_caught_up and self.core.has_lease()

    patch.setattr(RaftLoop, "lease_is_valid", property(hasty))


@bug(INVALID_LEASE)
def default_reads_need_no_lease(patch: Patch) -> None:
    patch.setattr(RaftLoop, "lease_is_valid", property(lambda self: self.leads_and_caught_up))


def _pause_and_isolate_the_leader(self: Nemesis) -> None:
    """It resumes when its successor has acknowledged writes, and does not learn of that."""
    leader = self.cluster.leader()
    if leader is None or leader.process is None:
        self.runtime.push(1.0, IO, self.turn)
        return
    self.network.blocked = {pair for each in self.cluster.nodes for pair in ((leader.name, each), (each, leader.name))}
    leader.process.stand_still()
    self.runtime.push(8.0, IO, partial(leader.process.go_on, True))


@bug("stale leader read")
def a_leader_answers_for_its_followers_without_a_lease(patch: Patch) -> None:
    def hasty(raft: Raft, due_ticks: int) -> None:
        if raft.log.commit < raft.noop_index:
            return  # an index of an earlier term would stop the follower, which is another bug
        reads = raft.reads
        leased, reads.leased = reads.leased, []
        for asker, context in leased:
            raft.answer_read(asker, context, raft.log.commit)

    patch.setattr(Nemesis, "turn", _pause_and_isolate_the_leader)
    patch.setattr(on_read, "answer_leased", hasty)


@bug("stale (leader|consistent) read")
def a_follower_answers_before_it_has_applied(patch: Patch) -> None:
    handle = RaftLoop._handle

    def hasty(self: RaftLoop, ready: Ready) -> None:
        ready.read_states = [
            ReadState(state.context, state.index and min(state.index, max(1, self.core.applied_index)))
            for state in ready.read_states
        ]
        handle(self, ready)

    patch.setattr(RaftLoop, "_handle", hasty)


@bug(STALE_TOKEN)
def revoked_tokens_are_remembered(patch: Patch) -> None:
    patch.setattr(TokenResolver, "_changed", lambda self: None)


@bug(STALE_TOKEN)
def tokens_are_resolved_by_an_old_state(patch: Patch) -> None:
    patch.setattr(token_clients, "MODES", [ReadMode.STALE])


# Answers


@bug("a write was acknowledged and is not committed")
def writes_succeed_when_leadership_is_lost(patch: Patch) -> None:
    def hopeful(self: RaftLoop, error: Any) -> None:
        pending, self._pending = self._pending, {}
        for proposal in pending.values():
            proposal.done(True)

    patch.setattr(RaftLoop, "_fail_pending", hopeful)


@bug(STATES_DIFFER)
def waiting_writes_survive_leadership(patch: Patch) -> None:
    """A deposed leader applies its pending writes instead of the entries that replace them."""

    class Agreeable(int):
        def __eq__(self, other: object) -> bool:
            return True

        __hash__ = int.__hash__

    propose_all = RaftLoop._propose_all

    def in_any_term(self: RaftLoop) -> None:
        propose_all(self)
        for proposal in self._pending.values():
            proposal.term = Agreeable(proposal.term)

    patch.setattr(RaftLoop, "_propose_all", in_any_term)
    patch.setattr(RaftLoop, "_fail_pending", lambda self, error: None)


@bug("one write is in the log twice")
def a_write_is_sent_again_when_its_answer_is_lost(patch: Patch) -> None:
    answered = consensus._Write._forwarded

    def again(self: Any, failure: RpcFailure | RpcError | None, result: bytes) -> None:
        if isinstance(failure, RpcError):
            self._hold()
        else:
            answered(self, failure, result)

    patch.setattr(consensus._Write, "_forwarded", again)


@bug("a write that was refused for good is committed")
def refused_writes_are_kept_for_later(patch: Patch) -> None:
    """The client hears that nothing was done, and the leader does it all the same."""
    propose = RaftLoop.propose

    def both(self: RaftLoop, command: Any, data: bytes, done: Any) -> None:
        full, self.disk_full = self.disk_full, False
        propose(self, command, data, (lambda result: None) if full else done)
        if full:
            self.disk_full = True
            propose(self, command, data, done)

    patch.setattr(RaftLoop, "propose", both)


# Snapshots


@bug("a snapshot beyond what is applied")
def a_snapshot_claims_one_entry_more(patch: Patch) -> None:
    meta = Raft.snapshot_meta

    def boastful(self: Raft, index: int) -> SnapshotMeta:
        honest = meta(self, index)
        return SnapshotMeta(index + 1, honest.term, honest.configuration, honest.configuration_index)

    patch.setattr(Raft, "snapshot_meta", boastful)


@bug(r"has applied \d+, its core says")
def the_state_goes_on_while_a_snapshot_begins(patch: Patch) -> None:
    """The state is looked at when the first chunk is fetched, not when the snapshot gets its index."""

    def late(self: StateMachine) -> Iterator[bytes]:
        yield from write_snapshot(self.store.freeze())

    patch.setattr(StateMachine, "snapshot", late)


@bug(r"does not start after a crash: \S+\.snap is damaged")
def snapshots_are_not_synced(patch: Patch) -> None:
    from pyconsul.storage.snapshots import SnapshotWriter

    patch.setattr(SnapshotWriter, "_sync", lambda self: None)
    # The read-back that verifies them sees the page cache, so it does not notice.


@bug(r"s\d stays behind")
def a_refused_snapshot_is_sent_again_and_again(patch: Patch) -> None:
    """The leader keeps sending the same damaged snapshot, so a new server never joins."""
    patch.setattr(SnapshotStore, "verify", lambda self, index: None)


@bug(r"ends although nothing is wrong with it: .*the snapshot received for index \d+ is damaged")
def a_damaged_snapshot_ends_its_receiver(patch: Patch) -> None:
    """A new server that receives a damaged snapshot never joins."""

    def strict(self: DiskWriter, job: Callable[[], None]) -> Any:
        finished = self._loop.create_future()

        def run() -> None:
            job()
            self.report(finished.set_result, None)

        self.run(run)
        return finished

    patch.setattr(DiskWriter, "finish", strict)


@bug(r"has applied \d+, its core says")
def an_installed_snapshot_leaves_the_state_as_it_was(patch: Patch) -> None:
    restored = RaftLoop.snapshot_restored
    patch.setattr(RaftLoop, "snapshot_restored", lambda self, machine: restored(self, self.machine))


@bug(r"s\d stays behind")
def a_lost_log_is_not_noticed(patch: Patch) -> None:
    parted = Progress.rejected

    def trusting(self: Progress, hint: int, read_round: int) -> bool:
        return parted(self, max(hint, self.match + 1), read_round)

    patch.setattr(Progress, "rejected", trusting)


# Defects


@bug(STATES_DIFFER)
def an_exception_in_apply_drops_the_entry(patch: Patch) -> None:
    """A follower lacks an acknowledged write, and still serves consistent reads."""
    apply = EntryApplier.apply

    def careless(self: EntryApplier, machine: Any, entry: Any, command: Any = None, data: bytes = b"") -> Any:
        try:
            return apply(self, machine, entry, command, data)
        except InvariantError:
            if command is not None:  # the proposer would have no result for its client
                raise
            return self._drop(machine, entry)

    # More exceptions than usual, since many strike after the entry has had its effect, or at one that has none.
    patch.setitem(defects.PLACES, "apply", (StateMachine, "apply", 0.02))
    patch.setattr(EntryApplier, "apply", careless)


def _corrupt_a_replica_in_each_seed(patch: Patch) -> None:
    patch.override(Setting, has_defects=True, verification_seconds=1.0, client_pause=0.4)


@bug(STILL_CORRUPTED)
def the_keys_are_not_hashed(patch: Patch) -> None:
    """Verification overlooks a table, so replicas differ for good."""
    _corrupt_a_replica_in_each_seed(patch)
    patch.setattr(digests, "_in_order", lambda rows: digests._in_any_order([], int))


@bug(STILL_CORRUPTED)
def a_repair_replaces_nothing(patch: Patch) -> None:
    """A repair keeps the wrong state, so replicas differ for good."""

    async def nothing(self: Snapshotter, meta: SnapshotMeta) -> None:
        return None

    _corrupt_a_replica_in_each_seed(patch)
    patch.setattr(Snapshotter, "replace_state", nothing)


ONLY_FAULTS = {
    "a_leader_answers_for_its_followers_without_a_lease": {"partition", "pause"},
    "a_refused_snapshot_is_sent_again_and_again": set(),
    "a_repair_replaces_nothing": {"corruption"},
    "an_exception_in_apply_drops_the_entry": {"exception"},
    "late_ticks_are_counted_once": {"pause"},
    "sessions_are_renewed_by_the_lease_alone": {"member", "loss"},
    "the_keys_are_not_hashed": {"corruption"},
    "the_lease_is_not_checked_after_a_pause": {"pause"},
    "waiting_writes_survive_leadership": {"partition"},
}
"""For the bugs that few seeds show when faults of all kinds happen."""


def run_with(name: str, seed: int) -> None:
    run_seed(seed, without=frozenset(FAULTS).difference(ONLY_FAULTS.get(name, FAULTS)), gossip=HEARSAY)


SHOWN_BY = {
    "a_damaged_snapshot_ends_its_receiver": 9,
    "a_follower_answers_before_it_has_applied": 1,
    "a_full_disk_is_ignored": 7,
    "a_lost_log_is_not_noticed": 2,
    "a_refused_snapshot_is_sent_again_and_again": 3,
    "a_write_is_sent_again_when_its_answer_is_lost": 2,
    "an_exception_in_apply_drops_the_entry": 1,
    "default_reads_do_not_wait_for_what_is_committed": 2,
    "default_reads_need_no_lease": 2,
    "entries_of_a_newer_version_are_skipped": 2,
    "late_ticks_are_counted_once": 3,
    "merged_batches_keep_the_oldest_hard_state": 9,
    "refused_writes_are_kept_for_later": 13,
    "renewals_are_promised_too_easily": 7,
    "revoked_tokens_are_remembered": 2,
    "sessions_are_renewed_by_the_lease_alone": 4,
    "term_and_vote_wait_for_the_next_entries": 4,
    "the_lease_is_not_checked_after_a_pause": 4,
    "the_state_goes_on_while_a_snapshot_begins": 11,
    "tokens_are_resolved_by_an_old_state": 7,
    "writes_succeed_when_leadership_is_lost": 9,
}


@pytest.mark.slow
@pytest.mark.timeout(0)
@pytest.mark.parametrize(("name", "seed"), cases(BUGS, SHOWN_BY))
def test_the_server_simulator_detects_a_deliberate_bug_in_the_code_around_the_raft_core(name: str, seed: int) -> None:
    find(BUGS[name], partial(run_with, name), seed)

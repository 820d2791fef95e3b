"""Deliberate bugs, each of which the simulator must find within a bounded number of seeds.

What this guards is the simulator: a checker that has never convicted anybody proves nothing. Rules whose breach needs a
rarer accident than a few hundred short seeds bring (patience with a working leader, for one) have unit tests instead.
"""

from collections.abc import Callable
from typing import Any

import pytest

from pyconsul.raft import on_append, on_commit, on_read, on_vote
from pyconsul.raft.core import Raft, RaftRole
from pyconsul.raft.log import Log
from pyconsul.raft.messages import (
    AppendReply,
    AppendRequest,
    HardState,
    ReadState,
    SnapshotMeta,
    VoteReply,
    VoteRequest,
)
from pyconsul.raft.pending import Rounds
from tests.sim import raft_cluster, raft_disk_loss
from tests.sim.injected_bugs import FORGOTTEN_VOTE, NOT_DURABLE, Bugs, Patch, cases, find
from tests.sim.raft_actors import Actors

pytestmark = pytest.mark.gate

SECOND_VOTE = r"votes for s\d in term \d+ and voted for"
INVALID_LEASE = r"lease: s\d (would serve|has it in term)"

BUGS = Bugs()
bug = BUGS.expecting


def _isolate_one_server_after_another(patch: Patch, mean_pause_ms: float) -> None:
    """Instead of the nemesis and the operator. The victim is a leader if there is one, so logs often diverge."""

    def isolate(self: Actors) -> None:
        cluster = self.cluster
        if cluster.now < cluster.quiet_from:
            cluster.after(cluster.random.expovariate(1 / mean_pause_ms), self.nemesis)
            leader = cluster.leader()
            victim = leader.id if leader else cluster.random.choice(cluster.founders)
            cluster.blocked = {pair for each in cluster.nodes for pair in ((victim, each), (each, victim))}

    patch.setattr(Actors, "nemesis", isolate)
    patch.setattr(Actors, "operator", lambda self: None)


@bug(FORGOTTEN_VOTE)
def the_vote_is_not_stored(patch: Patch) -> None:
    take = Raft._take_hard_state

    def forgetful(self: Raft, with_entries: bool) -> HardState | None:
        state = take(self, with_entries)
        return state and HardState(state.term, "", state.commit)

    patch.setattr(Raft, "_take_hard_state", forgetful)


@bug(FORGOTTEN_VOTE)
def the_term_is_not_stored(patch: Patch) -> None:
    patch.setattr(Raft, "_take_hard_state", lambda self, with_entries: None)


@bug(SECOND_VOTE)
def a_vote_is_given_twice(patch: Patch) -> None:
    def generous(raft: Raft, message: VoteRequest) -> None:
        granted = raft.log.up_to_date(message.last_index, message.last_term)
        raft.messages_after_sync.append(VoteReply(raft.id, message.sender, raft.term, granted))

    patch.setitem(_handlers(), VoteRequest, generous)


@bug("leader completeness")
def a_shorter_log_gets_votes(patch: Patch) -> None:
    patch.setattr(Log, "up_to_date", lambda self, last_index, last_term: True)


@bug("leader completeness")
def logs_are_compared_by_length_alone(patch: Patch) -> None:
    _isolate_one_server_after_another(patch, mean_pause_ms=60)
    patch.setattr(Log, "up_to_date", lambda self, last_index, last_term: last_index >= self.last_index)


@bug(r"commits \d+ of term \d+ by counting")
def older_terms_are_committed_by_counting(patch: Patch) -> None:
    def hasty(raft: Raft) -> None:
        index = raft.majority_of(lambda peer: peer.match, raft.log.stable)
        if index > raft.log.commit:
            raft.log.commit = index
            raft.uncommitted.committed(index)

    patch.setattr(on_commit, "advance_commit", hasty)


@bug(NOT_DURABLE)
def the_leader_counts_itself_before_its_sync(patch: Patch) -> None:
    def hasty(raft: Raft) -> None:
        index = raft.majority_of(lambda peer: peer.match, raft.log.last_index)
        if index > raft.log.commit and index >= raft.noop_index:
            raft.log.commit = index
            raft.uncommitted.committed(index)

    patch.setattr(on_commit, "advance_commit", hasty)


@bug(NOT_DURABLE)
def a_follower_answers_before_its_sync(patch: Patch) -> None:
    handle = on_append.on_append_request

    def hasty(raft: Raft, message: AppendRequest) -> None:
        handle(raft, message)
        raft.messages += raft.messages_after_sync
        raft.messages_after_sync = []

    patch.setitem(_handlers(), AppendRequest, hasty)


@bug(NOT_DURABLE)
def a_heartbeat_answer_speaks_of_unsynced_entries(patch: Patch) -> None:
    handle = on_append.on_append_request

    def hasty(raft: Raft, message: AppendRequest) -> None:
        handle(raft, message)
        reply = raft.messages[-1] if raft.messages else None
        if isinstance(reply, AppendReply) and reply.success and not message.entries:
            match = max(message.prev_index, raft.log.offset)
            raft.messages[-1] = AppendReply(raft.id, reply.to, reply.term, True, match, 0, 0, reply.read_round)

    patch.setitem(_handlers(), AppendRequest, hasty)


@bug(INVALID_LEASE)
def the_lease_never_ends(patch: Patch) -> None:
    def for_ever(self: Raft, due_ticks: int = 0) -> bool:
        return self.role is RaftRole.LEADER and self.log.commit >= self.noop_index

    patch.setattr(Raft, "has_lease", for_ever)


@bug(INVALID_LEASE)
def the_lease_begins_with_the_answer(patch: Patch) -> None:
    confirm = Rounds.confirm
    count_round = on_read.count_round

    def late(raft: Raft) -> None:
        before = raft.rounds.confirmed
        count_round(raft)
        if raft.rounds.confirmed > before:
            raft.rounds.confirmed_tick = raft.ticks + 6

    patch.setattr(Rounds, "confirm", confirm)
    patch.setattr(on_read, "count_round", late)


@bug(INVALID_LEASE)
def the_lease_forgets_a_standstill(patch: Patch) -> None:
    patch.setattr(Raft, "paused_for", lambda self, ticks: None)


@bug(INVALID_LEASE)
def the_lease_begins_before_the_first_commit(patch: Patch) -> None:
    has_lease = Raft.has_lease

    def early(self: Raft, due_ticks: int = 0) -> bool:
        noop, self.noop_index = self.noop_index, 0
        try:
            return has_lease(self, due_ticks)
        finally:
            self.noop_index = noop

    patch.setattr(Raft, "has_lease", early)


@bug("stale read")
def a_read_is_not_confirmed(patch: Patch) -> None:
    def hasty(raft: Raft) -> None:
        for asker, context in raft.reads.waiting:
            raft.answer_read(asker, context, raft.log.commit)
        raft.reads.waiting = []

    patch.setattr(on_read, "share_round", hasty)


@bug("stale read")
def a_read_does_not_wait_for_the_first_commit(patch: Patch) -> None:
    share = on_read.share_round

    def hasty(raft: Raft) -> None:
        noop, raft.noop_index = raft.noop_index, 0
        try:
            share(raft)
        finally:
            raft.noop_index = noop

    patch.setattr(on_read, "share_round", hasty)


@bug("stale read")
def a_follower_answers_reads_by_itself(patch: Patch) -> None:
    def alone(raft: Raft, context: int, lease: bool) -> None:
        raft.read_states.append(ReadState(context, raft.log.commit))

    patch.setattr(on_read, "ask", alone)


@bug("state machine safety")
def a_follower_commits_beyond_what_was_compared(patch: Patch) -> None:
    handle = on_append.on_append_request

    def eager(raft: Raft, message: AppendRequest) -> None:
        handle(raft, message)
        raft.log.commit = max(raft.log.commit, min(message.commit, raft.log.last_index))

    patch.setitem(_handlers(), AppendRequest, eager)


@bug("log matching")
def the_entry_before_is_not_compared(patch: Patch) -> None:
    _isolate_one_server_after_another(patch, mean_pause_ms=60)
    term = Log.term

    class Agreeable(int):
        def __eq__(self, other: object) -> bool:
            return True

        def __ne__(self, other: object) -> bool:
            return False

        __hash__ = int.__hash__

    def agree(self: Log, index: int) -> int | None:
        found = term(self, index)
        return None if found is None else Agreeable(found)

    handle = on_append.on_append_request

    def blind(raft: Raft, message: AppendRequest) -> None:
        patch.setattr(Log, "term", agree)
        try:
            handle(raft, message)
        finally:
            patch.setattr(Log, "term", term)

    patch.setitem(_handlers(), AppendRequest, blind)


@bug(NOT_DURABLE)
def conflicting_entries_are_kept(patch: Patch) -> None:
    patch.setattr(
        Log, "find_conflict", lambda self, entries: max(0, min(len(entries), self.last_index - entries[0].index + 1))
    )


@bug(NOT_DURABLE)
def a_majority_is_half(patch: Patch) -> None:
    def half(self: Raft, value: Callable[[Any], int], own: int) -> int:
        values = sorted(own if voter == self.id else value(self.peers[voter]) for voter in self.voters)
        return values[len(values) // 2] if values else 0

    patch.setattr(Raft, "majority_of", half)


@bug(NOT_DURABLE)
def nonvoters_count(patch: Patch) -> None:

    def everybody(raft: Raft) -> None:
        raft.voters = tuple(server.id for server in raft.configuration.servers)
        raft.is_voter = raft.id in raft.voters

    patch.setattr(Raft, "read_members", everybody)


@bug("a snapshot beyond what is applied")
def a_snapshot_claims_one_entry_more(patch: Patch) -> None:
    meta = Raft.snapshot_meta

    def boastful(self: Raft, index: int) -> SnapshotMeta:
        honest = meta(self, index)
        return SnapshotMeta(index + 1, honest.term, honest.configuration, honest.configuration_index)

    patch.setattr(Raft, "snapshot_meta", boastful)


@bug("no single leader after the faults")
def a_snapshot_forgets_the_configuration(patch: Patch) -> None:
    from pyconsul.raft.messages import Configuration

    meta = Raft.snapshot_meta

    def forgetful(self: Raft, index: int) -> SnapshotMeta:
        return SnapshotMeta(index, meta(self, index).term, Configuration(), 0)

    patch.setattr(Raft, "snapshot_meta", forgetful)


@bug(r"positions: \d+")
def an_installed_snapshot_keeps_the_old_log(patch: Patch) -> None:
    def careless(self: Log, meta: SnapshotMeta) -> bool:
        self.applied = self.applying = meta.index
        self.commit = max(self.commit, meta.index)
        self.snapshot = meta
        return True

    patch.setattr(Log, "install", careless)


@bug(f"{FORGOTTEN_VOTE}|{SECOND_VOTE}")
def candidates_ask_before_their_own_vote_is_stored(patch: Patch) -> None:
    campaign = on_vote.campaign

    def hasty(raft: Raft, *, pre_vote: bool, transfer: bool = False) -> None:
        campaign(raft, pre_vote=pre_vote, transfer=transfer)
        requests = [message for message in raft.messages_after_sync if isinstance(message, VoteRequest)]
        raft.messages += requests
        raft.messages_after_sync = [m for m in raft.messages_after_sync if not isinstance(m, VoteRequest)]

    patch.setattr(on_vote, "campaign", hasty)


def _lose_disks_in_each_seed(patch: Patch) -> None:
    """Often, and while another server lags behind."""
    patch.setattr(raft_cluster, "DISKS_LOST_EVERY", 1)
    patch.setattr(raft_disk_loss, "PAUSE", 20.0)
    _isolate_one_server_after_another(patch, mean_pause_ms=150)


@bug("leader completeness")
def a_server_without_its_disk_votes_for_anybody(patch: Patch) -> None:
    _lose_disks_in_each_seed(patch)
    patch.setattr(
        on_vote, "_may_lead", lambda raft, message: raft.log.up_to_date(message.last_index, message.last_term)
    )


@bug("leader completeness")
def a_server_without_its_disk_stands_for_election(patch: Patch) -> None:
    _lose_disks_in_each_seed(patch)
    patch.setattr(Raft, "is_incomplete", False)


def _handlers() -> dict[type, Any]:
    from pyconsul.raft import core

    return core._HANDLERS


SHOWN_BY = {
    "a_follower_commits_beyond_what_was_compared": 3,
    "a_read_does_not_wait_for_the_first_commit": 13,
    "a_read_is_not_confirmed": 8,
    "a_server_without_its_disk_stands_for_election": 4,
    "a_server_without_its_disk_votes_for_anybody": 3,
    "a_snapshot_forgets_the_configuration": 6,
    "an_installed_snapshot_keeps_the_old_log": 1,
    "candidates_ask_before_their_own_vote_is_stored": 5,
    "conflicting_entries_are_kept": 4,
    "logs_are_compared_by_length_alone": 1,
    "older_terms_are_committed_by_counting": 2,
    "the_lease_begins_with_the_answer": 6,
    "the_lease_forgets_a_standstill": 2,
    "the_lease_never_ends": 2,
}


@pytest.mark.timeout(0)
@pytest.mark.parametrize(("name", "seed"), cases(BUGS, SHOWN_BY))
def test_the_raft_simulator_detects_a_deliberate_bug_in_the_raft_core(name: str, seed: int) -> None:
    find(BUGS[name], raft_cluster.run_seed, seed)

"""Deliberate bugs in how a cluster is founded, changed and restored. The simulated operator must find each."""

import asyncio
from collections.abc import Callable
from functools import partial

import pytest

from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.health import succession
from pyconsul.server.leadership.autopilot_runner import AutopilotRunner
from pyconsul.server.lifecycle import admission, leaving, outside_leaders, recovery_watch
from pyconsul.server.lifecycle.bootstrapper import Bootstrapper
from pyconsul.server.replication.catch_up import CatchUp
from pyconsul.server.replication.peers import Peers
from pyconsul.server.replication.snapshotter import Snapshotter
from pyconsul.state.changes.timeline import Timeline
from pyconsul.state.fsm.state_stream import write_snapshot
from pyconsul.storage.peers_file import PeersFile
from tests.sim.agents.operations.cluster import OperatorSetting
from tests.sim.injected_bugs import LONG_SEEDS_MAX, Bug, Patch, Plant, find
from tests.sim.operator_cluster import run_seed

pytestmark = [pytest.mark.slow, pytest.mark.timeout(0)]

BUGS: dict[str, tuple[Bug, list[str]]] = {}


def bug(plan: str, violation: str) -> Callable[[Plant], Plant]:
    """``plan``: the steps that bring it out. ``violation``: a pattern for how the run fails."""

    def register(plant: Plant) -> Plant:
        BUGS[plant.__name__] = Bug(plant, violation), plan.split()
        return plant

    return register


@bug("expect-1 grow:closed-port", "founds a second cluster")
def a_server_that_does_not_answer_is_taken_for_new(patch: Patch) -> None:
    is_cluster_in_gossip = Bootstrapper._is_cluster_in_gossip

    async def at_last(self, attempt):
        found = await is_cluster_in_gossip(self, attempt)
        if attempt >= 6:
            self.silent = []
        return found

    patch.setattr(Bootstrapper, "_is_cluster_in_gossip", at_last)


@bug("bootstrap-and-two rebuild:leftovers", "two logs are taken for one")
def a_server_follows_any_leader_that_gossip_knows(patch: Patch) -> None:
    patch.setattr(Peers, "may_send", lambda self, server_id, may_follow: server_id != self._core.id)


@bug("expect-3 shrink-by-two", "does not heal after shrink-by-two: there is no leader")
def a_leaving_server_keeps_the_leadership_that_it_is_handed(patch: Patch) -> None:
    patch.setattr(leaving, "refuse_leadership", lambda *arguments: asyncio.sleep(0))
    patch.setattr(ConsensusServer, "_staying_successor", lambda self: None)


@bug("expect-3 replace-all:sleeper", "is new and is kept out")
def one_old_server_keeps_all_new_ones_out(patch: Patch) -> None:
    patch.setattr(Timeline, "origin", "")
    patch.setattr(admission, "can_elect", lambda server, outsiders: True)


@bug("expect-3 restore restore", "a restore is undone")
def a_snapshot_is_of_the_state_after_the_tick_that_chose_it(patch: Patch) -> None:
    take = Snapshotter._take

    async def later(self, meta, chunks):
        core, store = self.raft.core, self.raft.machine.store
        await take(self, core.snapshot_meta(core.applied_index), write_snapshot(store.freeze()))

    patch.setattr(Snapshotter, "_take", later)
    patch.override(OperatorSetting, snapshot_threshold=1, multiplier=1, step_seconds=0.003)


@bug("expect-3 power-cut", r"answers from entry \d+, and had applied")
def a_restarted_server_answers_while_it_replays(patch: Patch) -> None:
    target_from = CatchUp._target_from
    patch.setattr(CatchUp, "_target_from", lambda self, told: 0 if self.own_log_end else target_from(self, told))


@bug("expect-3 down-and-up", "the dead keep their votes")
def a_replaced_identity_gets_the_grace_period_of_a_late_server(patch: Patch) -> None:
    removals = AutopilotRunner._removals

    def after_grace(self, membership, state, policy, now):
        return removals(self, membership, state, policy, now) if now >= self._unknown_gone_from else []

    patch.setattr(AutopilotRunner, "_removals", after_grace)
    patch.setattr(succession, "is_replaced", lambda *arguments: False)


@bug("expect-3 new-volumes", "is ready, and cannot vote")
def a_server_is_ready_without_a_vote(patch: Patch) -> None:
    patch.setattr(succession, "NO_VOTE", "")


@bug("expect-3 recover-cut-off", "a leader does not name the recovery")
def a_leader_does_not_ask_its_silent_voters_about_a_recovery(patch: Patch) -> None:
    patch.setattr(recovery_watch.RecoveryWatch, "_silent_members", lambda self: ())


@bug("expect-3 abandon-recovery", "a leader does not name the recovery")
def no_server_notices_an_abandoned_recovery(patch: Patch) -> None:
    patch.setattr(recovery_watch, "are_split_by_recovery", lambda one, other: False)


@bug("expect-3 forget-peers-json", "uses a forgotten peers.json")
def peers_json_counts_for_ever(patch: Patch) -> None:
    patch.setattr(PeersFile, "is_expired", lambda self: False)


@bug("expect-3 miss-a-replacement", "a majority elects no leader")
def an_outside_candidate_is_heard_for_three_seconds_with_any_multiplier(patch: Patch) -> None:
    check_leader = outside_leaders.OutsideLeaders._check_leader

    async def briefly(self, server):
        patch.setattr(outside_leaders, "FOLLOW_TICKS", 3.0 / self._raft.tick_seconds)
        await check_leader(self, server)

    patch.setattr(outside_leaders.OutsideLeaders, "_check_leader", briefly)


@pytest.mark.parametrize("name", BUGS)
def test_the_simulator_detects_a_deliberate_bug_in_bootstrap_membership_changes_or_recovery(name: str) -> None:
    planted, plan = BUGS[name]
    find(planted, partial(run_seed, plan=plan), 0, LONG_SEEDS_MAX)

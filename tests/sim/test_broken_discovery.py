"""Deliberate bugs on the way from a health check to a load balancer. The simulator must find each."""

from collections.abc import Callable
from functools import partial
from typing import Any
from unittest.mock import AsyncMock

import pytest

from pyconsul.api.cache.agent_cache import AgentCache
from pyconsul.dns import search
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local import anti_entropy, denied_writes, node_owner
from pyconsul.local.check_runner import CheckRunner
from pyconsul.local.last_run import Downtime, LastRun
from pyconsul.local.services import LocalServices
from pyconsul.local.sync_plan import SyncPlan
from pyconsul.rpc.forwarding import client_side, consensus
from pyconsul.server.leadership import lost_members
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.commands import Deregister
from tests.sim.discovery_cluster import run_seed
from tests.sim.injected_bugs import LONG_SEEDS_MAX, Bug, Patch, Plant, find

pytestmark = [pytest.mark.slow, pytest.mark.timeout(0)]

BUGS: dict[str, tuple[Bug, tuple[str, ...]]] = {}
NOT_SYNCED = r"at c\d:\d+ (passes, and is unhealthy|does not pass, and is healthy) since"


def bug(violation: str, *faults: str) -> Callable[[Plant], Plant]:
    """``violation``: a pattern for how the run fails. ``faults``: those that bring it out."""

    def register(plant: Plant) -> Plant:
        BUGS[plant.__name__] = Bug(plant, violation), faults
        return plant

    return register


@bug(NOT_SYNCED, "hung-disk:client")
def the_result_of_a_check_waits_for_the_disk(patch: Patch) -> None:
    report = LocalServices._report

    async def after_writes(self: LocalServices, *result: str) -> None:
        await self.writer.flush()
        await report(self, *result)

    patch.setattr(LocalServices, "_report", after_writes)


@bug(NOT_SYNCED, "other-address:client")
def another_address_in_the_catalog_is_taken_for_a_rival(patch: Patch) -> None:
    patch.setattr(node_owner, "may_be_misaddressed", lambda node, catalog, rivals: False)


@bug(NOT_SYNCED, "mute:follower")
def a_sync_keeps_waiting_at_a_sick_server(patch: Patch) -> None:
    patch.setattr(consensus, "call_server", lambda *call, is_urgent=False: client_side.call_server(*call))


def _remove_first(patch: Patch, is_chosen: Callable[[Deregister], str]) -> None:
    make = SyncPlan.make

    async def reordered(self: SyncPlan) -> None:
        await make(self)
        self.commands.sort(key=lambda each: not (isinstance(each, Deregister) and is_chosen(each)))

    patch.setattr(SyncPlan, "make", reordered)


@bug("passes, and was never healthy")
def a_check_is_removed_before_its_successor_is_written(patch: Patch) -> None:
    _remove_first(patch, lambda command: command.check_id)


@bug("a sync empties db")
def an_instance_is_removed_before_its_successor_is_written(patch: Patch) -> None:
    _remove_first(patch, lambda command: command.service_id)


@bug(NOT_SYNCED, "deleted-service-token:client")
def results_are_written_only_with_the_services_token(patch: Patch) -> None:
    patch.setattr(anti_entropy, "substitute_for", lambda denied, state, node: None)


@bug("passes, and is unhealthy", "deleted-agent-token:client")
def removals_are_written_only_with_the_agents_token(patch: Patch) -> None:
    patch.setattr(anti_entropy, "substitute_for", lambda denied, state, node: None)


@bug("passes, and is unhealthy", "deleted-service-token:client")
def an_instance_stays_at_the_port_that_it_has_left(patch: Patch) -> None:
    patch.setattr(denied_writes, "_place", lambda service, node: ())


@bug("shows a state from before that server's disk", "new-disk:follower")
def a_server_without_state_serves_stale_reads(patch: Patch) -> None:
    patch.setattr(RaftLoop, "has_state", True)


@bug(r"a (cached|DNS) \w+ of .* (misses the change|is outdated)")
def the_cache_keeps_its_first_result(patch: Patch) -> None:
    store = AgentCache._store

    def keep(self: AgentCache, entry: Any, result: Any) -> None:
        store(self, entry, entry.result or result)

    patch.setattr(AgentCache, "_store", keep)


@bug("a DNS read of .* shows a state that the catalog did not have")
def dns_serves_critical_instances(patch: Patch) -> None:
    patch.setattr(search, "is_healthy", lambda statuses, only_passing: True)


@bug("passes, and its host has not returned", "blackout-and-loss:client")
def a_host_that_does_not_return_keeps_the_long_grace(patch: Patch) -> None:
    patch.setattr(GossipPool, "unseen", lambda self: [])


@bug("has returned in time, and has lost its lock", "blackout:client")
def a_new_leader_fails_hosts_that_are_still_booting(patch: Patch) -> None:
    patch.setattr(lost_members, "LOST_SECONDS", 0.0)


@bug("has ended with its host, and its agent passes it", "reboot:client")
def a_stored_status_outlives_a_leave(patch: Patch) -> None:
    patch.setattr(GossipPool, "had_left", False)
    patch.setattr(LastRun, "downtime", lambda self: Downtime.BRIEF)


@bug("has ended with its host, and its agent passes it", "power-cut:client")
def a_stored_status_outlives_a_power_cut(patch: Patch) -> None:
    patch.setattr(LastRun, "downtime", lambda self: Downtime.BRIEF)


@bug("does not pass, and is healthy", "reboot:client")
def checks_have_no_early_run(patch: Patch) -> None:
    patch.setattr(CheckRunner, "_run_early", AsyncMock(return_value=None))


@pytest.mark.parametrize("name", BUGS)
def test_the_simulator_detects_a_deliberate_bug_in_service_discovery(name: str) -> None:
    planted, faults = BUGS[name]
    find(planted, partial(run_seed, faults=faults), 0, LONG_SEEDS_MAX)

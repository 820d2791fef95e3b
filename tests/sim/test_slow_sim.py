"""Reactions to slowness do no harm where all servers are slow. TEST_SEED selects other seeds."""

import math
from functools import partial

import pytest

from pyconsul.raft import on_vote
from pyconsul.raft.core import Raft
from pyconsul.rpc.forwarding import health_poll
from pyconsul.server.health import own_health
from pyconsul.server.leadership import autopilot
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.replication import sick_leader
from tests.sim.agents.harm import FAILED_TRANSFER
from tests.sim.injected_bugs import LONG_SEEDS_MAX, Bugs, Patch, find
from tests.sim.slow_cluster import run_seed
from tests.support import seeds
from tests.support.slow_conditions import EVENTS, MIXES, RANGES, Conditions

NUMBERS = range(1, len(MIXES) + 1)
SLOWEST_SYNCS, LONGEST_LINKS, MOST_STOLEN, LONGEST_STALLS, THINNEST_LINKS = 2, 3, 4, 6, 11
STALLS_OF_SLOW_IDLE_DISKS = 301
BUGS = Bugs()


def test_twelve_consecutive_seeds_cover_every_cluster_event_and_the_extreme_of_every_kind_of_slowness() -> None:
    drawn = [Conditions.of(seeds.first_seed() + number) for number in NUMBERS]
    assert {each.event for each in drawn} == set(EVENTS)
    for name, (_, far) in RANGES.items():
        assert far in [getattr(each, name) for each in drawn], name


@pytest.mark.parametrize(
    "number",
    [pytest.param(each, marks=pytest.mark.gate if each == LONGEST_STALLS else pytest.mark.slow) for each in NUMBERS],
)
def test_uniformly_slow_servers_cause_no_needless_election_failed_request_or_lost_session(number: int) -> None:
    assert run_seed(seeds.first_seed() + number).counts["requests"] > 100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "event"),
    [(STALLS_OF_SLOW_IDLE_DISKS, "none"), (MOST_STOLEN, "full disk"), (LONGEST_LINKS, FAILED_TRANSFER)],
)
def test_uniformly_slow_servers_keep_their_leader_in_disk_stalls_and_recover_from_a_full_disk_or_failed_transfer(
    seed: int, event: str
) -> None:
    run_seed(seed, event)


@BUGS.expecting("needless change of leader.*a dead holder kept its lock")
def a_leader_hands_over_for_a_short_stall(patch: Patch) -> None:
    patch.setattr(sick_leader, "HUNG_TICKS", own_health.STALLED_TICKS)


@BUGS.expecting("no read or no write for")
def late_votes_do_not_count(patch: Patch) -> None:
    patch.setattr(on_vote, "CANDIDACY_TIMEOUTS", 2)


@BUGS.expecting("requests failed without a cause")
def an_agent_blames_the_server_for_its_own_link(patch: Patch) -> None:
    patch.setattr(health_poll, "LINK_BYTES_PER_SECOND_MIN", math.inf)
    patch.setattr(rpc_methods, "BULK_SECONDS", math.inf)  # so that polls wait behind large values


@BUGS.expecting("have no vote")
def a_slow_server_is_not_promoted(patch: Patch) -> None:
    patch.setattr(own_health, "HEARTBEAT_TICKS", 0)  # so that crowded hosts count as starved
    patch.setattr(autopilot, "SLOWNESS", ())


@BUGS.expecting("LastContact")
def a_leader_without_a_lease_stays_unconfirmed(patch: Patch) -> None:
    patch.setattr(Raft, "is_confirmed", Raft.has_lease)
    patch.setattr(Raft, "stand_for_next_term", lambda self: None)


SHOWN_BY = {
    "a_leader_hands_over_for_a_short_stall": (LONGEST_STALLS, "none"),
    "late_votes_do_not_count": (SLOWEST_SYNCS, "restart"),
    "an_agent_blames_the_server_for_its_own_link": (THINNEST_LINKS, "none"),
    "a_slow_server_is_not_promoted": (MOST_STOLEN, "new server"),
    "a_leader_without_a_lease_stays_unconfirmed": (LONGEST_LINKS, FAILED_TRANSFER),
}


@pytest.mark.slow
@pytest.mark.timeout(0)
@pytest.mark.parametrize("name", BUGS)
def test_the_simulator_detects_a_deliberate_bug_in_how_agents_react_to_slowness(name: str) -> None:
    """Searches the seeds that have the same mix of conditions as the noted one."""
    seed, event = SHOWN_BY[name]
    find(BUGS[name], partial(run_seed, event=event), seed, LONG_SEEDS_MAX, step=len(MIXES))

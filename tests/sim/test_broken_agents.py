"""Deliberate bugs in how agents cope with a sick server. The simulator of whole agents must find each, by the check
that is meant for it.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from pyconsul.api.feed.subscription_health import SubscriptionHealth
from pyconsul.raft import on_read
from pyconsul.rpc.forwarding import client_side, to_leader
from pyconsul.rpc.forwarding.server_monitor import ServerMonitor
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus import Consensus
from pyconsul.server.health.own_health import ServerHealth
from pyconsul.server.replication.sick_leader import SickLeader
from pyconsul.state.changes.recent_changes import RecentChanges
from pyconsul.state.changes.timeline import Timeline
from pyconsul.state.store import Store
from tests.sim.agent_cluster import run_seed
from tests.sim.injected_bugs import LONG_SEEDS_MAX, Bug, Patch, Plant, find

pytestmark = [pytest.mark.slow, pytest.mark.timeout(0)]

BUGS: dict[str, tuple[Bug, str]] = {}


def bug(fault: str, violation: str) -> Callable[[Plant], Plant]:
    """``fault``: the one that brings it out, in most seeds. ``violation``: a pattern for how the run fails."""

    def register(plant: Plant) -> Plant:
        BUGS[plant.__name__] = Bug(plant, violation), fault
        return plant

    return register


# Liveness


@bug("cut-off:follower", r"no (read|write) at c\d")
def a_client_agent_stays_with_a_leaderless_server(patch: Patch) -> None:
    patch.setattr(ServerMonitor, "run", lambda self: asyncio.Event().wait())
    patch.setattr(client_side._RetriedRequest, "retry_refused", lambda self, may_repeat=True: False)


@bug("hung-disk:follower", r"no read at s\d")
def a_follower_never_forwards(patch: Patch) -> None:
    patch.setattr(to_leader.LeaderForwarder, "forwards", lambda self, mode: False)


@bug("hung-disk:follower", r"no news for a watcher at s\d")
def blocking_queries_stay_at_a_stalled_follower(patch: Patch) -> None:
    patch.setattr(to_leader._WaitingRequest, "reconsider", lambda self: None)


@bug("full-disk:follower", r"no event of a stream at s\d")
def streams_stay_at_a_stalled_follower(patch: Patch) -> None:
    patch.setattr(SubscriptionHealth, "refusal", lambda self, mode, began: None)


def _followers_answer_all_reads_themselves(patch: Patch) -> None:
    """No bug, but then a follower depends on ReadIndex."""

    def stay_inactive(self: to_leader.LeaderForwarder) -> None:
        self.is_active = False

    patch.setattr(to_leader.LeaderForwarder, "_health_changed", stay_inactive)


@bug("late:follower", r"no read at s\d")
def a_late_reply_to_read_index_is_ignored(patch: Patch) -> None:
    _followers_answer_all_reads_themselves(patch)
    patch.setattr(on_read, "ATTEMPTS", 1)


@bug("hung-disk:leader", "still leads")
def a_leader_with_a_hung_disk_stays(patch: Patch) -> None:
    patch.setattr(SickLeader, "_causes", lambda self: [])


# Safety


@bug("paused:follower", "a write is applied twice")
def a_write_with_an_unknown_outcome_is_repeated(patch: Patch) -> None:
    patch.setattr(client_side, "READ_METHODS", {*client_side.READ_METHODS, b"PUT"})


@bug("late:follower", "a read is not linearizable")
def a_follower_serves_default_reads_from_its_own_state(patch: Patch) -> None:
    read_now = Consensus.read_now
    patch.setattr(Consensus, "read_now", lambda self, mode: read_now(self, ReadMode.STALE))


@bug("hung-disk:follower", "a stale read understates its age")
def contact_with_the_leader_is_taken_for_fresh_state(patch: Patch) -> None:
    since_contact = property(lambda self: self._clock.monotonic() - self._raft.last_contact)
    patch.setattr(ServerHealth, "staleness_seconds", since_contact)


@bug("killed:leader", "is not the next one")
def a_resumed_stream_skips_a_change(patch: Patch) -> None:
    after = RecentChanges.after

    def but_the_first_of_many(self: RecentChanges, index: int, selection: Any) -> Any:
        found = after(self, index, selection)
        return found and (found[0][1:] if len(found[0]) > 3 else found[0], found[1])

    patch.setattr(RecentChanges, "after", but_the_first_of_many)


@bug("peers-json:follower", "is not the next one")
def a_stream_resumes_in_another_timeline(patch: Patch) -> None:
    patch.setattr(Timeline, "includes", lambda self, id_, index: True)


@bug("peers-json:follower", "a write gets the index")
def a_recovery_uses_the_indexes_of_the_lost_writes_again(patch: Patch) -> None:
    patch.setattr(Store, "skip_indexes", lambda self, count: None)


@pytest.mark.parametrize("name", BUGS)
def test_the_agent_simulator_detects_a_deliberate_bug_in_the_handling_of_a_faulty_server(name: str) -> None:
    planted, fault = BUGS[name]
    find(planted, partial(run_seed, faults=[fault]), 0, LONG_SEEDS_MAX)


def test_no_read_fails_at_a_follower_with_delayed_messages_even_if_it_forwards_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    _followers_answer_all_reads_themselves(Patch(monkeypatch))
    assert run_seed(0, ["late:follower"]).counts["failed: read"] == 0

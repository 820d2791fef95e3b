"""In each simulator, a deliberate bug counts as found only by its expected violation, never by a mistake in the bug."""

import asyncio
import contextlib
import logging
from functools import partial

import pytest

from pyconsul.errors import StorageError
from pyconsul.raft.core import Raft
from pyconsul.system.failures import call_each
from tests.sim import agent_cluster, raft_cluster, server_cluster
from tests.sim.injected_bugs import NOTED_SEED_MAX, Bug, Bugs, IncidentalError, cases, find
from tests.sim.runtime import current_process
from tests.sim.servers.fault_model import FAULTS, HEARSAY, MEMBERS

pytestmark = pytest.mark.gate

run_servers = partial(server_cluster.run_seed, seconds=1.0, without=frozenset(FAULTS))
SIMULATORS = {
    "raft": (raft_cluster.run_seed, "no single leader"),
    "servers": (partial(run_servers, gossip=HEARSAY), "No cluster leader"),
    "members": (partial(run_servers, gossip=MEMBERS), "No cluster leader"),
    "agents": (partial(agent_cluster.run_seed, faults=[]), "no leader"),
}
"""How to run a seed, and the violation if no leader is ever elected."""

each_simulator = pytest.mark.parametrize("simulator", SIMULATORS)


def search(simulator, tick, violation=None):
    """Plants ``tick`` in place of ``Raft.tick``, without which no election begins."""
    run_seed, no_leader = SIMULATORS[simulator]
    find(Bug(lambda patch: patch.setattr(Raft, "tick", tick), violation or no_leader), run_seed, 1, 0)


def mistake():
    raise AttributeError("a misspelled name")


@each_simulator
def test_a_bug_counts_as_found_by_its_expected_violation(simulator):
    search(simulator, lambda self: None)


@each_simulator
def test_a_bug_does_not_count_as_found_by_another_violation(simulator):
    with pytest.raises(pytest.fail.Exception, match="'stale read' not found"):
        search(simulator, lambda self: None, "stale read")


@each_simulator
def test_a_type_error_in_an_injected_bug_is_reported_as_incidental_even_if_it_matches_the_expected_violation(simulator):
    with pytest.raises(IncidentalError, match="TypeError"):
        search(simulator, lambda: None, "positional argument")


@each_simulator
def test_a_swallowed_exception_in_an_injected_bug_is_reported_although_the_expected_violation_follows(simulator):
    def plant(patch):
        patch.setattr(Raft, "tick", lambda: None)
        wrong_signature = Raft.tick

        def swallowing_caller(self):
            with contextlib.suppress(TypeError):
                wrong_signature(self)

        patch.setattr(Raft, "tick", swallowing_caller)

    run_seed, no_leader = SIMULATORS[simulator]
    with pytest.raises(IncidentalError, match="TypeError") as raised:
        find(Bug(plant, no_leader), run_seed, 1, 0)
    assert no_leader in str(raised.value.__context__)


def as_storage_error():
    try:
        mistake()
    except AttributeError:
        raise StorageError("the disk has failed") from None


def logged_with_traceback():
    call_each([mistake])


def logged_without_traceback():
    try:
        mistake()
    except AttributeError:
        logging.getLogger("agent").error("something has failed")


def in_a_task():
    async def work():
        mistake()

    asyncio.gather(work(), return_exceptions=True)


def in_a_thread():
    asyncio.gather(asyncio.get_running_loop().run_in_executor(None, mistake), return_exceptions=True)


def as_the_cause_of_a_stop():
    try:
        as_storage_error()
    except StorageError as error:
        current_process().owner.failed(error)


@pytest.mark.parametrize(
    ("simulator", "hide"),
    [
        *((simulator, hide) for simulator in SIMULATORS for hide in (as_storage_error, logged_with_traceback)),
        *(("servers", hide) for hide in (logged_without_traceback, in_a_task, in_a_thread, as_the_cause_of_a_stop)),
    ],
)
def test_a_wrapped_or_logged_exception_in_an_injected_bug_is_reported_as_incidental(simulator, hide):
    once = [hide]
    with pytest.raises(IncidentalError, match="a misspelled name"):
        search(simulator, lambda self: once and once.pop()())


@pytest.mark.parametrize("violation", ["", ".", ".*", "stale read|", "Violation"])
def test_an_injected_bug_is_refused_if_its_expected_violation_pattern_matches_any_violation(violation):
    with pytest.raises(ValueError, match="names no particular violation"):
        Bug(lambda patch: None, violation)


def test_an_injected_bug_is_refused_as_too_rare_if_the_seed_that_exposes_it_is_above_the_limit():
    bugs = Bugs(rare=Bug(lambda patch: None, "stale read"))
    assert cases(bugs, {"rare": NOTED_SEED_MAX})
    with pytest.raises(ValueError, match="choose faults that bring these bugs out"):
        cases(bugs, {"rare": NOTED_SEED_MAX + 1})

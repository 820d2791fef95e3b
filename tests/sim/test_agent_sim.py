"""Seeds of whole simulated agents. TEST_SEED selects others. A failure names the command that repeats it."""

import os
import random
import subprocess
import sys

import pytest

from tests.sim.agent_cluster import run_seed
from tests.sim.agents.nemesis import FAULTS
from tests.support import seeds
from tests.support.soak import scaled

IN_GATE = ("cut-off:follower", "hung-disk:leader")


@pytest.mark.parametrize(
    "fault", [pytest.param(each, marks=pytest.mark.gate if each in IN_GATE else pytest.mark.slow) for each in FAULTS]
)
def test_the_api_stays_correct_and_available_during_a_fault(fault: str) -> None:
    counts = run_seed(seeds.first_seed() + FAULTS.index(fault), [fault]).counts
    for what in ("reads", "writes", "stale reads", "blocking queries", "health by streaming", "stream events: change"):
        assert counts[what] > 20, what


@pytest.mark.slow
@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("kind", ["cut-off", "paused", "killed", "mute", "very-late", "hung-disk"])
def test_writes_that_followers_authorize_optimistically_stay_correct_and_available_during_a_fault(
    kind: str, role: str
) -> None:
    fault = f"{kind}:{role}"
    assert run_seed(seeds.first_seed() + FAULTS.index(fault), [fault], has_acls=True).counts["writes"] > 20


@pytest.mark.gate
def test_without_faults_no_request_fails_and_only_restores_reset_streams() -> None:
    cluster = run_seed(1, [])
    assert [what for what in cluster.counts if what.startswith("failed")] == []
    assert 0 < cluster.counts["stream events: reset"] <= 5 * cluster.history.replacements


@pytest.mark.soak
@pytest.mark.timeout(0)
def test_the_api_stays_correct_and_available_under_the_faults_of_random_seeds() -> None:
    first = random.Random(seeds.seed()).randrange(10_000, 10_000_000)
    for seed in range(first, first + scaled(len(FAULTS))):
        run_seed(seed)


@pytest.mark.slow
def test_an_agent_simulation_with_one_seed_gives_the_same_output_under_different_python_hash_seeds() -> None:
    command = [sys.executable, "-m", "tests.sim.agent_cluster", "4", "--faults", "power-loss:leader"]
    first, second = (
        subprocess.run(command, env={**os.environ, "PYTHONHASHSEED": each}, capture_output=True, check=True).stdout
        for each in "12"
    )
    assert first == second
    assert b"restored snapshot" in first

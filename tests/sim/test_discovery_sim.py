"""Seeds of simulated service discovery. TEST_SEED selects others. A failure names the command that repeats it."""

import os
import random
import subprocess
import sys

import pytest

from tests.sim.agents.discovery.clients import WAYS
from tests.sim.agents.discovery.nemesis import FAULTS, OWN_FAULTS
from tests.sim.discovery_cluster import run_seed
from tests.support import seeds
from tests.support.soak import scaled

IN_GATE = "hung-disk:client"
IN_FULL_SUITE = (*OWN_FAULTS, "mute:follower", "paused:follower")


@pytest.mark.parametrize(
    "fault",
    [pytest.param(each, marks=pytest.mark.gate if each == IN_GATE else pytest.mark.slow) for each in IN_FULL_SUITE],
)
def test_discovery_results_follow_the_health_of_service_instances_during_a_fault(fault: str) -> None:
    counts = run_seed(seeds.first_seed() + FAULTS.index(fault), [fault]).counts
    for what in ("blocking queries", *(f"reads: {way}" for way in WAYS)):
        assert counts[what] > 20, what


@pytest.mark.soak
@pytest.mark.timeout(0)
def test_discovery_results_follow_the_health_of_service_instances_under_the_faults_of_random_seeds() -> None:
    first = random.Random(seeds.seed()).randrange(10_000, 10_000_000)
    for seed in range(first, first + scaled(len(FAULTS))):
        run_seed(seed)


@pytest.mark.slow
def test_a_discovery_simulation_with_one_seed_gives_the_same_output_under_different_python_hash_seeds() -> None:
    command = [sys.executable, "-m", "tests.sim.discovery_cluster", "0", "--faults"]
    first, second = (
        subprocess.run(command, env={**os.environ, "PYTHONHASHSEED": each}, capture_output=True, check=True).stdout
        for each in "12"
    )
    assert first == second
    assert b"Deregistered service" in first

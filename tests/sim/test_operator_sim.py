"""Plans of the simulated operator. TEST_SEED selects other seeds. A failure names the command that repeats it."""

import os
import random
import subprocess
import sys

import pytest

from tests.sim.agents.operations.operator import MISTAKES
from tests.sim.agents.operations.steps import FOUNDINGS, STEPS
from tests.sim.operator_cluster import run_seed
from tests.support import seeds
from tests.support.soak import scaled

SCENARIOS = (
    "tutorial",
    "tutorial-at-once",
    "tutorial-at-once:closed-port",
    "expect-1 grow-by-tutorial:closed-port",
    "expect-1 grow-by-tutorial-at-once:closed-port",
    "expect-1 grow:closed-port",
    "bootstrap-and-two rebuild:leftovers",
    "expect-3 replace-all:sleeper",
)


@pytest.mark.gate
@pytest.mark.parametrize("step", STEPS)
def test_a_cluster_becomes_healthy_by_itself_after_a_correctly_performed_maintenance_procedure(step: str) -> None:
    number = seeds.first_seed() + STEPS.index(step)
    counts = run_seed(number, [FOUNDINGS[number % len(FOUNDINGS)], step]).counts
    assert counts[f"step: {step}"] and counts["writes"]


@pytest.mark.parametrize("plan", SCENARIOS)
@pytest.mark.parametrize(
    "number", [pytest.param(each, marks=pytest.mark.slow if each else pytest.mark.gate) for each in range(8)]
)
def test_no_data_is_lost_when_bootstrap_settings_or_stale_servers_could_form_a_second_cluster(
    plan: str, number: int
) -> None:
    assert run_seed(seeds.first_seed() + number, plan.split()).counts["writes"]


@pytest.mark.slow
@pytest.mark.parametrize("mistake", MISTAKES)
@pytest.mark.parametrize("step", STEPS)
def test_a_cluster_heals_once_the_operator_corrects_a_mistake_in_a_maintenance_procedure(
    step: str, mistake: str
) -> None:
    number = seeds.first_seed() + STEPS.index(step) + MISTAKES.index(mistake)
    counts = run_seed(number, [FOUNDINGS[number % len(FOUNDINGS)], f"{step}:{mistake}"]).counts
    assert counts[f"mistake: {mistake}"] and counts["writes"]


@pytest.mark.soak
@pytest.mark.timeout(0)
def test_random_sequences_of_maintenance_procedures_lose_no_data() -> None:
    first = random.Random(seeds.seed()).randrange(10_000, 10_000_000)
    for seed in range(first, first + scaled(3 * len(STEPS))):
        run_seed(seed)


@pytest.mark.slow
def test_an_operator_simulation_with_one_seed_gives_the_same_output_under_different_python_hash_seeds() -> None:
    command = [sys.executable, "-m", "tests.sim.operator_cluster", "0", "--plan", "tutorial", "replace:killed"]
    first, second = (
        subprocess.run(command, env={**os.environ, "PYTHONHASHSEED": each}, capture_output=True, check=True).stdout
        for each in "12"
    )
    assert first == second
    assert b"promoting server to voter" in first

"""No command and no request makes ``apply`` raise, or leads replicas to different states.

The states are also compared with those under another PYTHONHASHSEED. TEST_SEED selects other seeds.
"""

import os
import subprocess
import sys
from collections import Counter

import pytest

from pyconsul.formats import FORMAT
from tests.fuzz.random_commands import COMMANDS
from tests.fuzz.random_requests import send_requests
from tests.fuzz.replicas import walk
from tests.support.paths import ROOT
from tests.support.seeds import first_seed
from tests.support.soak import scaled

pytestmark = pytest.mark.consensus

SETTINGS = 2 * FORMAT
"""So many consecutive seeds cover all data formats, with the history of keys on and off."""


@pytest.mark.parametrize(
    "walks", [2 * SETTINGS, pytest.param(scaled(2500), marks=[pytest.mark.soak, pytest.mark.timeout(1800)])]
)
def test_replicas_apply_random_commands_and_stay_identical(walks: int) -> None:
    assert len({walk(first_seed() + number) for number in range(walks)}) == walks


@pytest.mark.slow
@pytest.mark.timeout(0)
def test_random_walks_apply_every_command_with_success() -> None:
    succeeded = Counter[type]()
    for number in range(20_000):  # few walks release a lock that they hold
        walk(number, succeeded)
        if len(succeeded) == len(COMMANDS):
            break
    missed = sorted(command.__name__ for command in set(succeeded) ^ set(COMMANDS))
    assert not missed, f"no walk applies {missed} with success: generate valid ones in tests/fuzz/random_commands.py"


@pytest.mark.gate
@pytest.mark.parametrize("hash_seed", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_the_state_does_not_depend_on_the_hash_seed_of_python(hash_seed: int) -> None:
    other = subprocess.run(
        [sys.executable, "-m", "tests.fuzz.replicas", str(first_seed()), str(SETTINGS)],
        cwd=ROOT, env={**os.environ, "PYTHONHASHSEED": str(hash_seed)}, capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert other.stdout.split() == [walk(first_seed() + number) for number in range(SETTINGS)]


@pytest.mark.parametrize(
    "servers",
    [
        1,
        pytest.param(8, marks=pytest.mark.slow),
        pytest.param(scaled(400), marks=[pytest.mark.soak, pytest.mark.timeout(1800)]),
    ],
)
async def test_replicas_stay_identical_after_malformed_requests(servers: int) -> None:
    for number in range(servers):
        assert await send_requests(first_seed() + number, count=100, archives=10) > 50, "most requests should be logged"

"""The program behind ``make sim``."""

import re
import subprocess
import sys

import pytest

from tests.sim.run_seeds import KINDS
from tests.support.paths import ROOT


@pytest.mark.soak
@pytest.mark.timeout(0)
def test_run_seeds_runs_and_reports_a_seed_of_each_simulator() -> None:
    command = [sys.executable, "-m", "tests.sim.run_seeds", "1", "--processes=1"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.findall(r"^(\w+)[^:\n]*: 1 seeds of ", done.stdout, re.MULTILINE) == sorted(KINDS)

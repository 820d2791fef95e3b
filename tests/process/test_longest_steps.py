"""Whatever clients ask of a large catalog, it never keeps the event loop for long."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.paths import ROOT


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_no_request_blocks_the_loop_of_a_large_server() -> None:
    command = [sys.executable, "-m", "tests.process.longest_steps"]
    run = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout + run.stderr[-5000:]

"""The two programs that write the tables of sick and of slow servers, each with a single run."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.netns import reason_against
from tests.support.paths import ROOT

pytestmark = pytest.mark.soak


def output_of(module: str, *arguments: str) -> str:
    if reason := reason_against():
        pytest.skip(reason)
    command = [sys.executable, "-m", module, *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_sick_server_benchmark_prints_a_row_for_each_kind_of_client_agent(tmp_path: Path) -> None:
    arguments = "--rows=cut-off/follower", "--servers=pyconsul", "--seconds=2", f"--results={tmp_path}"
    assert output_of("compat.bench.sick_servers", *arguments).count("\n| follower | ") == 2


def test_slow_server_benchmark_saves_the_result_and_prints_a_row_for_the_seed(tmp_path: Path) -> None:
    table = output_of("compat.bench.sick_servers.all_slow", "--seeds=1", "--only=pyconsul", f"--results={tmp_path}")
    assert (tmp_path / "pyconsul/1/1/result.json").exists()
    assert "\n| 1 | " in table

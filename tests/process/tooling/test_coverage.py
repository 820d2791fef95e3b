"""Coverage is measured in the agents that tests start, as ``dev.py coverage`` sets it up."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from coverage import CoverageData

from tests.support.paths import ROOT

ONE_WRITE = """
from pyconsul.testing.processes import Cluster

def test_a_write(tmp_path):
    cluster = Cluster(tmp_path, 1)
    try:
        cluster.start()
        cluster.leader().kv_put("a", b"1")
    finally:
        cluster.close()
"""


@pytest.mark.slow
def test_coverage_is_recorded_for_an_agent_process_that_a_test_stops(tmp_path: Path) -> None:
    test, data = tmp_path / "test_write.py", CoverageData(tmp_path / "coverage")
    test.write_text(ONE_WRITE)
    environment = {**os.environ, "COVERAGE_FILE": data.base_filename()}
    for step in (["run", "-m", "pytest", "-p", "tests.support.agent_coverage", str(test)], ["combine"]):
        subprocess.run([sys.executable, "-m", "coverage", *step], cwd=ROOT, env=environment, check=True)
    data.read()
    assert data.lines(str(ROOT / "pyconsul/agent/main.py"))

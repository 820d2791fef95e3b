"""The Python client python-consul2: keys, waiting, sessions, locks, transactions, services, events."""

import os
import sys
from pathlib import Path

import pytest

from compat import downloads
from compat.fetching import run
from tests.kit.processes import HTTP_PORT, AgentProcess

HERE = Path(__file__).parent


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_python_consul2_client_works_against_the_server(real_server: AgentProcess, tmp_path: Path) -> None:
    packages = downloads.python_consul2()
    command = [sys.executable, str(HERE.parent / "python_checks.py"), real_server.address, str(HTTP_PORT)]
    output = run(command, tmp_path, {**os.environ, "PYTHONPATH": str(packages)})
    assert output.count(": holds") == 7

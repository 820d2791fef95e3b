"""Docker's libkv (what dockerd's cluster store is made of), with the test suite that it exports."""

from pathlib import Path

import pytest

from compat.fetching import go_test
from tests.kit.processes import HTTP_PORT, AgentProcess


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_libkv(real_server: AgentProcess) -> None:
    output = go_test(Path(__file__).parent, f"{real_server.address}:{HTTP_PORT}")
    assert output.count("--- PASS") == 7

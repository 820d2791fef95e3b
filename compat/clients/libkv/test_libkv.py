"""Docker's libkv (what dockerd's cluster store is made of), with the test suite that it exports."""

import os
from pathlib import Path

import pytest

from compat import downloads
from compat.fetching import run
from tests.kit.processes import HTTP_PORT, AgentProcess


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_libkv_test_suite_passes_against_the_server(real_server: AgentProcess) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CONSUL_")}
    environment["CONSUL_HTTP_ADDR"] = f"{real_server.address}:{HTTP_PORT}"
    output = run([str(downloads.libkv_tests()), "-test.v"], Path(__file__).parent, environment)
    assert output.count("--- PASS") == 7

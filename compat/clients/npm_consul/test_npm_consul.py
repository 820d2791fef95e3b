"""The npm package consul: keys, sessions, transactions, services, watches."""

import os
from pathlib import Path

import pytest

from compat import downloads
from compat.fetching import run
from tests.kit.processes import HTTP_PORT, AgentProcess

HERE = Path(__file__).parent


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_npm_consul_client_works_against_the_server(real_server: AgentProcess) -> None:
    folder = downloads.npm_consul()
    command = ["node", str(HERE / "checks.js"), real_server.address, str(HTTP_PORT)]
    output = run(command, folder, dict(os.environ))
    assert output.count(": holds") == 6

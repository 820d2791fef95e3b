"""``pyconsul ready``. With real agents: tests/process/servers/test_readiness.py."""

import pytest

from pyconsul_cli.commands.ready import NO_ENDPOINT
from tests.unit.cli.canned_agent import CannedAgent, Run


@pytest.mark.parametrize(
    ("status", "flag", "expected"),
    [
        (200, "-wait=1h", (0, "Ready\n", "")),
        (503, "-wait=0s", (1, "", "Not ready: Why.\n")),
        (403, "-wait=0s", (1, "", "Not ready: Unexpected response code: 403 (Why.)\n")),
        (404, "-wait=1h", (1, "", f"Not ready: {NO_ENDPOINT}\n")),
        (200, "-wait=-1s", (1, "", "-wait must not be negative\n")),
    ],
)
def test_ready_reports_readiness_by_exit_code_and_output(
    agent: CannedAgent, run: Run, status: int, flag: str, expected: tuple[int, str, str]
) -> None:
    agent.says("GET /v1/status/ready", b"Why.", status)
    assert run("ready", flag, environ=agent.environ) == expected

"""A plugin for pytest, which ``dev.py coverage`` loads: agents get the time to save what was measured.

Tests end their agents with SIGKILL, and coverage.py saves its data only when a process exits by itself.
"""

import subprocess
from collections.abc import Iterator
from contextlib import suppress

import pytest

from tests.kit.processes import AgentProcess

EXIT_TIMEOUT_S = 30.0


@pytest.fixture(scope="session", autouse=True)
def agents_exit_by_themselves() -> Iterator[None]:
    kill = AgentProcess.close

    def close(agent: AgentProcess) -> None:
        if agent.process is not None and agent.running:
            agent.resume()
            agent.process.terminate()
            with suppress(subprocess.TimeoutExpired):  # it is killed then, as without this plugin
                agent.process.wait(EXIT_TIMEOUT_S)
        kill(agent)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(AgentProcess, "close", close)
        yield

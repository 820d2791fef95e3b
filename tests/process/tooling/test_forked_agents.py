"""A test cannot tell a forked agent from one in a new interpreter."""

import signal
import subprocess
from pathlib import Path

import pytest

from pyconsul.testing.fixtures import three_servers
from tests.kit.processes import PYCONSUL, AgentProcess, Cluster, call_api
from tests.kit.processes_forking import ForkedProcess, can_fork, popen

__all__ = ["three_servers"]  # the one that users get

pytestmark = pytest.mark.skipif(not can_fork(), reason="agents are not forked in this run")


def test_a_fork_has_the_environment_directory_outputs_and_exit_code_of_a_new_interpreter(
    one_server: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONSUL_HTTP_ADDR", one_server.agents[0].http_url)
    script = "pwd; ls /proc/self/fd; grep SigIgn /proc/self/status; cat; echo $CONSUL_HTTP_ADDR >&2; exit 1"
    command, out, err = [*PYCONSUL, "lock", "-child-exit-code", "job", script], tmp_path / "out", tmp_path / "err"
    results = {}
    for start in (popen, subprocess.Popen):
        with out.open("wb") as stdout, err.open("wb") as stderr:
            process = start(command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, cwd=tmp_path)
        results[type(process)] = process.wait(), out.read_text(), err.read_text()
    assert results[ForkedProcess] == results[subprocess.Popen]
    assert process.returncode == 2


def test_forked_agents_have_their_own_random_ids_and_report_the_signal_that_killed_them(three_servers: Cluster) -> None:
    assert len({call_api(agent, "GET", "/v1/agent/self")["Config"]["NodeID"] for agent in three_servers.agents}) == 3
    for agent in three_servers.agents:
        assert isinstance(agent.process, ForkedProcess)
        agent.kill9()
        assert agent.exit_code() == -signal.SIGKILL


def test_an_agent_is_not_forked_after_a_change_of_pythonpath(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The guard of tests/support/loopback_only.py depends on this."""
    (tmp_path / "sitecustomize.py").write_text("import os; os._exit(42)")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    agent = AgentProcess("agent", "", tmp_path, ["-help"])
    agent.start(wait=False)
    assert agent.wait_exit() == 42

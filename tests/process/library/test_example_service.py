"""The example service keeps one leader and current views through faults, and passes a strict type check."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from pyconsul import testing
from tests.kit.processes import request, running, wait_for, wait_for_log
from tests.support.example_service import PROGRAM, three_copies
from tests.support.paths import ROOT
from tests.support.soak import scaled

CALLS = """
from collections.abc import Mapping, Sequence
from typing import assert_type
import pyconsul

def calls(client: pyconsul.Client, tags: Sequence[str]) -> None:
    client.services.register("web", tags=tags)
    client.services.register("web", tags="v1")  # type: ignore[arg-type]
    client.request("GET", "/", {"dc": "paris"})  # type: ignore[arg-type]
    with client.services.registered("web", tags=["v1"]) as registration, client.kv_view("a/") as view:
        registration.report("pass")  # type: ignore[arg-type]
        assert_type(view.value, Mapping[str, pyconsul.Entry])
"""


@pytest.mark.slow
def test_mypy_accepts_the_example_and_rejects_wrong_arguments(tmp_path):
    (tmp_path / "calls.py").write_text(CALLS)  # an ignore that is not needed is an error
    command = [sys.executable, "-m", "mypy", "--strict", PROGRAM, tmp_path / "calls.py"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_example_serves_while_the_key_of_its_crashed_predecessor_is_still_there(tmp_path):
    log = tmp_path / "log"
    with testing.server() as server, ExitStack() as stack:
        with server.client.ephemeral_key("shop/members/a", "crashed"):
            stack.enter_context(running([sys.executable, PROGRAM, "a", server.address], log))
            wait_for_log(log, "listening")
            [port] = [each.port for each in server.client.services.find("shop")]
            assert request("127.0.0.1", "GET", "/", port=port).json()["members"] == ["crashed"]
        wait_for("it is a member", lambda: server.client.kv.get("shop/members/a") == b"a")


@pytest.mark.consensus
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_three_copies_survive_agent_restarts_and_a_lost_quorum(tmp_path):
    with three_copies(tmp_path) as nemesis:
        nemesis.run(nemesis.restart_agents, nemesis.lose_quorum)


@pytest.mark.consensus
@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_three_copies_survive_all_faults_of_the_nemesis(tmp_path):
    with three_copies(tmp_path) as nemesis:
        nemesis.run_all(rounds=scaled(3))

"""After a failure, the process of an agent exits with code 1, and its log has the cause."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyconsul.system.failures import UNEXPECTED
from tests.kit.processes import AgentProcess, Cluster, wait_for_log
from tests.support import failing_agent
from tests.support.failing_agent import CAUSE

pytestmark = pytest.mark.consensus

Start = Callable[[str], AgentProcess]
slow = pytest.mark.slow


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    with Cluster(tmp_path, 1, ["-hcl", "leave_on_terminate = true"]) as cluster:
        [agent] = cluster.agents

        def start(fault: str) -> AgentProcess:
            agent.command = [sys.executable, "-P", failing_agent.__file__, fault]
            agent.start(wait=False)
            if not fault.endswith("in-start"):
                agent.wait_until_serving()
                agent.wait_for_leader()
            return agent

        yield start


@pytest.mark.parametrize(
    "fault",
    [
        "stop-blocks",
        *(pytest.param(each, marks=slow) for each in ("failure", "task", "thread", "stop-raises", "stop-hangs")),
    ],
)
def test_a_failure_ends_the_process_without_a_leave_whatever_the_shutdown_does(start: Start, fault: str) -> None:
    agent = start(fault)
    agent.signal(signal.SIGUSR2)
    assert agent.wait_exit() == 1
    log = wait_for_log(agent, CAUSE)
    assert "starting leave" not in log
    assert ("takes too long" in log) == (fault in ("stop-hangs", "stop-blocks"))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit")
def test_an_uncaught_exception_without_memory_ends_the_process(start: Start) -> None:
    agent = start("no-memory")
    agent.signal(signal.SIGUSR2)
    assert agent.wait_exit() == 1
    wait_for_log(agent, "the agent cannot go on, and stops: error=MemoryError")


@slow
def test_an_uncaught_exception_of_a_callback_is_only_logged(start: Start) -> None:
    agent = start("callback")
    agent.signal(signal.SIGUSR2)
    wait_for_log(agent, UNEXPECTED, CAUSE)
    agent.kv_put("a", b"1")
    assert agent.kv_get("a") == b"1"


@pytest.mark.parametrize("fault", ["failure-in-start", pytest.param("bug-in-start", marks=slow)])
def test_a_failure_interrupts_the_start(start: Start, fault: str) -> None:
    agent = start(fault)
    assert agent.wait_exit() == 1
    wait_for_log(agent, CAUSE, "Exit code: code=1")


@pytest.mark.parametrize("by", ["signal", pytest.param("http", marks=slow)])
def test_a_failure_interrupts_a_leave(start: Start, by: str) -> None:
    agent = start("failure-in-leave")
    if by == "signal":
        agent.signal(signal.SIGTERM)
    else:
        assert agent.request("PUT", "/v1/agent/leave").status == 500
    assert agent.wait_exit() == 1
    wait_for_log(agent, CAUSE, "Exit code: code=1")

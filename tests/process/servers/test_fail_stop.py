"""After a failure, the process of an agent exits with code 70, and its log has the cause."""

import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyconsul.agent.process.crash_marker import FILE_NAME
from pyconsul.system.failures import UNEXPECTED
from tests.kit.processes import AgentProcess, Cluster, wait_for, wait_for_log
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
def test_a_fatal_error_exits_70_without_leaving_even_if_the_shutdown_hangs_or_raises(start: Start, fault: str) -> None:
    agent = start(fault)
    agent.signal(signal.SIGUSR2)
    assert agent.wait_exit() == 70
    log = wait_for_log(agent, CAUSE)
    assert "starting leave" not in log
    assert ("takes too long" in log) == (fault in ("stop-hangs", "stop-blocks"))


@slow
def test_the_crash_time_metric_is_set_after_a_fail_stop_but_not_after_a_requested_stop(start: Start) -> None:
    def crash_time(agent: AgentProcess) -> float:
        def read() -> list[float]:
            gauges = agent.request("GET", "/v1/agent/metrics").json()["Gauges"]
            return [each["Value"] for each in gauges if each["Name"] == "consul.agent.crash_time"]

        return wait_for("the gauge", read)[0]

    agent = start("failure")
    assert crash_time(agent) == 0
    wait_for("the marker", (agent.data_dir / FILE_NAME).exists)
    agent.signal(signal.SIGUSR2)
    assert agent.wait_exit() == 70
    assert crash_time(start("failure")) > 0
    agent.signal(signal.SIGINT)
    assert agent.wait_exit() == 1
    assert crash_time(start("failure")) == 0


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit")
def test_an_uncaught_exception_without_memory_ends_the_process(start: Start) -> None:
    agent = start("no-memory")
    agent.signal(signal.SIGUSR2)
    assert agent.wait_exit() == 70
    wait_for_log(agent, "the agent cannot go on, and stops: error=MemoryError")


@slow
def test_an_uncaught_exception_of_a_callback_is_only_logged(start: Start) -> None:
    agent = start("callback")
    agent.signal(signal.SIGUSR2)
    wait_for_log(agent, UNEXPECTED, CAUSE)
    agent.kv_put("a", b"1")
    assert agent.kv_get("a") == b"1"


@pytest.mark.parametrize("fault", ["failure-in-start", pytest.param("bug-in-start", marks=slow)])
def test_a_fatal_error_during_startup_exits_with_code_70(start: Start, fault: str) -> None:
    agent = start(fault)
    assert agent.wait_exit() == 70
    wait_for_log(agent, CAUSE, "Exit code: code=70")


@pytest.mark.parametrize("by", ["signal", pytest.param("http", marks=slow)])
def test_a_fatal_error_during_a_leave_exits_with_code_70(start: Start, by: str) -> None:
    agent = start("failure-in-leave")
    if by == "signal":
        agent.signal(signal.SIGTERM)
    else:
        assert agent.request("PUT", "/v1/agent/leave").status == 500
    assert agent.wait_exit() == 70
    wait_for_log(agent, CAUSE, "Exit code: code=70")

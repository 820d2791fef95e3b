"""The time for which an agent's event loop may be blocked in tests depends on how fast the machine is."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from pyconsul.logs.loop_watchdog import MESSAGE
from pyconsul.testing.processes import AgentProcess, assert_never_blocked


@pytest.mark.parametrize(
    ("blocked_ms", "fixed_work_s", "passes"), [(90, 0.05, True), (150, 0.1, False), (150, 0.2, True), (250, 0.2, False)]
)
def test_allowed_event_loop_stall_scales_with_the_speed_of_the_machine(
    blocked_ms: int, fixed_work_s: float, passes: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.testing.processes.thread_time", iter([0.0, fixed_work_s]).__next__)
    agent = AgentProcess("one", "127.0.0.1", tmp_path, [])
    agent.log_path.write_text(f"{MESSAGE}: ms={blocked_ms} in=encode count=1\n")
    with nullcontext() if passes else pytest.raises(AssertionError, match="the event loop of one was blocked"):
        assert_never_blocked([agent])


def test_event_loop_stall_is_detected_in_a_json_log(tmp_path: Path) -> None:
    agent = AgentProcess("one", "127.0.0.1", tmp_path, [])
    agent.log_path.write_text(f'{{"@message":"{MESSAGE}","ms":60000}}\n')
    with pytest.raises(AssertionError, match="the event loop of one was blocked"):
        assert_never_blocked([agent])

"""``wait_for_log`` of the kit for tests with processes."""

import re
from pathlib import Path

import pytest

from tests.kit.processes import LOG_TAIL_LINES, WaitedTooLong, agent_at, wait_for_log


def test_the_log_is_read_until_each_text_and_pattern_occurs_often_enough() -> None:
    reads = iter(["", "a. a. 1", "a. ab 1 2", "a. a. 1 2"])
    assert wait_for_log(lambda: next(reads), "a.", re.compile(r"\d"), count=2) == "a. a. 1 2"


def test_a_timeout_shows_what_is_missing_and_the_end_of_the_log(tmp_path: Path) -> None:
    agent = agent_at("server1", "127.0.0.1", tmp_path)
    agent.log_path.write_text("started\n" + "idle\n" * LOG_TAIL_LINES)
    with pytest.raises(WaitedTooLong, match="the log of server1") as raised:
        wait_for_log(agent, "started", "joined", deadline_s=0)
    shown = str(raised.value).splitlines()[1:]
    assert shown == ["missing: 'joined', found 0 of 1 times", "--- the end of the log", *["idle"] * LOG_TAIL_LINES]


def test_a_timeout_shows_why_the_log_cannot_be_read(tmp_path: Path) -> None:
    with pytest.raises(WaitedTooLong, match="FileNotFoundError"):
        wait_for_log(tmp_path / "missing.log", "started", deadline_s=0)

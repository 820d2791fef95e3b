"""A limit that is reached is logged, and the manual lists it."""

from __future__ import annotations

import re

from pyconsul.system import limits
from pyconsul.system.limits import limit_reached
from tests.support.paths import ROOT


def test_reached_limit_is_logged_once_per_interval_with_its_total_count(reached_limits, monkeypatch):
    now = [100.0]
    monkeypatch.setattr(limits, "monotonic", lambda: now[0])
    for name in ("a", "a", "b", "a"):
        limit_reached(name, 7, "work waits")
    now[0] += limits.LOG_INTERVAL_SECONDS
    limit_reached("a", 7, "work waits")
    assert [(each["limit"], each["times_so_far"]) for each in reached_limits()] == [("a", 1), ("b", 1), ("a", 4)]


def test_the_manual_lists_the_limits_and_thread_pools_of_the_source():
    source = "".join(path.read_text() for path in (ROOT / "pyconsul").rglob("*.py"))
    pools = re.findall(r'\b(?:WorkThread|ThreadPool)\("([^"]+)"', source)
    names = {*re.findall(r'\blimit_reached\(\s*"([^"]+)"', source), *(f"threads.{name}" for name in pools)}
    page = (ROOT / "docs" / "reference" / "limits.md").read_text()
    assert set(re.findall(r"^\| `([^`]+)` \|", page, re.MULTILINE)) == names

"""The benchmark in its smallest form, so that it never rots. It says nothing about speed."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.browser_settings import CHROMIUM
from tests.support.paths import ROOT


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("wrk") and shutil.which("dnsperf")), reason="wrk or dnsperf is not installed")
@pytest.mark.timeout(900)
def test_tiny(tmp_path: Path) -> None:
    groups = "frequent,one,access,https,three,services,many-services,growth"
    command = [sys.executable, "-m", "compat.bench.bench", "--tiny", "--rounds=1", "--peers=pyconsul"]
    command += [f"--groups={groups}", f"--out={tmp_path}"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=880)
    assert ended.returncode == 0, ended.stderr
    table = (tmp_path / "table.md").read_text()
    for title in (
        "renewal of a session",
        "one server, GET",
        "three servers, PUT at a follower",
        "wakes 1,000 blocking queries",
        "A of a node",
        "start with 1,000,000 keys",
    ):
        assert title in table
    assert (tmp_path / "chart.svg").read_text().startswith("<svg")


@pytest.mark.slow
def test_memory_is_shown() -> None:
    command = [sys.executable, "-m", "compat.bench.churn", "--minutes=0"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=120)
    assert ended.returncode == 0, ended.stderr
    title, row = ended.stdout.splitlines()
    assert title.split() == ["minute", "items", "leader", "follower", "client", "busiest"]
    assert all(10 < float(size) < 200 for size in row.split()[2:5])


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("wrk"), reason="wrk is not installed")
def test_writes_with_and_without_the_history_are_shown() -> None:
    command = [sys.executable, "-m", "compat.bench.history_rate", "--rounds=1", "--seconds=1", "--keys=10"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=120)
    assert ended.returncode == 0, ended.stderr
    title, row = ended.stdout.splitlines()
    assert title.split()[:3] == ["keys", "without/s", "with/s"]
    assert all(float(rate) > 0 for rate in row.split()[1:3])


@pytest.mark.slow
def test_the_time_of_pages_is_shown() -> None:
    command = [sys.executable, "-m", "compat.bench.pages", "--keys=500,1000", "--requests=1"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=120)
    assert ended.returncode == 0, ended.stderr
    title, *rows = ended.stdout.splitlines()
    assert title.split() == ["500", "1000"]
    assert len(rows) == 9 and all(float(wall) > 0 for row in rows for wall in row.split()[2::2])


@pytest.mark.slow
def test_the_cost_of_a_watched_change_is_shown() -> None:
    command = [sys.executable, "-m", "compat.bench.stream", "--keys=100", "--watchers=2", "--seconds=0.01"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=120)
    assert ended.returncode == 0, ended.stderr
    sent = {row[:38].strip(): int(row.split()[-4].replace(",", "")) for row in ended.stdout.splitlines()[2:]}
    assert 0 < sent["pyconsul, stream"] < sent["pyconsul, blocking query, gzip"] < sent["pyconsul, blocking query"]


@pytest.mark.slow
@pytest.mark.skipif(not Path(CHROMIUM).exists(), reason="Chromium is not installed")
def test_the_cost_of_the_web_ui_is_shown() -> None:
    pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)")
    command = [sys.executable, "-m", "compat.bench.web_ui", "--nodes=5", "--seconds=0.2"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=120)
    assert ended.returncode == 0, ended.stderr
    assert [row.split()[0] for row in ended.stdout.splitlines()[1:]] == [
        "no",
        "overview",
        "services",
        "nodes",
        "service",
    ]

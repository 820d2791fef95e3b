"""The unit file that ``pyconsul systemd`` prints."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.cli.canned_agent import Run


def test_the_unit_starts_this_installation(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "executable", "/opt/pyconsul/bin/python")
    code, unit, warning = run("systemd")
    assert (code, warning) == (0, "")
    assert "\nExecStart=/opt/pyconsul/bin/python -m pyconsul_cli agent -config-dir=/etc/pyconsul.d " in unit
    monkeypatch.setattr(sys, "executable", "/root/.local/bin/python")
    assert "is in a home directory, which the service cannot read" in run("systemd")[2]
    monkeypatch.setitem(sys._xoptions, "pyconsul", "/root/pyconsul")  # the one file, whose host may have no Python
    assert "for example as /usr/bin/pyconsul." in run("systemd")[2]


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd-analyze")
def test_systemd_accepts_the_unit(run: Run, tmp_path: Path) -> None:
    assert run("secure", str(tmp_path / "secured"), "-host=a=192.0.2.1")[0] == 0
    units = tmp_path / "secured/a/etc/systemd/system"  # with a drop-in for the unit
    file = units / "pyconsul.service"
    file.write_text(run("systemd")[1])
    found = subprocess.run(["systemd-analyze", "verify", file], capture_output=True, text=True, check=False)
    assert (found.returncode, found.stdout, found.stderr) == (0, "", "")

"""The unit file that ``pyconsul systemd`` prints."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul_cli.commands import systemd
from tests.unit.cli.canned_agent import Run


@pytest.fixture(autouse=True)
def consuls_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Absent, whatever this machine has."""
    monkeypatch.setattr(systemd, "CONSUL_CONFIGURATION", str(tmp_path / "consul.d"))
    return tmp_path / "consul.d"


def test_the_unit_runs_the_current_python_and_a_path_in_a_home_directory_gets_a_warning(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/opt/pyconsul/bin/python")
    code, unit, warning = run("systemd")
    assert (code, warning) == (0, "")
    assert "\nExecStart=/opt/pyconsul/bin/python -m pyconsul_cli agent -config-dir=/etc/pyconsul.d " in unit
    monkeypatch.setattr(sys, "executable", "/root/.local/bin/python")
    assert "is in a home directory, which the service cannot read" in run("systemd")[2]
    monkeypatch.setitem(sys._xoptions, "pyconsul", "/root/pyconsul")  # the one file, whose host may have no Python
    assert "for example as /usr/bin/pyconsul." in run("systemd")[2]


def test_the_consul_flag_makes_the_unit_read_consul_d_and_omitting_it_gets_a_warning(
    run: Run, monkeypatch: pytest.MonkeyPatch, consuls_folder: Path
) -> None:
    monkeypatch.setitem(sys._xoptions, "pyconsul", "/usr/local/bin/consul")
    consuls_folder.mkdir()
    code, unit, warning = run("systemd", "-consul")
    assert (code, warning) == (0, "")
    assert "\nExecStart=/usr/local/bin/consul agent -config-dir=/etc/consul.d/\n" in unit
    assert "\nUser=consul\n" in unit and "\nEnvironmentFile=-/etc/consul.d/consul.env\n" in unit
    assert f"does not read {consuls_folder}. That of `pyconsul systemd -consul` does" in run("systemd")[2]


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd-analyze")
def test_systemd_accepts_the_unit(run: Run, tmp_path: Path) -> None:
    assert run("secure", str(tmp_path / "secured"), "-host=a=192.0.2.1")[0] == 0
    units = tmp_path / "secured/a/etc/systemd/system"  # with a drop-in for the unit
    file = units / "pyconsul.service"
    file.write_text(run("systemd")[1])
    (units / "consul.service").write_text(run("systemd", "-consul")[1])
    found = subprocess.run(
        ["systemd-analyze", "verify", file, units / "consul.service"], capture_output=True, text=True, check=False
    )
    assert (found.returncode, found.stdout, found.stderr) == (0, "", "")


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd-analyze")
def test_systemd_finds_a_program_whose_path_has_special_characters(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, unit = tmp_path / "my 100%s $tools", tmp_path / "pyconsul.service"
    program.touch(0o700)
    monkeypatch.setitem(sys._xoptions, "pyconsul", str(program))
    unit.write_text(run("systemd")[1])
    found = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, check=False)
    assert found.returncode == 0, found.stderr

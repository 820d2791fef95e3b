"""``dev.py``, by which a checkout is tried."""

import ast
import importlib.util
import os
import runpy
import shutil
import subprocess
import sys
import venv
from pathlib import Path
from types import ModuleType

import pytest

from tests.support.paths import ROOT

SOURCE = ROOT / "dev.py"
PIP = "pip{}.{}".format(*sys.version_info)


@pytest.fixture
def dev(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The script with a checkout of its own, where ``pip`` only notes what it is asked for."""
    spec = importlib.util.spec_from_file_location("dev", SOURCE)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    (tmp_path / "pyproject.toml").touch()
    for name, path in (("ROOT", tmp_path), ("VENV", tmp_path / ".venv"), ("BIN", tmp_path / ".venv" / "bin")):
        monkeypatch.setattr(module, name, path)

    def create(folder: Path, **options: object) -> None:
        if options["clear"]:
            shutil.rmtree(folder, ignore_errors=True)
        (folder / "bin").mkdir(parents=True, exist_ok=True)
        (folder / "bin" / PIP).touch()

    monkeypatch.setattr(venv, "create", create)
    asked: list[str] = []

    def run(*command: str) -> int:
        asked.append(command[-1])
        return 0

    monkeypatch.setattr(module, "asked", asked, raising=False)
    monkeypatch.setattr(module, "run", run)
    return module


def test_commands_that_run_no_tests_install_no_test_tools(dev: ModuleType) -> None:
    dev.ready("")
    dev.ready("")
    assert dev.asked == [str(dev.ROOT)]
    dev.ready()
    dev.ready("")
    assert dev.asked == [str(dev.ROOT), f"{dev.ROOT}[test,ui-test,site]"]


def test_a_venv_of_an_older_python_is_made_anew(dev: ModuleType) -> None:
    dev.ready("")
    (dev.BIN / PIP).rename(dev.BIN / "pip3.11")
    dev.ready("")
    assert [path.name for path in dev.BIN.iterdir()] == [PIP]
    assert dev.asked == [str(dev.ROOT)] * 2


def test_an_older_python_is_told_how_to_get_the_right_one_or_do_without(monkeypatch: pytest.MonkeyPatch) -> None:
    tree = ast.parse(SOURCE.read_text(), feature_version=(3, 7))  # the oldest syntax that this Python can check
    assert not any(isinstance(node, ast.ImportFrom) and node.module == "__future__" for node in tree.body)
    monkeypatch.setattr(sys, "version_info", (3, 14, 8))
    with pytest.raises(SystemExit, match=r"(?s)needs Python 3\.15 .*micromamba create .*dev\.py bundle"):
        runpy.run_path(str(SOURCE))


def test_a_failed_venv_creation_names_the_apt_package_and_is_retried_by_the_next_run(
    dev: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    works = venv.create

    def fails(folder: Path, **options: object) -> None:
        (folder / "bin").mkdir(parents=True, exist_ok=True)
        (folder / "bin" / "python").touch()
        raise subprocess.CalledProcessError(1, "ensurepip")

    monkeypatch.setattr(venv, "create", fails)
    with pytest.raises(SystemExit, match=r"apt install python3\.15-venv"):
        dev.ready("")
    monkeypatch.setattr(venv, "create", works)
    dev.ready("")
    assert dev.asked == [str(dev.ROOT)]


@pytest.mark.parametrize(("command", "program"), [("serve", ["pyconsul", "agent"]), ("test", ["python", "-m"])])
def test_serve_and_test_replace_the_scripts_process_by_exec(
    dev: ModuleType, monkeypatch: pytest.MonkeyPatch, command: str, program: list[str]
) -> None:
    """So that a signal ends them, not only the script."""
    monkeypatch.chdir(dev.ROOT)
    became: list[list[str]] = []

    def execv(program: str, argv: list[str]) -> None:
        became.append(argv)
        raise SystemExit(0)

    monkeypatch.setattr(os, "execv", execv)
    with pytest.raises(SystemExit):
        dev.main([command, "-x"])
    assert became[0][:2] == [str(dev.BIN / program[0]), program[1]] and became[0][-1] == "-x"


def test_a_mistyped_command_prints_the_usage_and_an_error_that_names_it(
    dev: ModuleType, capfd: pytest.CaptureFixture[str]
) -> None:
    assert dev.main(["serv"]) == 2
    shown = capfd.readouterr()
    assert "dev.py serve " in shown.out and shown.err == "There is no command serv.\n"
    assert max(len(line) for line in shown.out.splitlines()) <= 80
    assert dev.main(["--help"]) == 2
    assert capfd.readouterr().err == ""

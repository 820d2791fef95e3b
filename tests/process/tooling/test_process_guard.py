"""tests/unit/conftest.py fails a unit test that starts a process."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT

TESTS = """
import asyncio, os, subprocess, pytest, uvloop

@pytest.fixture
def program():
    os.system("true")

def test_in_a_fixture(program):
    pass

def test_by_subprocess():
    subprocess.run(["true"])

def test_by_uvloop():
    async def start():
        await (await asyncio.create_subprocess_exec("true")).wait()
    uvloop.run(start())

def test_without_a_process():
    pass
"""


def test_starting_a_process_fails_a_test_only_inside_the_unit_folder(tmp_path: Path) -> None:
    (tmp_path / "unit").mkdir()
    shutil.copy(ROOT / "tests/unit/conftest.py", tmp_path / "unit")
    for name in ("test_outside.py", "unit/test_inside.py"):
        (tmp_path / name).write_text(TESTS)
    environ = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q", "-rN", "-p", "pytest_asyncio.plugin"]
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False)
    assert "2 failed, 5 passed, 1 error" in done.stdout, done.stdout + done.stderr
    assert done.stdout.count("A unit test has started a process") == 3

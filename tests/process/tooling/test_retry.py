"""Which failures CI gives a second try: ``.ci/retry.py``, with pytest in a small project."""

from __future__ import annotations

import os
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

POLICY = runpy.run_path(str(ROOT / ".ci/retry.py"))
HEAD = """
import os
from pathlib import Path

import pytest

def first_time(name):
    seen = Path(name).exists()
    Path(name).touch()
    return not seen
"""
FLAKY = """
@pytest.mark.parametrize("number", range({}))
def test_flaky(number):
    assert not first_time(f"{{__name__}}{{number}}")
"""


class Project:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._retried = folder / "retried"
        self._retried.touch()
        (folder / "pytest.ini").touch()

    def write(self, name: str, text: str) -> None:
        (self._folder / name).write_text(HEAD + text)

    def run(self, *arguments: str) -> tuple[int, str]:
        environment = {
            **os.environ, "PYTHONPATH": str(ROOT / ".ci"), "RETRIED_TESTS": str(self._retried),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        }  # fmt: skip
        command = [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-p", "retry", *arguments]
        done = subprocess.run(command, cwd=self._folder, env=environment, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    @property
    def retried(self) -> list[str]:
        return self._retried.read_text().splitlines()


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


@pytest.mark.slow
def test_all_stages_together_have_five_retries(project: Project) -> None:
    for name, count in (("a", 3), ("b", 2), ("c", 1)):
        project.write(f"test_{name}.py", FLAKY.format(count))
    assert project.run("-n1", "test_a.py")[0] == 0
    assert project.run("test_b.py")[0] == 0
    code, output = project.run("test_c.py")
    assert code == 1 and "No retry: 1 failed after 5 retries" in output
    assert [test.partition("::")[0] for test in project.retried] == 3 * ["test_a.py"] + 2 * ["test_b.py"]


@pytest.mark.slow
def test_a_test_that_fails_twice_fails_the_run(project: Project) -> None:
    project.write("test_a.py", "def test_wrong(): assert False")
    assert project.run()[0] == 1
    assert project.retried == ["test_a.py::test_wrong"]


@pytest.mark.slow
def test_a_failed_consensus_test_is_not_retried(project: Project) -> None:
    project.write("test_raft.py", FLAKY.format(1))
    code, output = project.run()
    assert code == 1 and "have failed:\ntest_raft.py::test_flaky[0]" in output
    assert project.retried == []


@pytest.mark.slow
def test_what_a_shared_fixture_finds_is_not_hidden_by_retrying_the_last_test(project: Project) -> None:
    shared = """
@pytest.fixture(scope="module")
def log():
    lines = []
    yield lines
    assert not lines

def test_harmful(log): log.append("Traceback")
def test_harmless(log): pass
"""
    project.write("test_a.py", shared)
    assert project.run()[0] == 1


@pytest.mark.parametrize(
    ("name", "text", "flags"),
    [
        ("test_b.py", "assert not first_time('import')", ["-n1"]),
        ("test_b.py", "def test_crash(): first_time('crash') and os._exit(1)", ["-n1"]),
        ("conftest.py", "def pytest_runtest_logfinish(): assert not first_time('hook')", []),
        ("test_b.py", "def test_left_out(): assert False", ["-x"]),
    ],
    ids=["collection error", "crashed worker", "internal error", "stopped early"],
)
@pytest.mark.slow
def test_a_broken_run_is_not_retried(project: Project, name: str, text: str, flags: list[str]) -> None:
    project.write("test_a.py", FLAKY.format(1))
    project.write(name, text)
    assert project.run(*flags)[0] in (pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.INTERNAL_ERROR)
    assert project.retried == []


@pytest.mark.parametrize(
    ("test", "never"),
    [
        ("tests/process/test_nemesis.py::test_histories_under_faults_have_an_explanation", True),
        ("tests/process/test_lost_disk.py::test_a", True),
        ("tests/sim/test_server_sim.py::test_a[1]", True),
        ("tests/ui/test_access.py::test_a", True),
        ("compat/test_recordings.py::test_a[ACL/roles]", True),
        ("compat/test_recordings.py::test_a[oracle]", False),
        ("tests/ui/test_search.py::test_a", False),
    ],
)
def test_paths_and_words_decide_which_tests_are_never_retried(test: str, never: bool) -> None:
    assert POLICY["is_never_retried"](test) is never


def test_no_path_of_the_policy_has_moved() -> None:
    entries = " ".join(POLICY["NEVER_RETRIED"].values()).split()
    assert [entry for entry in entries if "/" in entry and not (ROOT / entry).exists()] == []

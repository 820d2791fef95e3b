"""Which failures CI gives a second try: ``.ci/retry.py``, with pytest in a small project."""

import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support.paths import ROOT

MARKERS = ("consensus", "storage", "access_control")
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
        (folder / "pytest.ini").write_text("\n ".join(["[pytest]\nmarkers =", *MARKERS]))

    def write(self, name: str, text: str) -> None:
        (self._folder / name).parent.mkdir(parents=True, exist_ok=True)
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
@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_a_no_retry_marker_is_honoured_on_a_test_a_file_or_a_folder(project: Project, workers: str) -> None:
    project.write("test_a.py", "@pytest.mark.access_control" + FLAKY.format(1))
    project.write("test_b.py", "pytestmark = pytest.mark.storage" + FLAKY.format(1))
    project.write("marked/conftest.py", (ROOT / "tests/trace/conftest.py").read_text())
    project.write("marked/below/test_c.py", FLAKY.format(1))
    project.write("test_unmarked.py", FLAKY.format(1))
    code, output = project.run(workers)
    named = [line.partition("::")[0] for line in output.partition("have failed:\n")[2].splitlines()]
    assert (code, named) == (1, ["marked/below/test_c.py", "test_a.py", "test_b.py"])
    assert project.retried == []


@pytest.mark.slow
def test_a_folder_or_parameter_named_like_a_no_retry_marker_is_still_retried(project: Project) -> None:
    flaky = "@pytest.mark.parametrize('name', ['consensus'])\ndef test_raft(name): assert not first_time(name)"
    project.write("storage/test_acl.py", flaky)
    assert project.run("-n1")[0] == 0
    assert project.retried == ["storage/test_acl.py::test_raft[consensus]"]


@pytest.mark.slow
@pytest.mark.parametrize("outcome", ["skip", "xfail"])
def test_a_second_try_that_does_not_pass_fails_the_run(project: Project, outcome: str) -> None:
    project.write("test_a.py", f"def test_a(): assert not first_time('a'); pytest.{outcome}()" + FLAKY.format(1))
    code, output = project.run()
    assert code == 1 and output.endswith("Not passed on the second try:\ntest_a.py::test_a\n")


@pytest.mark.slow
def test_the_second_try_inherits_the_environment(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("INHERITED", "1")
    project.write("test_a.py", "def test_a(): assert not first_time('a') and os.environ['INHERITED']")
    assert project.run()[0] == 0


@pytest.mark.slow
@pytest.mark.parametrize(("marker", "code"), [("storage", 1), ("skip", 0)])
def test_a_module_teardown_failure_is_not_retried_if_any_test_has_a_no_retry_marker(
    project: Project, marker: str, code: int
) -> None:
    shared = f"""
@pytest.fixture(scope="module", autouse=True)
def shared():
    yield
    assert not first_time("teardown")

@pytest.mark.{marker}
def test_first(): pass
def test_last(): pass
"""
    project.write("test_a.py", shared)
    assert project.run()[0] == code


@pytest.mark.slow
def test_a_module_fixture_teardown_failure_is_not_hidden_by_retrying_the_last_test(project: Project) -> None:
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
def test_a_run_with_a_crash_collection_error_or_early_stop_is_not_retried(
    project: Project, name: str, text: str, flags: list[str]
) -> None:
    project.write("test_a.py", FLAKY.format(1))
    project.write(name, text)
    assert project.run(*flags)[0] in (pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.INTERNAL_ERROR)
    assert project.retried == []


@pytest.mark.parametrize(
    ("marker", "folders"),
    [
        ("consensus", ["check", "sim", "trace", "unit/raft", "unit/server"]),
        ("storage", ["releases", "unit/state", "unit/storage"]),
        ("access_control", ["unit/acl"]),
    ],
)
def test_consensus_storage_and_acl_folders_add_their_marker_to_every_test(marker: str, folders: list[str]) -> None:
    for folder in folders:
        item = Mock()
        import_module(f"tests.{folder.replace('/', '.')}.conftest").pytest_itemcollected(item)
        item.add_marker.assert_called_once_with(getattr(pytest.mark, marker))


@pytest.mark.slow
def test_the_event_loop_stall_limit_is_raised_only_for_test_files_that_are_never_retried(project: Project) -> None:
    test = "from pyconsul.testing import processes\ndef test_limit(): assert processes.BLOCKED_MS_MAX == {}\n"
    project.write("test_a.py", test.format(300) + "@pytest.mark.storage\ndef test_marked(): pass")
    project.write("test_b.py", test.format(100))
    code, output = project.run()
    assert code == 0 and not project.retried, output

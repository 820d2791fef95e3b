"""CI fails for a test that has not run: ``.ci/outcomes.py`` and ``.ci/completeness.py``, in a small project."""

import os
import runpy
import shutil
import subprocess
import sys
import tomllib

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.gate

TUTORIAL = runpy.run_path(str(ROOT / ".ci/completeness.py"))["TUTORIAL"]
PASSES = "def test_a(): pass"
LACKS_FEATURE = "def test_a(): pytest.skip('the kernel lacks it')"
SOAKS = f"@pytest.mark.soak\n{PASSES}"
FAILS_AS_EXPECTED = "@pytest.mark.xfail\ndef test_a(): assert False"
ALLOWED = f"""
skip = [
  {{ marker = "soak", reason = "too long" }},
  {{ test = "test_it.py::test_a", message = "the kernel lacks", reason = "an old kernel" }},
  {{ test = "{TUTORIAL}::test_a", message = "the kernel lacks", reason = "an old kernel" }},
  {{ message = "needs another peer", reason = "no such peer" }},
]
"""


class Project:
    def __init__(self, folder):
        self._folder = folder
        for name in ("outcomes.py", "completeness.py"):
            shutil.copy(ROOT / ".ci" / name, folder)
        (folder / "allowed-skips.toml").write_text(ALLOWED)
        (folder / "pytest.ini").write_text("[pytest]\nmarkers = soak\n  slow")
        (folder / TUTORIAL).parent.mkdir(parents=True)
        self.write(PASSES, TUTORIAL)

    def write(self, tests, name="test_it.py"):
        (self._folder / name).write_text(f"import pytest\n{tests}\n")

    def stage(self, *options):
        self._python("-m", "pytest", "-poutcomes", "--outcomes=stage.json", "-m", "not soak and not slow", *options)
        return self._python("completeness.py", "stage.json")

    def whole_run(self, *options):
        self.stage()
        self._python("-m", "pytest", "-poutcomes", "--outcomes=all.json", "--collect-only")
        return self._python("completeness.py", "--of=all.json", "stage.json", *options)

    def _python(self, *arguments):
        environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(self._folder)}
        command = [sys.executable, *arguments]
        return subprocess.run(command, cwd=self._folder, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


@pytest.mark.parametrize("options", [(), ("-pxdist.plugin", "-n1")], ids=["alone", "with workers"])
def test_every_kind_of_unlisted_skip_fails_its_stage(project, options):
    project.write("pytest.skip('no library', allow_module_level=True)", "test_module.py")
    project.write("""
import unittest
def test_a(): pytest.skip("listed for another cause")
def test_a_longer_name(): pytest.skip("the kernel lacks it")
def test_b(): raise unittest.SkipTest("no download")
@pytest.mark.skipif(True, reason="no root")
def test_c(): pass
@pytest.mark.xfail(run=False, reason="broken")
def test_d(): pass
def test_e(): pytest.xfail("no peer")
""")
    done = project.stage(*options)
    assert done.returncode == 1 and "7 left out without a listed reason" in done.stderr
    assert "test_module.py: no library\n" in done.stdout and "test_it.py::test_b: no download\n" in done.stdout


def test_allowed_skips_are_reported_with_their_reasons_and_an_xfail_counts_as_run(project):
    project.write(LACKS_FEATURE)
    project.write(SOAKS, "test_long.py")
    project.write(FAILS_AS_EXPECTED, "test_known.py")
    done = project.whole_run()
    assert (done.returncode, done.stdout) == (0, "2 tests have run.\n1 left out: an old kernel\n1 left out: too long\n")


def test_allowed_skip_that_names_no_test_excuses_every_test_with_its_message(project):
    project.write("def test_a(): pytest.skip('needs another peer')\ndef test_b(): pytest.skip('needs root')")
    done = project.stage()
    assert done.returncode == 1
    assert done.stdout.endswith("1 left out: no such peer\ntest_it.py::test_b: needs root\n")


def test_the_all_markers_option_requires_soak_tests_but_still_accepts_allowed_skips(project):
    project.write(LACKS_FEATURE)
    project.write(SOAKS, "test_long.py")
    done = project.whole_run("--all-markers")
    assert done.returncode == 1
    assert done.stdout.endswith("1 left out: an old kernel\ntest_long.py::test_a: no stage has run it\n")


def test_a_test_that_no_stage_selects_fails_the_run(project):
    project.write(f"@pytest.mark.slow\n{PASSES}")
    done = project.whole_run()
    assert done.returncode == 1 and "test_it.py::test_a: no stage has run it" in done.stdout


@pytest.mark.parametrize(
    "tutorial", [LACKS_FEATURE, SOAKS, FAILS_AS_EXPECTED, ""], ids=["listed", "soak", "xfail", "removed"]
)
def test_ci_fails_if_the_docker_tutorial_test_is_skipped_xfailed_or_removed(project, tutorial):
    project.write(tutorial, TUTORIAL)
    done = project.whole_run()
    assert done.returncode == 1 and TUTORIAL in done.stdout


def test_each_allowed_skip_names_an_existing_test_and_skip_message():
    entries = [each for each in tomllib.loads((ROOT / ".ci/allowed-skips.toml").read_text())["skip"] if "test" in each]
    assert entries
    for entry in entries:
        path, name = entry["test"].split("::")
        source = (ROOT / path).read_text()
        assert f"def {name}(" in source and entry["message"] in source and path != TUTORIAL


def test_a_long_failure_message_is_shortened_in_the_stages_failures_file(project, tmp_path):
    project.write("def test_a(): raise ValueError('first' + '\\nmore' * 500 + '\\nlast')")
    project.stage()
    test, first, *others, last = (tmp_path / "stage.failures").read_text().splitlines()
    assert test == "test_it.py::test_a (call)" and first.endswith("first") and last.endswith("last")
    assert len(others) < 20


def test_a_failure_without_a_traceback_has_its_message_in_the_stages_failures_file(project, tmp_path):
    project.write("def test_a(): pytest.fail('the cause', pytrace=False)")
    project.stage()
    assert "the cause" in (tmp_path / "stage.failures").read_text()

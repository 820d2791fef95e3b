"""A plugin for pytest: decides which failed tests get a second try, alone, and gives it to them.

The file that RETRIED_TESTS names lists those of all stages of a CI run. Without that variable, nothing is retried.

A test with a marker of ``NEVER_RETRIED`` gets no second try. After an error in a teardown, the whole file is retried,
because its tests share fixtures; so none of them may have such a marker. A test that skips its second try has failed.
A collection error, a crashed worker or an internal error of pytest fails the run.
"""

import os
import subprocess
import sys
from collections.abc import Generator, Sequence
from functools import cache
from pathlib import Path

import pytest

RETRIES_MAX = 5
"""For a whole CI run."""

NEVER_RETRIED = frozenset({"consensus", "storage", "access_control"})
"""Markers of tests whose failure is a fault, however rare. A folder's ``conftest.py`` may add one to all its tests."""

BLOCKED_MS_MAX_WITHOUT_RETRY = 300
"""A virtual machine now and then bills over 100 ms of processor time to a trivial line. Only a second try can tell that
from a blocked event loop, so files with tests that get none have this limit instead of the test kit's.
"""


class _Outcomes:
    def __init__(self) -> None:
        self.failed: dict[str, str] = {}
        """What has to pass in the place of each."""
        self.incomplete = False
        self.passed: set[str] = set()
        self._never_retried: set[str] = set()

    def to_retry(self) -> list[str]:
        """The failed tests, and the passed ones in files that are retried as a whole."""
        files = set(self.failed.values())
        return sorted({*self.failed, *(test for test in self.passed if test.partition("::")[0] in files)})

    def reason_against_retry(self, retried: Sequence[str]) -> str | None:
        """Why the failures stand, after those that were ``retried`` earlier in the run."""
        if self.incomplete or not self.failed:
            return "not all tests have run to their end"
        if never := [test for test in self.to_retry() if test in self._never_retried]:
            return "tests of consensus, storage or access control, or their fixtures, have failed:\n" + "\n".join(never)
        if len(retried) + len(self.failed) > RETRIES_MAX:
            return f"{len(self.failed)} failed after {len(retried)} retries, and a run has at most {RETRIES_MAX}"
        return None

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self.incomplete |= report.failed

    @pytest.hookimpl(optionalhook=True)  # of xdist
    def pytest_testnodedown(self, error: object) -> None:
        self.incomplete |= error is not None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if getattr(report, "never_retried", True):  # xdist's report of a crashed worker lacks the attribute
            self._never_retried.add(report.nodeid)
        if report.passed and report.when == "call":
            self.passed.add(report.nodeid)
        if report.failed:
            # A fixture that tests share reports at its end what any of them has caused.
            self.failed[report.nodeid] = report.fspath if report.when == "teardown" else report.nodeid

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self.incomplete |= bool(session.shouldfail or session.shouldstop)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--must-pass", action="append", default=[], metavar="ID", help="fail if this test is skipped or does not run"
    )


def _is_never_retried(item: pytest.Item) -> bool:
    return any(mark.name in NEVER_RETRIED for mark in item.iter_markers())


@cache
def _files_without_retry(session: pytest.Session) -> set[Path]:
    return {item.path for item in session.items if _is_never_retried(item)}


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    with pytest.MonkeyPatch.context() as patch:
        if item.path in _files_without_retry(item.session) and (kit := sys.modules.get("pyconsul.testing.processes")):
            patch.setattr(kit, "BLOCKED_MS_MAX", BLOCKED_MS_MAX_WITHOUT_RETRY)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Under xdist, only workers have the markers. ``report.keywords`` mixes them with names of tests and folders."""
    report = yield
    vars(report)["never_retried"] = _is_never_retried(item)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    listed = os.environ.pop("RETRIED_TESTS", None)  # it is not for workers, nor for tests that run pytest
    if listed is None and not config.option.must_pass:
        return (yield)
    outcomes = _Outcomes()
    config.pluginmanager.register(outcomes)
    status = yield
    if missing := [test for test in config.option.must_pass if test not in outcomes.passed]:
        print("Not passed on the second try:", *missing, sep="\n")
        return status or pytest.ExitCode.TESTS_FAILED
    if listed is None or status != pytest.ExitCode.TESTS_FAILED:
        return status
    if reason := outcomes.reason_against_retry(Path(listed).read_text().splitlines()):
        print(f"No retry: {reason}")
        return status
    with Path(listed).open("a") as file:
        file.writelines(f"{test}\n" for test in outcomes.failed)
    print("Retrying:", *outcomes.failed, sep="\n", flush=True)
    command = [sys.executable, "-m", "pytest", "-q", "-ra", "-p", __name__, "-m", config.option.markexpr]
    command += [*(f"--must-pass={test}" for test in outcomes.to_retry()), *outcomes.failed.values()]
    return subprocess.run(command, cwd=config.rootpath, check=False).returncode

"""A plugin for pytest: decides which failed tests get a second try, alone, and gives it to them.

The file that RETRIED_TESTS names lists those of all stages of a CI run. Without that variable, nothing is retried.

After an error in a teardown, the whole file is retried, because its tests share fixtures. A collection error, a crashed
worker or an internal error of pytest fails the run.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Generator, Sequence
from pathlib import Path

import pytest

RETRIES_MAX = 5
"""For a whole CI run."""

NEVER_RETRIED = {
    "consensus": """
        tests/check/ tests/sim/ tests/trace/ tests/unit/raft/ tests/unit/server/ tests/process/test_cli_lock.py
        tests/process/test_faults.py tests/process/test_killable_cluster.py tests/process/test_operator.py
        tests/process/test_registrations.py compat/test_recordings_operator.py
        consensus election linearizable nemesis partition quorum raft
    """,
    "storage": """
        tests/releases/ tests/unit/state/ tests/unit/test_formats.py tests/process/test_history.py
        tests/process/test_upgrade.py tests/process/test_released_settings.py compat/real_consul/test_takeover.py
        tests/process/test_million_keys_in_store.py tests/process/test_data_dir_lock.py
        backup backups disk fsm migrate restore snapshot snapshots storage
    """,
    "access control": """
        tests/unit/api/test_endpoint.py tests/unit/api/test_logins.py tests/process/test_expiry.py
        tests/unit/rpc/consul/test_auto_config.py tests/unit/rpc/consul/test_signing.py tests/unit/api/test_caller.py
        compat/real_consul/test_two_datacenters.py tests/process/test_secondary_datacenter.py
        access acl permissions policies policy rights secure secured token tokens
    """,
}
"""A failure of these is a fault, however rare. Paths are beginnings of a test's ID, and words may be anywhere in it."""


def is_never_retried(test: str) -> bool:
    words = re.split("[^a-z0-9]+", test.lower())
    entries = " ".join(NEVER_RETRIED.values()).split()
    return any(test.startswith(entry) if "/" in entry else entry in words for entry in entries)


def reason_against(failed: Sequence[str], retried: Sequence[str]) -> str | None:
    """Why these failures stand, after those that were ``retried`` earlier in the run."""
    if never := [test for test in failed if is_never_retried(test)]:
        return "tests of consensus, storage or access control have failed:\n" + "\n".join(never)
    if len(retried) + len(failed) > RETRIES_MAX:
        return f"{len(failed)} failed after {len(retried)} retries, and a run has at most {RETRIES_MAX}"
    return None


class _Outcomes:
    def __init__(self) -> None:
        self.failed: dict[str, str] = {}
        """What has to pass in the place of each."""
        self.incomplete = False

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self.incomplete |= report.failed

    def pytest_testnodedown(self, error: object) -> None:
        self.incomplete |= error is not None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            # A fixture that tests share reports at its end what any of them has caused.
            self.failed[report.nodeid] = report.fspath if report.when == "teardown" else report.nodeid

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self.incomplete |= bool(session.shouldfail or session.shouldstop)


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    listed = os.environ.pop("RETRIED_TESTS", None)  # it is not for workers, nor for tests that run pytest
    if listed is None:
        return (yield)
    outcomes = _Outcomes()
    config.pluginmanager.register(outcomes)
    status = yield
    if status != pytest.ExitCode.TESTS_FAILED:
        return status
    if outcomes.incomplete or not outcomes.failed:
        reason = "not all tests have run to their end"
    else:
        reason = reason_against(list(outcomes.failed), Path(listed).read_text().splitlines())
    if reason:
        print(f"No retry: {reason}")
        return status
    with Path(listed).open("a") as file:
        file.writelines(f"{test}\n" for test in outcomes.failed)
    print("Retrying:", *outcomes.failed, sep="\n", flush=True)
    command = [sys.executable, "-m", "pytest", "-q", "-ra", "-m", config.option.markexpr, *outcomes.failed.values()]
    return subprocess.run(command, cwd=config.rootpath, check=False).returncode

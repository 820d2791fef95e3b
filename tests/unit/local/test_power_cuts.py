"""The order in which an agent's files reach the disk, whether their syncs run in turn or concurrently."""

import errno
import itertools
import math
import threading
from collections.abc import Callable
from pathlib import Path
from unittest import mock

import pytest

from pyconsul.errors import DiskFullError, StorageError
from pyconsul.local import persistence
from pyconsul.local.persistence import FileChanges, LocalFiles
from pyconsul.local.saved import SavedCheck, SavedReport, SavedService
from pyconsul.model.catalog import CRITICAL, PASSING
from tests.support.memory_files import MemoryFiles
from tests.unit.local.harness import service, ttl

DATA = Path("/data")
FOLDERS = [DATA / each for each in ("services", "checks", "checks/state", "checks/owners")]
CHECKS = ["a", "b"]
REGISTRATION: FileChanges = {
    (SavedService, "web"): SavedService(service()),
    **{(SavedCheck, each): SavedCheck(ttl(each), PASSING, "", "ttl") for each in CHECKS},
}
UPDATE: FileChanges = {(SavedReport, "a"): SavedReport("a", CRITICAL, "", 1.0)}
DEREGISTRATION: FileChanges = dict.fromkeys(REGISTRATION | UPDATE)
NOTHING = ([], [], [])
STEPS = ("create", "write", "sync", "rename", "remove", "sync_dir")


class WatchedDisk:
    """Lets one thread at a time use a disk in memory. ``before`` gets the name of each step that changes it."""

    def __init__(self) -> None:
        self.memory, self._lock = MemoryFiles(), threading.Lock()
        self.before: Callable[[str], object] = lambda step: None

    def __getattr__(self, name: str) -> Callable[..., object]:
        def call(*arguments: object) -> object:
            if name in STEPS:
                self.before(name)
            with self._lock:
                return getattr(self.memory, name)(*arguments)

        return call


def stored(disk: MemoryFiles) -> tuple[list[str], list[str], list[str]]:
    files = LocalFiles(DATA, disk)
    (services, checks), reports = files.load(), files.load_reports()
    assert not files.damaged
    return [each.id for each in services], sorted(each.id for each in checks), list(reports)


def after_power_cuts(disk: MemoryFiles) -> list[tuple[list[str], list[str], list[str]]]:
    """Each folder has all of its unsynced changes, or none."""
    found = []
    for written in itertools.product([False, True], repeat=len(FOLDERS)):
        copy = disk.copy()
        for folder in itertools.compress(FOLDERS, written):
            copy.sync_dir(folder)
        copy.crash()
        found.append(stored(copy))
    return found


@pytest.fixture(params=[math.inf, 0.0], ids=["in turn", "concurrently"])
def disk(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> WatchedDisk:
    monkeypatch.setattr(persistence, "SLOW_SYNC_SECONDS", request.param)
    return WatchedDisk()


def test_power_cut_loses_no_acknowledged_change_and_leaves_no_service_without_its_checks(disk: WatchedDisk) -> None:
    files, moments = LocalFiles(DATA, disk), list[MemoryFiles]()
    disk.before = lambda step: moments.append(disk.copy())
    for changes, expected in [
        (REGISTRATION, (["web"], CHECKS, [])),
        (UPDATE, (["web"], CHECKS, ["a"])),
        (DEREGISTRATION, NOTHING),
    ]:
        moments.clear()
        files.apply(changes)
        assert all(each == expected for each in after_power_cuts(disk.memory))
        for services, checks, reports in itertools.chain(*map(after_power_cuts, moments)):
            assert not services or (checks == CHECKS and (reports or changes is not DEREGISTRATION))


def test_files_that_record_each_checks_service_survive_a_power_cut_after_registration(disk: WatchedDisk) -> None:
    LocalFiles(DATA, disk).apply(REGISTRATION)
    disk.memory.crash()
    assert len(disk.memory.names(DATA / "checks" / "owners")) == len(CHECKS)


@pytest.mark.parametrize(("code", "error"), [(errno.EIO, StorageError), (errno.ENOSPC, DiskFullError)])
@pytest.mark.parametrize(
    ("failing", "number"),
    [(step, number) for step in ("create", "write", "sync", "sync_dir") for number in range(3)],
)
def test_any_failed_step_refuses_the_registration_and_leaves_no_file(
    disk: WatchedDisk, failing: str, number: int, code: int, error: type[StorageError]
) -> None:
    files, calls = LocalFiles(DATA, disk), itertools.count()

    def fail_once(step: str) -> None:
        if step == failing and next(calls) == number:
            raise OSError(code, "refused")

    disk.before = fail_once
    with pytest.raises(error, match="refused"):
        files.apply(REGISTRATION)
    assert all(not services or checks == CHECKS for services, checks, _ in after_power_cuts(disk.memory))
    files.apply(DEREGISTRATION)
    assert all(each == NOTHING for each in after_power_cuts(disk.memory))
    assert not any(map(disk.memory.names, FOLDERS))


def test_independent_fsyncs_of_a_registration_run_concurrently_on_a_slow_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(persistence, "monotonic", mock.Mock(side_effect=itertools.count(step=0.01)))
    disk = WatchedDisk()
    files = LocalFiles(DATA, disk)
    files.apply(REGISTRATION)
    files.apply(DEREGISTRATION)
    together = [threading.Barrier(size, timeout=30) for size in (3, 2, 1)]
    rounds = iter([each for each in together for _ in range(each.parties)])
    disk.before = lambda step: step in ("sync", "sync_dir") and next(rounds).wait()
    files.apply(REGISTRATION)
    assert next(rounds, None) is None

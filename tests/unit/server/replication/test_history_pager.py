"""The files of the key history under the faults of the log's tests: nothing stops, and nothing wrong is told."""

import errno
import logging
from collections.abc import Callable
from pathlib import Path
from typing import cast

import pytest

from pyconsul.errors import DiskFullError
from pyconsul.formats import FORMAT_3, FORMAT_4
from pyconsul.server.replication.disk_writer import DiskWriter
from pyconsul.server.replication.history_pager import NOT_REMOVED, PAGES_BATCH, SHARE, HistoryPager
from pyconsul.state.fsm import commands as c
from pyconsul.state.history import key_history
from pyconsul.state.history.reader import KeyVersion, NotRetainedError
from pyconsul.state.history.rows import PAGE
from pyconsul.storage.raft_storage import RaftStorage
from tests.support.memory_files import MemoryFiles
from tests.unit.server.replication.kit import logged
from tests.unit.state.history_machine import HOUR, HistoryMachine, holds
from tests.unit.storage.faulty_files import FaultyFiles, Stopped, StoppingFiles
from tests.unit.storage.written_logs import ROOT

FOLDER = ROOT / "history"
WRITES = 60


class Writer:
    """Does at once what the thread would do."""

    def run(self, job: Callable[[], None]) -> None:
        job()

    free = run


class PagedServer(HistoryMachine):
    """Has written ``a`` and ``b`` many times; ``values`` are those of ``a``, by index."""

    def __init__(self, files: MemoryFiles, number: int = FORMAT_4) -> None:
        super().__init__(number)
        self.files = files
        self.storage = RaftStorage.open(ROOT, files=files)
        self.pager = HistoryPager(
            self.storage.history, cast(DiskWriter, Writer()), lambda: self.store.history, logging.getLogger("test")
        )
        self.values = {self.do(c.KVSet(b"a", b"value %d" % n), HOUR): b"value %d" % n for n in range(WRITES)}
        for n in range(WRITES):
            self.do(c.KVSet(b"b", b"other %d" % n), HOUR)

    def tick(self, times: int = 1) -> None:
        for _ in range(times):
            self.machine.tidy()
            self.pager.tick()

    def paths(self) -> list[Path]:
        return [FOLDER / name for name in MemoryFiles.names(self.files, FOLDER)]

    def known(self) -> int:
        """For how many indexes the value of ``a`` is told. All that are told are right."""
        count = 0
        for index, value in self.values.items():
            try:
                [(_, was)] = self.past(b"a", False).state(index)
            except NotRetainedError:
                continue
            if isinstance(was, KeyVersion):
                assert was.value == value
                count += 1
        return count


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "PAGE_BYTES", 1000)


def test_page_files_are_removed_when_their_history_is_dropped_and_at_a_restart() -> None:
    server = PagedServer(MemoryFiles())
    server.tick()
    pages = server.store.history
    assert len(server.paths()) == len(pages.pages) > 5 and all(page.data is None for page in pages.pages)
    assert server.known() == WRITES
    server.do(c.HistoryKeep(True, pages.pages[-2].index, 0))
    server.tick()
    assert len(server.paths()) == len(pages.pages) == 1
    server.files.kill()
    RaftStorage.open(ROOT, files=server.files)
    assert server.paths() == []


def test_key_history_pages_in_memory_stay_bounded_under_continuous_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "PAGE_BYTES", 100)
    server = PagedServer(MemoryFiles())
    for number in range(2000):
        server.do(c.KVSet(b"a", b"%d" % number), HOUR)
        if number % 40 == 0:
            server.tick()
    assert sum(page.data is not None for page in server.store.history.pages) < 700


@pytest.mark.parametrize(("page_bytes", "writes"), [(1000, 400), (100, 600)])
def test_key_history_pages_are_written_to_disk_by_one_job_at_a_time_in_limited_batches(
    monkeypatch: pytest.MonkeyPatch, page_bytes: int, writes: int
) -> None:
    monkeypatch.setattr(key_history, "PAGE_BYTES", page_bytes)
    jobs: list[Callable[[], None]] = []
    monkeypatch.setattr(Writer, "run", lambda _, job: jobs.append(job))
    server = PagedServer(MemoryFiles())
    for number in range(writes):
        server.do(c.KVSet(b"a", b"%d" % number), HOUR)
    server.tick(3)
    [job] = jobs
    job()
    waiting = len(server.store.history.pages)
    assert len(server.paths()) == (PAGES_BATCH if page_bytes == 1000 else waiting // SHARE) < waiting
    server.tick()
    assert len(jobs) == 2


def test_each_series_of_failed_writes_of_key_history_pages_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    files = FaultyFiles()
    server = PagedServer(files)
    for series in (1, 2):
        files.fail("create", errno.EIO, times=10**6)
        server.tick(3)
        assert caplog.messages == ["the history of keys stays in memory"] * series
        files.fail("create", errno.EIO, times=0)
        server.tick()
        for number in range(WRITES):
            server.do(c.KVSet(b"b", b"%d" % number), HOUR)
    assert [str(FOLDER) in each["error"] for each in logged(caplog, "stays in memory")] == [True] * 2


def test_a_key_history_page_that_cannot_be_removed_is_logged_and_the_others_are_removed(
    caplog: pytest.LogCaptureFixture,
) -> None:
    files = FaultyFiles()
    server = PagedServer(files)
    server.tick()
    files.fail("remove", errno.EACCES, times=1)
    server.do(c.HistoryKeep(True, server.store.history.pages[-2].index, 0))
    server.tick()
    assert len(server.paths()) == 2
    assert [str(server.paths()[0]) in each["error"] for each in logged(caplog, NOT_REMOVED)] == [True]


def test_the_log_line_about_damaged_key_history_pages_gives_their_count_and_last_index(
    caplog: pytest.LogCaptureFixture,
) -> None:
    server = PagedServer(MemoryFiles())
    first, _, last, *_ = server.store.history.pages
    first.damage, last.damage = "first cause", "second cause"
    server.tick()
    assert logged(caplog, "damaged pages") == [{"pages": 2, "up_to": last.index, "error": "first cause"}]


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EIO, errno.EROFS, errno.EACCES, errno.EMFILE])
@pytest.mark.parametrize("call", ["create", "write", "remove", "make_dir"])
def test_an_io_error_while_pages_are_written_loses_no_history(
    call: str, code: int, caplog: pytest.LogCaptureFixture
) -> None:
    files = FaultyFiles()
    server = PagedServer(files)
    files.write_at_most = 50
    files.fail(call, code, times=10**6, after=3)
    server.tick(3)
    server.do(c.HistoryForget(b"b", False))
    server.tick(5)
    assert server.known() == WRITES and not holds(server, b"other")
    assert 1 <= len(caplog.records) <= 2
    files.fail(call, code, times=0)
    server.tick()
    assert all(page.data is None for page in server.store.history.pages) and server.known() == WRITES
    server.storage.save(None, [])  # the log's disk is still trusted


def test_a_key_history_file_that_cannot_be_removed_does_not_prevent_a_start(caplog: pytest.LogCaptureFixture) -> None:
    files = FaultyFiles()
    PagedServer(files).tick()
    files.kill()
    files.fail("remove", errno.EACCES, times=10**6)
    server = PagedServer(files)
    server.tick()
    assert caplog.messages == ["former values of keys stay on the disk"] and server.known() == WRITES
    assert logged(caplog, NOT_REMOVED) == [{"error": str(server.storage.history.startup_error)}]


def test_a_start_after_a_crash_at_any_point_removes_all_key_history_page_files() -> None:
    for point in range(40):
        files = StoppingFiles()
        server = PagedServer(files)
        files.stop_at = files.count + point
        server.do(c.HistoryForget(b"c", False))
        with pytest.raises(Stopped):
            while True:
                server.do(c.KVSet(b"b", b"%d" % server.now), HOUR)
                server.tick()
        files.stop_at = None
        files.crash(lambda: True)
        RaftStorage.open(ROOT, files=files)
        assert server.paths() == []


def flip(server: PagedServer, path: Path) -> None:
    server.files.damage(path, 20, bytes([server.files.contents(path)[20] ^ 1]))


DAMAGE: dict[str, Callable[[PagedServer, Path], None]] = {
    "a bit flips": flip,
    "it is cut": lambda server, path: server.files.truncate(server.files.open(path), 30),
    "it is gone": lambda server, path: server.files.remove(path),
    "it is another page": lambda server, path: server.files.damage(path, 0, server.files.contents(server.paths()[0])),
}
FINDERS: dict[str, Callable[[PagedServer], object]] = {
    "a search": lambda server: server.past().changes(1000),
    "a snapshot": lambda server: list(server.machine.snapshot()),
    "a purge": lambda server: [server.do(c.HistoryForget(b"%d" % n, True)) for n in range(20)],
}


@pytest.mark.parametrize("finder", FINDERS)
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_key_history_page_is_dropped_logged_and_reported_as_a_gap(
    damage: str, finder: str, caplog: pytest.LogCaptureFixture
) -> None:
    server = PagedServer(MemoryFiles())
    server.tick()
    count = len(server.paths())
    DAMAGE[damage](server, server.paths()[2])
    FINDERS[finder](server)
    server.tick(10)
    assert [message.startswith("damaged pages") for message in caplog.messages] == [True]
    assert len(server.paths()) == count - 1
    for _ in range(2):
        assert WRITES - 11 <= server.known() < WRITES
        assert ["damaged page" in why for _, why in server.past().gaps()] == [True]
        assert len(server.past(b"b").changes(1000)[0]) == WRITES and not server.past(b"b").gaps()
        server.restart()


@pytest.mark.parametrize("number", [FORMAT_3, FORMAT_4])
def test_a_damaged_key_history_page_is_left_out_of_a_snapshot(number: int) -> None:
    server = PagedServer(MemoryFiles(), number)
    server.tick()
    flip(server, server.paths()[2])
    assert holds(server, b"value 50")  # which decompresses the pages before it
    server.restart()
    assert WRITES // 2 <= server.known() < WRITES and not server.store.history.discard_damaged()
    assert bool(server.store.history.gaps) == (number == FORMAT_4)


def test_a_format_3_snapshot_with_a_damaged_key_history_page_loads_without_that_page(
    caplog: pytest.LogCaptureFixture,
) -> None:
    server = PagedServer(MemoryFiles(), FORMAT_3)
    rows = list(filter(None, server.store.history.freeze()))
    at, row = next((at, row) for at, row in enumerate(rows) if row.kind == PAGE)
    rows[at] = type(row)(PAGE, row.index, row.at, row.data[:20] + b"?" + row.data[21:])
    server.store.history.load(rows)
    assert WRITES - 11 <= server.known() < WRITES
    server.tick()
    assert len(caplog.records) == 1 and WRITES - 11 <= server.known() < WRITES


def test_a_key_history_page_that_is_unreadable_for_lack_of_file_descriptors_is_not_dropped() -> None:
    files = FaultyFiles()
    server = PagedServer(files)
    server.tick()
    server.do(c.HistoryForget(b"b", False))
    files.fail("read", errno.EMFILE, times=3)
    server.tick(2)
    with pytest.raises(DiskFullError):
        server.known()
    server.tick(5)
    assert server.known() == WRITES and not server.store.history.purges

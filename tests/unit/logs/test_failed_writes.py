"""The agent's log goes on after stdout or the log file has refused a write."""

import errno
import io
import json
import logging
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.config.sections import LogConfig
from pyconsul.config.setting import default
from pyconsul.logs.agent_log import AgentLog
from pyconsul.logs.log_file import LogFile
from tests.support.set_clock import SetClock

ROOT = "agent-under-test"
PLENTY = 1 << 20


class Disk(io.RawIOBase):
    """A file on a disk that has ``room`` bytes left."""

    def __init__(self) -> None:
        self.room = PLENTY
        self.content = b""
        self.failed_writes = 0

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if not self.room:
            self.failed_writes += 1
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        taken = bytes(data[: self.room])
        self.content += taken
        self.room -= len(taken)
        return len(taken)


@pytest.fixture
def disk() -> Disk:
    return Disk()


@pytest.fixture(params=["stdout", "log_file"])
def write_batch(
    request: pytest.FixtureRequest, disk: Disk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Callable[..., None]]:
    """Writes lines as the thread of a JSON log does. One of the log's outputs is on ``disk``."""
    if request.param == "stdout":
        log = AgentLog(default(LogConfig, json=True), io.BufferedWriter(disk), root=ROOT)
    else:
        log = AgentLog(default(LogConfig, json=True, file=f"{tmp_path}/x.log"), io.BytesIO(), root=ROOT)
        (path,), write = tmp_path.iterdir(), os.write

        def write_to_disk(handle: int, data: bytes) -> int:
            return disk.write(data) if os.path.samestat(os.fstat(handle), path.stat()) else write(handle, data)

        monkeypatch.setattr(os, "write", write_to_disk)
    yield lambda *lines: log._write([(logging.INFO, line) for line in lines])
    log.stop()


def count_in(notice: bytes) -> int:
    fields = json.loads(notice)
    assert fields["@message"] == "Log lines dropped" and "space left" in fields["error"]
    return int(fields["count"])


def test_output_says_once_how_many_lines_it_lost_when_it_has_room_again(
    disk: Disk, write_batch: Callable[..., None]
) -> None:
    disk.room = 0
    write_batch("a", "b")
    write_batch("c")
    disk.room = PLENTY
    write_batch("d")
    write_batch("e")
    notice, *rest = disk.content.splitlines()
    assert (count_in(notice), rest) == (3, [b"d", b"e"])
    assert disk.failed_writes == 2, "each batch is tried once"


@pytest.mark.parametrize(("room", "before"), [(len("one\n"), [b"one"]), (len("one\ntw"), [b"one", b"tw"])])
def test_line_that_was_cut_off_counts_as_lost_and_is_not_joined_with_the_next(
    disk: Disk, write_batch: Callable[..., None], room: int, before: list[bytes]
) -> None:
    disk.room = room
    write_batch("one", "two", "three")
    write_batch("four")
    disk.room = PLENTY
    write_batch("five")
    *first, notice, last = disk.content.splitlines()
    assert (first, count_in(notice), last) == (before, 3, b"five")


def test_count_of_lost_lines_is_reported_later_if_the_notice_about_them_is_cut_off(
    disk: Disk, write_batch: Callable[..., None]
) -> None:
    for room in (0, 5, PLENTY):
        disk.room = room
        write_batch("line")
    cut_off, notice, last = disk.content.splitlines()
    assert (len(cut_off), count_in(notice), last) == (5, 2, b"line")


def test_full_nonblocking_pipe_loses_lines_only_until_it_is_read() -> None:
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    os.set_blocking(writing, False)
    with os.fdopen(reading, "rb") as reader, os.fdopen(writing, "wb") as stdout:
        log = AgentLog(default(LogConfig), stdout, root=ROOT)
        log._write([(logging.INFO, "x" * 2 * PLENTY)])
        assert set(reader.read()) == set(b"x")
        logging.getLogger(ROOT).info("next")
        log.stop()
        end_of_cut_line, notice, line = reader.read().splitlines()
    assert end_of_cut_line == b"" and b"Log lines dropped: count=1" in notice and line.endswith(b"next")


def test_log_file_is_rotated_again_long_after_a_rotation_has_failed(tmp_path: Path) -> None:
    folder, clock = tmp_path / "logs", SetClock(1795426244.5)
    folder.mkdir()
    file = LogFile(f"{folder}/x.log", clock, max_seconds=60)
    shutil.rmtree(folder)
    clock.now += 60
    with pytest.raises(FileNotFoundError):
        file.write(b"lost\n")
    folder.mkdir()
    clock.now += 60
    file.write(b"kept\n")
    file.close()
    assert [path.read_bytes() for path in file.files()] == [b"kept\n"]

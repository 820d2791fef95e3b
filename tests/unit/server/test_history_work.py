"""When the history of keys begins and ends, what it may take, and that it lies on the disk."""

from __future__ import annotations

import gc
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest

from pyconsul.config.sections import KeyHistory
from pyconsul.config.setting import default
from pyconsul.errors import DiskFullError
from pyconsul.formats import SECOND, THIRD
from pyconsul.model.catalog import Node, Service
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.history_retention import HistoryRetention
from pyconsul.server.replication.disk_writer import DiskWriter
from pyconsul.server.replication.history_pager import HistoryPager
from pyconsul.state import history_pages
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.state.fsm.commands import AnyCommand, HistoryKeep, KVSet, Register, encode
from pyconsul.state.history_reader import HistoryReader
from pyconsul.state.store import Store
from pyconsul.storage.files import Files, Guard
from pyconsul.storage.history_files import HistoryFiles

DAY = 86_400.0


class Leader:
    """Clock and consensus of a cluster of one. ``readers``: the data format that all servers read."""

    def __init__(self) -> None:
        self.machine = StateMachine(Store())
        self.now = 1_700_000_000.0
        self.format_gate = THIRD

    @property
    def store(self) -> Store:
        return self.machine.store

    def wall(self) -> float:
        return self.now

    monotonic = wall

    async def write(self, command: AnyCommand) -> Any:
        return self.do(command)

    def do(self, command: AnyCommand) -> Any:
        if isinstance(command, HistoryKeep):
            self.store.use_format(THIRD)  # as a leader does before
        data = encode(command)
        if self.store.history.on:
            data = with_header(data, b"", int(self.now * 1000))
        return self.machine.apply_bytes(self.machine.applied_index + 1, data)

    def duty(self, **settings: Any) -> HistoryRetention:
        return HistoryRetention(
            cast(ConsensusApi, self), cast(Any, self), logging.getLogger("test"), default(KeyHistory, **settings),
            lambda: self.format_gate,
        )  # fmt: skip


async def test_a_new_cluster_has_a_history_from_the_beginning() -> None:
    leader = Leader()
    await leader.duty().check()
    assert leader.store.history.on and leader.store.history.since_at == int(leader.now * 1000)


OF_AN_OLDER_VERSION = (
    KVSet(b"a", b""),
    Register(Node("", "n", "10.0.0.1", "dc1"), Service("n", "web", "web")),
)


async def test_a_new_cluster_stays_new_when_services_register_first() -> None:
    leader = Leader()
    duty = leader.duty()
    leader.do(OF_AN_OLDER_VERSION[1])
    await duty.check()
    assert leader.store.history.on


@pytest.mark.parametrize("command", OF_AN_OLDER_VERSION)
async def test_after_an_upgrade_the_way_back_is_open_for_a_day(command: AnyCommand) -> None:
    leader = Leader()
    leader.do(command)
    leader.format_gate = SECOND
    duty = leader.duty()
    for wait, readers, begins in ((2 * DAY, SECOND, False), (DAY, THIRD, False), (DAY, THIRD, True)):
        leader.now += wait
        leader.format_gate = readers
        await duty.check()
        assert leader.store.history.on is begins


async def test_who_needs_no_way_back_waits_only_for_the_last_server() -> None:
    leader = Leader()
    leader.do(OF_AN_OLDER_VERSION[0])
    for readers, begins in ((SECOND, False), (THIRD, True)):
        leader.format_gate = readers
        await leader.duty(upgrade_delay_seconds=0.0).check()
        assert leader.store.history.on is begins


async def test_one_setting_ends_it() -> None:
    leader = Leader()
    await leader.duty().check()
    leader.do(KVSet(b"a", b""))
    await leader.duty(enabled=False).check()
    assert not leader.store.history.on and not leader.store.history.open


async def test_it_keeps_to_its_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.state.history.PAGE_BYTES", 5000)
    leader = Leader()
    duty = leader.duty(max_bytes=2000, max_age_seconds=30 * DAY)
    await duty.check()
    for number in range(400):
        leader.now += DAY / 10
        leader.do(KVSet(b"a", b"%d" % number * 30))
        await duty.check()
        assert leader.store.history.size < 2500
    oldest = min(
        shown.change.at for shown in HistoryReader(leader.store, b"a", False, lambda key: True).changes(1000)[0]
    )
    assert leader.now - oldest / 1000 <= 30 * DAY + 2 * 3600


class Writer:
    """Does at once what the thread would do."""

    def run(self, job: Callable[[], None]) -> None:
        job()

    free = run


class FullFiles(Files):
    full = False

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        if self.full:
            raise OSError(28, "No space left on device")
        return super().write(handle, data, offset)


async def test_pages_lie_on_the_disk_as_long_as_somebody_needs_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.state.history.PAGE_BYTES", 1000)
    leader, files = Leader(), FullFiles()
    (tmp_path / "history").mkdir()
    (tmp_path / "history" / "00000001.page").write_bytes(b"of the last start")
    disk = HistoryPager(
        HistoryFiles(tmp_path / "history", files, Guard()), cast(DiskWriter, Writer()), lambda: leader.store.history
    )
    await leader.duty().check()
    for number in range(100):
        leader.now += 100
        leader.do(KVSet(b"a", b"value %d" % number))
    history = leader.store.history
    known = HistoryReader(leader.store, b"a", False, lambda key: True).changes(1000)
    files.full = True
    disk.tick()
    assert all(cast(history_pages.Page, page).data is not None for page in history.pages)
    files.full = False
    disk.tick()
    assert len(list((tmp_path / "history").iterdir())) == len(history.pages) > 5
    assert all(cast(history_pages.Page, page).data is None for page in history.pages)
    assert HistoryReader(leader.store, b"a", False, lambda key: True).changes(1000) == known
    leader.do(HistoryKeep(True, history.pages[-2].index, 0))
    gc.collect()
    disk.tick()
    assert len(list((tmp_path / "history").iterdir())) == len(history.pages) == 1


@pytest.mark.parametrize("dropped", [False, True])
async def test_pages_do_not_gather_in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, dropped: bool) -> None:
    """Neither when they come faster than a few at a time are written, nor when nobody needs them any more."""
    monkeypatch.setattr("pyconsul.state.history.PAGE_BYTES", 100)
    leader = Leader()
    disk = HistoryPager(
        HistoryFiles(tmp_path, Files(), Guard()), cast(DiskWriter, Writer()), lambda: leader.store.history
    )
    await leader.duty().check()
    history = leader.store.history
    for number in range(4000):
        leader.now += 100
        leader.do(KVSet(b"a", b"value %d" % number))
        if not dropped and number % 40 == 0:
            disk.tick()
    if dropped:
        leader.do(HistoryKeep(True, history.pages[-1].index, 0))
    assert len(history.in_memory) < 1000


def test_no_room_is_told(tmp_path: Path) -> None:
    files = FullFiles()
    pages = HistoryFiles(tmp_path, files, Guard())
    files.full = True
    with pytest.raises(DiskFullError):
        pages.write(b"page")
    assert list(tmp_path.iterdir()) == []

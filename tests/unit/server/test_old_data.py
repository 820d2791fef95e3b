"""What earlier versions wrote is read, and means what it meant to them."""

import logging
import shutil
from operator import attrgetter
from pathlib import Path

import pytest

from pyconsul.model.history import FOREVER
from pyconsul.raft.messages import NORMAL, HardState
from pyconsul.server.replication.apply import apply_entry
from pyconsul.server.replication.snapshotter import restore_newest
from pyconsul.state.fsm.since import PARTS
from pyconsul.state.history.reader import HistoryReader, KeyVersion
from pyconsul.state.store import INDEX_TABLE, Store
from pyconsul.storage.raft_storage import RaftStorage
from tests.releases import logs
from tests.releases.released import RELEASES, Release

DATA = Path(__file__).parents[2] / "data"


@pytest.mark.parametrize("name", ["raft-format-1"])
def test_a_data_directory_of_an_earlier_version_opens(name: str, tmp_path: Path) -> None:
    shutil.copytree(DATA / name, tmp_path / "raft")
    storage = RaftStorage.open(tmp_path / "raft")
    assert storage.recovered.hard_state == HardState(2, "a", 22)
    machine = restore_newest(storage, logging.getLogger("test"))
    assert machine.applied_index == 19
    for entry in storage.recovered.entries:
        assert entry.kind == NORMAL
        machine.apply_bytes(entry.index, bytes(entry.data))
    store = machine.store
    assert [(each.key, each.value) for each in store.kv.list(b"")] == [
        (b"held", b""), (b"held too", b""), (b"plain", b"value"), (b"\xff\x00", b"\x00"),
    ]  # fmt: skip
    assert store.kv.index_of_prefix(b"tree/") == 15
    assert [each.node for each in store.catalog.nodes()] == ["m", "n"]
    assert [each.id for each in store.catalog.services()] == ["w"]
    assert [each.check_id for each in store.catalog.checks()] == ["c"]
    assert [each.node for each in store.catalog.coordinates()] == ["n"]
    assert [each.behavior for each in store.sessions.list()] == ["delete", "release"]
    assert store.autopilot.config is not None
    assert store.autopilot.config.config["MaxTrailingLogs"] == 250
    storage.close()


def compare(now: Store, then: Store) -> None:
    assert (now.applied_index, now.kv.stored_index) == (then.applied_index, then.kv.stored_index)
    marks = dict(now.index_table.freeze())
    assert {name: marks.get(name) for name, _ in then.index_table.freeze()} == dict(then.index_table.freeze())
    # These logs also drop the history up to future indexes, as no leader does. Only loading removes such values.
    now.history.load([row for row in now.history.freeze() if row is not None])
    for kind in PARTS.keys() - {INDEX_TABLE}:  # later versions have more of those
        if now.parts[kind] is not now.history:
            assert list(now.parts[kind].freeze()) == list(then.parts[kind].freeze()), f"rows of kind {kind}"
    compare_histories(now, then)


def compare_histories(now: Store, then: Store) -> None:
    """The history may have more items than a release made of the same log, but it has each of its former values."""
    extent = attrgetter("on", "since", "since_at", "now", "gaps", "excluded")
    assert extent(now.history) == extent(then.history)
    assert former_values(now) >= former_values(then)


def former_values(store: Store) -> set[tuple[bytes, int, KeyVersion | None]]:
    """Returns the key of each item, the index of its first write, and the version that this write has replaced."""
    found, _ = HistoryReader(store, b"", True).changes(FOREVER)
    return {(each.change.key, each.change.first_index, each.before) for each in found}


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)
def test_replaying_the_log_of_a_release_gives_the_state_that_the_release_had(release: Release) -> None:
    for now, then in logs.replay(release.name):
        assert now.format == then.format <= release.format
        compare(now, then)


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)
def test_the_data_directory_of_each_release_opens(release: Release, tmp_path: Path) -> None:
    shutil.copytree(logs.DIRECTORY_OF / release.name, tmp_path / "raft")
    storage = RaftStorage.open(tmp_path / "raft")
    machine = restore_newest(storage, logging.getLogger("test"))
    assert machine.applied_index > logs.FIRST_INDEX and not storage.recovered.torn_bytes
    for entry in storage.recovered.entries:
        apply_entry(machine, entry)
    storage.close()
    _, then = next(logs.replay(release.name))
    compare(machine.store, then)

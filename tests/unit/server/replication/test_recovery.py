"""Opening the log: the recovery from a lost quorum with ``peers.json``, and what is logged about damage."""

import errno
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.errors import ConfigError, InvariantError, StorageError
from pyconsul.formats import FORMAT_5, RELEASES
from pyconsul.raft import messages
from pyconsul.raft.messages import Configuration, SnapshotMeta
from pyconsul.server.replication.apply import entry_id
from pyconsul.server.replication.recovery import TERM_GAP, log_progress
from pyconsul.state.changes.timeline import RECOVERED
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import FormatSet, KVSet
from pyconsul.storage.raft_storage import RaftStorage
from tests.unit.server.replication.kit import (
    LOGGER,
    SEGMENT_BYTES,
    Replica,
    ReplicaSet,
    address,
    logged,
    open_and_recover,
    raising,
    stop_with_peers,
)


def has_peers_file(server: Replica) -> bool:
    return "peers.json" in server.files.names(server.path)


def opened(server: Replica) -> RaftStorage:
    """Without a crash before it, so it fails if an earlier attempt has kept the lock."""
    return open_and_recover(
        partial(RaftStorage.open, server.path, server.files, None, SEGMENT_BYTES), LOGGER, server.id
    )


def survivor(cluster: ReplicaSet) -> Replica:
    """The leader of three, after the other two were lost. It has committed ``committed``, but not ``appended``."""
    leader, *lost = cluster.start()
    leader.propose(FormatSet(FORMAT_5, RELEASES[FORMAT_5]))
    leader.write(b"committed")
    for server in lost:
        server.crash()
    assert leader.write(b"appended") == []
    return leader


# peers.json


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_recovered_server_leads_alone_with_all_entries_of_its_log_as_committed(
    cluster: ReplicaSet, has_snapshot: bool
) -> None:
    server = survivor(cluster)
    if has_snapshot:
        server.take_snapshot()
    index, term = server.core.last_index, server.core.last_term
    stop_with_peers(server, "a")
    server.open()
    assert server.core.voters == ("a",) and not has_peers_file(server)
    assert server.storage.recovered.snapshot == SnapshotMeta(index, term, server.core.configuration, index)
    assert server.core.first_index == index + 1, "no entry with the old configuration is left to replicate"
    assert server.raft.machine.store.timeline.id == RECOVERED
    server.start()
    assert server.write(b"later") == [True]
    server.restart()
    assert [server.value(key) for key in (b"committed", b"appended", b"later")] == [b"v"] * 3


def test_a_recovery_at_the_index_of_a_snapshot_leaves_no_snapshot_with_the_old_configuration(
    cluster: ReplicaSet,
) -> None:
    server, *_ = cluster.start()
    index, term = server.take_snapshot(), server.core.term
    old = server.snapshot_files()
    stop_with_peers(server, "a")
    server.open()
    assert server.storage.recovered.snapshot == SnapshotMeta(index, term, server.core.configuration, index)
    assert server.core.voters == ("a",) and set(old).isdisjoint(server.snapshot_files())


def test_a_recovery_of_a_log_that_goes_beyond_its_snapshot_adds_exactly_one_snapshot(cluster: ReplicaSet) -> None:
    server = survivor(cluster)
    server.take_snapshot()
    [old] = server.snapshot_files()
    stop_with_peers(server, "a")
    server.open()
    assert old in server.snapshot_files() and len(server.snapshot_files()) == 2


def test_recovered_servers_with_logs_of_different_length_agree_on_the_longer_one(cluster: ReplicaSet) -> None:
    ahead, behind, *lost = cluster.start("abcd")
    cluster.isolate(behind)
    ahead.write(b"k")
    for server in lost:
        server.crash()
    cluster.heal()
    for server in (ahead, behind):
        stop_with_peers(server, "ab")
        server.open()
    assert ahead.core.term == behind.core.term
    ahead.start()
    behind.start()
    cluster.until(lambda: behind.value(b"k"))


@pytest.mark.parametrize("term", [2, TERM_GAP - 1, TERM_GAP, 5 * TERM_GAP + 7])
def test_a_recovery_jumps_far_ahead_in_terms_and_to_a_different_term_for_each_peers_json(
    cluster: ReplicaSet, term: int
) -> None:
    servers = cluster.start()
    for server in servers:
        server.core.become_follower(term, "")
        server.call(server.raft.wake)
        stop_with_peers(server, server.id)
        server.open()
    terms = {server.core.term for server in servers}
    assert len(terms) == 3 and {each // TERM_GAP for each in terms} == {term // TERM_GAP + 2}


def test_peers_json_without_this_server_is_refused_and_the_log_opens_once_it_is_removed(cluster: ReplicaSet) -> None:
    server = survivor(cluster)
    stop_with_peers(server, "bc")
    with pytest.raises(ConfigError, match=r"peers\.json: this server is missing; its id is a$"):
        opened(server)
    server.files.remove(server.path / "peers.json")
    assert opened(server).recovered.snapshot is None


def test_a_server_without_a_log_refuses_a_recovery(cluster: ReplicaSet) -> None:
    server = cluster.add("a")
    stop_with_peers(server, "a")
    with pytest.raises(ConfigError, match=r"peers\.json: there is nothing to recover"):
        server.open()
    assert has_peers_file(server) and server.snapshot_files() == []


def test_a_log_with_only_the_first_configuration_can_be_recovered(cluster: ReplicaSet) -> None:
    server = cluster.add("a")
    server.core.bootstrap(Configuration(tuple(messages.Server(each, address(each), True) for each in "ab")))
    server.start()
    stop_with_peers(server, "a")
    server.open()
    assert (server.core.voters, server.core.last_index) == (("a",), 1)


@pytest.mark.parametrize("operation", ["create", "write", "sync", "rename", "remove"])
def test_a_recovery_that_an_io_error_interrupts_is_repeated_at_the_next_start(
    cluster: ReplicaSet, operation: str
) -> None:
    server = survivor(cluster)
    stop_with_peers(server, "a")
    server.fail_disk(errno.EIO, operation)
    with pytest.raises(StorageError):
        server.open()
    assert has_peers_file(server)
    server.mend_disk()
    server.restart()
    assert (server.core.voters, server.value(b"appended")) == (("a",), b"v")


def test_a_recovery_whose_state_cannot_be_encoded_leaves_no_snapshot_file(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = survivor(cluster)
    stop_with_peers(server, "a")
    monkeypatch.setattr(StateMachine, "snapshot", raising(MemoryError()))
    with pytest.raises(MemoryError):
        server.open()
    assert has_peers_file(server) and server.snapshot_files() == []


# Entries that cannot be applied


def test_a_recovery_stops_at_an_entry_that_raises_until_the_operator_skips_it(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = survivor(cluster)
    skipped = entry_id(server.core.log.entries[-1])
    server.write(b"after")
    stop_with_peers(server, "a")
    apply = KVSet.apply
    monkeypatch.setattr(KVSet, "apply", lambda self, *rest: 1 / 0 if self.key == b"appended" else apply(self, *rest))
    with pytest.raises(InvariantError, match=skipped):
        server.open()
    assert has_peers_file(server)
    server.restart(skip=(skipped,))
    assert [server.value(key) for key in (b"committed", b"appended", b"after")] == [b"v", None, b"v"]


def test_a_recovery_skips_an_entry_that_an_earlier_start_was_told_to_skip(cluster: ReplicaSet) -> None:
    server = survivor(cluster)
    server.restart(skip=(entry_id(server.core.log.entries[-1]),))
    stop_with_peers(server, "a")
    server.open()
    assert (server.value(b"committed"), server.value(b"appended")) == (b"v", None)


def test_a_recovery_of_a_log_of_format_4_drops_an_entry_that_raises(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    server, *_ = cluster.start()
    server.write(b"k")
    stop_with_peers(server, "a")
    monkeypatch.setattr(KVSet, "apply", raising(KeyError()))
    server.open()
    assert (server.core.voters, server.value(b"k")) == (("a",), None)


# Every start


def test_peers_info_is_written_at_a_start_and_a_full_disk_only_postpones_it(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture
) -> None:
    [server] = cluster.start("a")
    server.crash()
    server.files.remove(server.path / "peers.info")
    storage = RaftStorage.open(server.path, server.files)
    server.fail_disk()
    assert open_and_recover(lambda: storage, LOGGER, server.id) is storage
    assert len(logged(caplog, "no disk space for the recovery instructions")) == 1
    server.mend_disk()
    server.restart()
    assert "peers.info" in server.files.names(server.path)


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [
        ("torn_bytes", 0, []),
        ("torn_bytes", 7, [("WARNING", {"bytes": 7})]),
        ("accepted_loss", True, [("WARNING", {})]),
        ("damaged", Path("old.snap"), [("ERROR", {"file": Path("old.snap")})]),
    ],
)
def test_damage_that_a_start_has_repaired_is_logged(
    cluster: ReplicaSet, caplog: pytest.LogCaptureFixture, field: str, value: object, expected: list[Any]
) -> None:
    server = cluster.add("a")
    setattr(server.storage.recovered, field, value)
    caplog.clear()
    open_and_recover(lambda: server.storage, LOGGER, server.id)
    assert [(record.levelname, getattr(record, "pairs", {})) for record in caplog.records] == expected


def test_the_progress_of_reading_a_long_log_is_logged_once_a_second(caplog: pytest.LogCaptureFixture) -> None:
    times = iter((10.0, 10.5, 11.0, 11.75, 12.0, 13.0))
    report = log_progress(SimpleNamespace(monotonic=lambda: next(times)), LOGGER)
    for done, total in ((1, 300), (100, 300), (200, 300), (300, 300), (0, 0)):
        report(done, total)
    assert [(each["done"], each["bytes"]) for each in logged(caplog, "reading the log")] == [
        ("33%", 300),
        ("100%", 300),
        ("0%", 0),
    ]


def test_a_slow_start_logs_how_much_of_the_log_it_has_read(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    [server] = cluster.start("a")
    read = server.files.read
    monkeypatch.setattr(server.files, "read", lambda *arguments: cluster.block(1.0) or read(*arguments))
    server.restart()
    assert logged(caplog, "reading the log")


def test_a_left_out_server_takes_no_snapshot_until_it_has_copied_its_log(cluster: ReplicaSet) -> None:
    """It applies the recovered cluster's entries before it has stored them, and their snapshot would be copied."""
    _, follower, _ = cluster.start()
    cluster.isolate(follower)
    core, term = follower.core, 2 * TERM_GAP
    entry = messages.Entry(term, core.last_index + 1, messages.NOOP, b"")
    follower.disk.hold()
    follower.receive(messages.AppendRequest("a", "b", term, core.last_index, core.last_term, entry.index, [entry]))
    assert follower.take_snapshot() == entry.index and follower.snapshot_files() == []
    follower.disk.release()
    cluster.until(follower.snapshot_files)

"""An entry that cannot be applied: the server stops, unless the operator skips it or the releases have dropped it."""

import re
import traceback
from collections.abc import Callable

import msgspec
import pytest

from pyconsul.errors import ApplyError, CorruptionError, InvariantError, NotLeaderError, StorageError
from pyconsul.formats import FORMAT_4, FORMAT_5, RELEASES
from pyconsul.raft.messages import NOOP, NORMAL, AppendRequest, Entry, SnapshotChunk
from pyconsul.server.replication.apply import EntryApplier, entry_id
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import FormatSet, KVSet, encode
from pyconsul.state.store import Store
from tests.unit.server.replication.kit import LOGGER, Replica, ReplicaSet, logged, raising, types

KEY, VALUE = b"private-key", b"private-value"
Plant = Callable[[type[Exception] | None], None]


@pytest.fixture
def plant(monkeypatch: pytest.MonkeyPatch) -> Plant:
    """Makes a write of ``KEY`` raise after it has changed the state; None removes that bug."""
    apply = KVSet.apply

    def plant(kind: type[Exception] | None) -> None:
        def faulty(command: KVSet, index: int, store: Store) -> bool:
            result = apply(command, index, store)
            if kind is not None and command.key == KEY:
                raise kind(repr(command))
            return result

        monkeypatch.setattr(KVSet, "apply", faulty)

    return plant


def start(cluster: ReplicaSet, ids: str = "a", number: int = FORMAT_5) -> list[Replica]:
    """With a long trailing log: only a skipped entry makes a follower need a snapshot."""
    servers = cluster.start(ids, trailing_logs=100)
    assert servers[0].propose(FormatSet(number, RELEASES[number])) == [True]
    return servers


def stop_at_entry(leader: Replica) -> str:
    """Writes ``KEY`` between two other keys. Returns the ID of its entry."""
    leader.propose(KVSet(b"before", b"v"), KVSet(KEY, VALUE), KVSet(b"after", b"v"))
    assert type(leader.failure()) is InvariantError
    return entry_id(leader.core.log.entries[-2])


# Stopping


@pytest.mark.parametrize("number", [FORMAT_4, FORMAT_5])
@pytest.mark.parametrize("kind", [KeyError, MemoryError, OSError])
def test_an_exception_in_apply_stops_every_running_server_at_that_entry(
    cluster: ReplicaSet, plant: Plant, kind: type[Exception], number: int
) -> None:
    servers = start(cluster, "abc", number)
    plant(kind)
    woken = []
    servers[0].raft.machine.store.watches.key(KEY, lambda: woken.append(True))
    outcomes = servers[0].write(KEY, b"after")
    assert True not in outcomes and types(servers[0].write(b"k")) == [NotLeaderError]
    for server in servers:
        server.take_snapshot()
        assert type(server.failure()) is InvariantError and server.raft.has_failed
        assert (server.value(b"after"), server.snapshot_files(), woken) == (None, [], [])
    plant(None)
    for server in servers:
        server.restart()
    cluster.until(lambda: all(server.value(KEY) and server.value(b"after") for server in servers))


@pytest.mark.parametrize("kind", [KeyError, MemoryError])
def test_an_apply_error_names_the_entry_and_the_source_line_but_not_the_key_or_the_value(
    cluster: ReplicaSet, plant: Plant, kind: type[Exception], caplog: pytest.LogCaptureFixture
) -> None:
    servers = start(cluster, "ab")
    plant(kind)
    servers[0].write(KEY, value=VALUE)
    place = rf"{kind.__name__} at test_apply\.py:\d+ faulty < .* apply"
    size = len(encode(KVSet(KEY, VALUE)))
    expected = {
        KeyError: rf"entry 4 of the log \(term 2, KVSet\) cannot be applied: {place}\. Please report it, and start the "
        r"server again: it recovers from its log\. Only if every server stops at this entry again, "
        rf'set raft_skip_entries = \["4-2-{size}"\] on all of them',
        MemoryError: rf"entry 4 of the log \(term 2\) was not applied: {place}\. Check the memory of this host, "
        "and start the server again: it recovers from its log",
    }
    for server in servers:
        error = server.failure()
        assert re.fullmatch(expected[kind], str(error))
        assert "private" not in "".join(traceback.format_exception(error))
    assert "private" not in repr([vars(record) for record in caplog.records])


def test_the_apply_error_of_a_noop_entry_says_that_it_has_no_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(StateMachine, "skip", raising(KeyError()))
    with pytest.raises(InvariantError, match=r"\(term 1, no command\)"):
        EntryApplier(LOGGER).apply(StateMachine(Store()), Entry(1, 1, NOOP, b""))


@pytest.mark.parametrize("entry", [Entry(1, 3, 7, b""), Entry(1, 3, NORMAL, msgspec.msgpack.encode([200, "new"]))])
def test_an_entry_of_a_newer_version_raises_storage_error_even_in_a_replay(entry: Entry) -> None:
    machine = StateMachine(Store())
    with pytest.raises(StorageError, match=r"entry 3 .* start the newer version"):
        EntryApplier(LOGGER, replayed_to=3).apply(machine, entry)
    assert machine.applied_index == 0


# Logs of the releases


def test_an_entry_that_raises_in_a_replay_of_format_4_is_skipped_and_keeps_its_partial_effect(
    cluster: ReplicaSet, plant: Plant, caplog: pytest.LogCaptureFixture
) -> None:
    [server] = start(cluster, number=FORMAT_4)
    server.write(KEY, value=VALUE)
    entry = server.core.log.entries[-1]
    plant(KeyError)
    server.restart()
    assert server.write(b"after") == [True] and server.value(KEY) == VALUE
    [record] = logged(caplog, "is dropped")
    assert (record["entry"], record["command"]) == (entry_id(entry), "KVSet") and "private" not in repr(record)
    cluster.tick()
    assert server.core.first_index == entry.index + 1, "other servers get the snapshot"


@pytest.mark.parametrize(("number", "kind"), [(FORMAT_5, KeyError), (FORMAT_4, MemoryError), (FORMAT_4, OSError)])
def test_an_entry_that_raises_in_a_replay_stops_the_server_in_format_5_or_on_a_memory_or_os_error(
    cluster: ReplicaSet, plant: Plant, number: int, kind: type[Exception]
) -> None:
    [server] = start(cluster, number=number)
    server.write(KEY, b"after")
    plant(kind)
    server.restart()
    assert type(server.failure()) is InvariantError and server.value(b"after") is None


def test_a_new_entry_that_raises_after_a_replay_of_format_4_stops_the_servers(
    cluster: ReplicaSet, plant: Plant
) -> None:
    leader, follower = start(cluster, "ab", FORMAT_4)
    follower.restart()
    plant(KeyError)
    leader.write(KEY)
    assert types([leader.failure(), follower.failure()]) == [InvariantError] * 2


# raft_skip_entries


def test_a_skipped_entry_has_no_effect_and_stays_skipped_after_raft_skip_entries_is_unset(
    cluster: ReplicaSet, plant: Plant, caplog: pytest.LogCaptureFixture
) -> None:
    [server] = start(cluster)
    plant(KeyError)
    skipped = stop_at_entry(server)
    for setting in ((skipped,), ()):
        server.restart(setting)
        assert [server.value(key) for key in (b"before", KEY, b"after")] == [b"v", None, b"v"]
    assert logged(caplog, "skipping") == [{"entry": skipped}] * 2


@pytest.mark.parametrize("part", range(3), ids=["index", "term", "size"])
def test_raft_skip_entries_with_a_wrong_index_term_or_size_skips_nothing(
    cluster: ReplicaSet, plant: Plant, part: int
) -> None:
    [server] = start(cluster)
    plant(KeyError)
    numbers = stop_at_entry(server).split("-")
    numbers[part] += "0"
    server.restart(("-".join(numbers),))
    assert type(server.failure()) is InvariantError


def test_the_writer_of_a_skipped_entry_gets_an_error(cluster: ReplicaSet) -> None:
    [server] = start(cluster)
    core = server.core
    server.restart((f"{core.last_index + 2}-{core.term + 1}-{len(encode(KVSet(KEY, VALUE)))}",))
    [error] = server.write(KEY, value=VALUE)
    assert (type(error), str(error)) == (
        ApplyError,
        "the operator has set this write to be skipped (raft_skip_entries)",
    )
    assert server.value(KEY) is None and server.raft.machine.applied_index == server.core.last_index


def test_a_skipped_entry_triggers_exactly_one_snapshot(cluster: ReplicaSet, plant: Plant) -> None:
    [server] = start(cluster)
    plant(KeyError)
    server.restart((stop_at_entry(server),))
    cluster.tick()
    index = server.core.last_index
    server.write(b"later")
    cluster.tick(2)
    assert server.snapshots.last_index == index


def test_a_snapshot_that_began_before_a_skipped_entry_is_followed_by_another(cluster: ReplicaSet) -> None:
    [server] = start(cluster)
    index = server.core.last_index + 2
    server.restart((f"{index}-{server.core.term + 1}-{len(encode(KVSet(KEY, VALUE)))}",))
    server.executor.hold()
    server.take_snapshot()
    server.write(KEY, value=VALUE)
    cluster.tick()
    server.executor.release()
    assert server.core.first_index == 1
    cluster.tick()
    assert (server.snapshots.last_index, server.core.first_index) == (index, index + 1)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_lagging_follower_without_raft_skip_entries_gets_a_snapshot_instead_of_the_skipped_entry(
    cluster: ReplicaSet, plant: Plant, restarts: bool
) -> None:
    leader, second, lagging = start(cluster, "abc")
    cluster.isolate(lagging)
    plant(KeyError)
    skipped = stop_at_entry(leader)
    second.failure()
    for server in (leader, second):
        server.restart((skipped,))
    cluster.until(lambda: leader.snapshots.last_index and second.snapshots.last_index)
    if restarts:
        leader.restart()
        second.restart()
    cluster.sent.clear()
    cluster.heal()
    cluster.until(lambda: lagging.value(b"after"))
    assert lagging.value(KEY) is None and SnapshotChunk in types(cluster.sent)
    sent = [entry for message in cluster.sent if type(message) is AppendRequest for entry in message.entries]
    assert skipped not in map(entry_id, sent)


def test_a_damaged_list_of_skipped_entries_prevents_the_start(cluster: ReplicaSet) -> None:
    [server] = start(cluster)
    server.restart(("9-9-9",))
    server.files.damage(server.path / "skipped-entries", 0, b"?")
    with pytest.raises(CorruptionError, match="skipped-entries is damaged"):
        server.restart()

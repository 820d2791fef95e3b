"""Which exceptions stop a server, and which do not. Those of ``apply`` are in test_apply.py."""

import errno
from collections.abc import Callable
from typing import Any

import pytest

from pyconsul.errors import DecodeError, LeadershipLostError, NotLeaderError, StorageError
from pyconsul.raft.messages import NORMAL, AppendReply, AppendRequest, Entry, SnapshotChunk
from pyconsul.server.replication import snapshotter
from pyconsul.server.replication.failures import FRAMES_MAX, describe, locate
from pyconsul.server.replication.raft_loop import PERIOD_SECONDS_MAX
from pyconsul.state.fsm.commands import KVSet, encode
from tests.unit.server.replication.kit import Replica, ReplicaSet, address, raising, types

ERRORS = pytest.mark.parametrize("kind", [KeyError, MemoryError])
Place = Callable[[Replica], tuple[Any, str]]
"""An object of a server, and the name of its method that raises."""

AT_THE_LEADER: dict[str, Place] = {
    "the core handles a message": lambda server: (server.core, "step"),
    "the core ticks": lambda server: (server.core, "tick"),
    "the core takes a proposal": lambda server: (server.core, "propose"),
    "the core hands out work": lambda server: (server.core, "ready"),
    "the core learns of a save": lambda server: (server.core, "persisted"),
    "the core learns of a lost connection": lambda server: (server.core, "unreachable"),
    "the core compacts": lambda server: (server.core, "compact"),
    "a tick frees memory": lambda server: (server.raft.machine, "tidy"),
    "the listener learns of applied entries": lambda server: (server.listener, "entries_applied"),
    "the disk thread saves": lambda server: (server.storage, "save"),
    "the disk thread compacts": lambda server: (server.storage._wal, "compact_in_steps"),
    "a snapshot is encoded": lambda server: (server.raft.machine, "snapshot"),
    "a snapshot is written": lambda server: (server.storage.snapshots, "create"),
    "a snapshot is sent": lambda server: (server.storage.snapshots, "read"),
}
AT_THE_RECEIVER: dict[str, Place] = {
    "a chunk is stored": lambda server: (server.storage.snapshots, "receive"),
    "the file is verified": lambda server: (server.storage.snapshots, "finish"),
    "the state is restored": lambda server: (snapshotter, "restore_newest"),
    "the core learns of it": lambda server: (server.core, "snapshot_installed"),
}


def assert_stays_stopped(cluster: ReplicaSet, server: Replica) -> None:
    """It applies, serves, sends and snapshots nothing, whatever happens around it."""
    state = server.raft.machine.applied_index, server.core.last_index, server.core.ticks, server.snapshot_files()
    cluster.sent.clear()
    server.call(server.raft.take_out_of_service, "")
    assert server.raft.has_failed and not server.raft.lease_is_valid and not server.raft.leads_and_caught_up
    assert types(server.write(b"k")) == [NotLeaderError] and True not in server.read(lease=True)
    core = server.core
    entry = Entry(core.term + 1, core.last_index + 1, NORMAL, encode(KVSet(b"k", b"")))
    server.receive(AppendRequest("b", server.id, entry.term, core.last_index, core.last_term, entry.index, [entry]))
    server.take_snapshot()
    cluster.tick(2)
    assert (server.raft.machine.applied_index, core.last_index, core.ticks, server.snapshot_files()) == state
    assert cluster.sent_by(server, object) == []


@ERRORS
@pytest.mark.parametrize("place", AT_THE_LEADER)
def test_an_exception_stops_the_leader_once_and_a_restart_recovers(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, place: str, kind: type[Exception]
) -> None:
    leader, _, follower = cluster.start()
    assert leader.write(b"acknowledged") == [True]
    error = kind()
    monkeypatch.setattr(*AT_THE_LEADER[place](leader), raising(error))
    cluster.leave_behind(leader, follower)
    leader.call(leader.transport.on_lost, address(follower.id))
    cluster.heal()
    cluster.until(lambda: leader.failures)
    assert_stays_stopped(cluster, leader)
    assert leader.failure() is error
    leader.restart()
    cluster.until(lambda: leader.value(b"acknowledged"))


@ERRORS
@pytest.mark.parametrize("place", AT_THE_RECEIVER)
def test_an_exception_stops_the_receiver_of_a_snapshot_once_and_a_restart_recovers(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch, place: str, kind: type[Exception]
) -> None:
    leader, _, follower = cluster.start()
    cluster.leave_behind(leader, follower)
    error = kind()
    with monkeypatch.context() as patch:
        patch.setattr(*AT_THE_RECEIVER[place](follower), raising(error))
        cluster.heal()
        cluster.until(lambda: follower.failures)
    assert_stays_stopped(cluster, follower)
    assert follower.failure() is error and follower.value(b"missed") is None
    follower.restart()
    cluster.until(lambda: follower.value(b"missed"))


def test_a_fatal_error_fails_the_pending_requests_and_only_the_first_error_is_reported(cluster: ReplicaSet) -> None:
    leader, *_ = cluster.start()
    cluster.isolate(leader)
    write, read, first = leader.write(b"k"), leader.read(), KeyError()
    leader.call(leader.raft.fail, first)
    leader.call(leader.raft.fail, ValueError())
    assert (types(write), read, leader.failure()) == ([LeadershipLostError], [False], first)


def test_a_log_write_that_completes_after_a_fatal_error_commits_nothing(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    server.disk.hold()
    server.write(b"k")
    server.call(server.raft.fail, KeyError())
    server.disk.release()
    assert server.failure() and server.value(b"k") is None


def test_a_scheduled_snapshot_is_not_written_after_a_fatal_error(
    cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    [server] = cluster.start("a")
    monkeypatch.setattr(server.raft.machine, "tidy", raising(KeyError()))
    server.take_snapshot()
    assert server.failure() and server.snapshot_files() == []


def test_an_unreported_error_of_the_disk_thread_stops_the_server_when_it_next_wakes(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    error = server.raft.writer.failure = MemoryError()
    cluster.wait(PERIOD_SECONDS_MAX)
    assert server.failure() is error


@pytest.mark.parametrize("operation", ["write", "sync"])
def test_an_io_error_of_the_log_stops_the_server_and_the_write_is_not_acknowledged(
    cluster: ReplicaSet, operation: str
) -> None:
    leader, follower = cluster.start("ab")
    follower.fail_disk(errno.EIO, operation)
    assert leader.write(b"k") == []
    assert type(follower.failure()) is StorageError


@pytest.mark.parametrize("operation", ["create", "rename"])
def test_an_io_error_stops_the_server_that_takes_or_receives_a_snapshot(cluster: ReplicaSet, operation: str) -> None:
    leader, taker, receiver = cluster.start()
    cluster.leave_behind(leader, receiver)
    for server in (taker, receiver):
        server.fail_disk(errno.EIO, operation)
    cluster.heal()
    cluster.until(lambda: receiver.failures)
    taker.take_snapshot()
    assert types([taker.failure(), receiver.failure()]) == [StorageError] * 2


def test_a_snapshot_of_a_newer_version_stops_its_receiver(cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch) -> None:
    leader, _, follower = cluster.start()
    monkeypatch.setattr(leader.raft.machine, "snapshot", lambda: iter([b"in an unknown format"]))
    cluster.leave_behind(leader, follower)
    cluster.heal()
    cluster.until(lambda: follower.failures)
    assert str(follower.failure()).endswith("start the newer version that wrote it")


# What does not stop a server


@pytest.mark.parametrize("payload", [b"", b"\xc1", b"\x91\x63", b"\x94\x0b\xa1\xff\xa1a\x01", b"\x91" * 100_000])
def test_an_undecodable_message_is_refused(cluster: ReplicaSet, payload: bytes) -> None:
    leader, *_ = cluster.start()
    with pytest.raises(DecodeError, match=r"^unreadable Raft message: ."):
        leader.receive(payload)
    assert leader.write(b"k") == [True]


def test_a_message_that_violates_the_protocol_is_refused(cluster: ReplicaSet) -> None:
    leader, follower = cluster.start("ab")
    term, meta = leader.core.term, leader.core.snapshot_meta(1)
    for receiver, message, why in (
        (leader, AppendReply("b", "a", term, True, 99), "never sent"),
        (follower, AppendRequest("a", "b", term, 2, term, 2, [Entry(term, 9, NORMAL, b"")]), "do not follow"),
        (follower, SnapshotChunk("a", "b", term, meta, 5, b"data", 1, True), "outside of its snapshot"),
    ):
        with pytest.raises(DecodeError, match=why):
            receiver.receive(message)
    assert leader.write(b"k") == [True]


def test_an_exception_in_the_callback_of_a_request_does_not_affect_other_requests(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    command, error, outcomes = KVSet(b"k", b"v"), KeyError(), []

    def request(server: Replica) -> None:
        for done in (raising(error), outcomes.append):
            server.raft.propose(command, encode(command), done)
            server.raft.read_index(done, False)

    leader.call(request, leader)
    follower.call(request, follower)
    assert sorted(map(repr, outcomes)) == [repr(NotLeaderError()), "True", "True", "True"]
    assert leader.unhandled == follower.unhandled == [error, error]
    leader.unhandled.clear()
    follower.unhandled.clear()


# The message


def raised(depth: int) -> Exception:
    def recurse(left: int) -> None:
        if not left:
            raise KeyError("a secret")
        recurse(left - 1)

    try:
        recurse(depth)
    except KeyError as error:
        return error
    raise AssertionError


def test_an_unexpected_exception_is_described_by_its_type_and_frames_without_its_text() -> None:
    line = raised.__code__.co_firstlineno
    expected = f"KeyError at test_fail_stop.py:{line + 3} recurse < test_fail_stop.py:{line + 7} raised"
    assert describe(raised(0)) == expected


def test_only_the_innermost_frames_of_a_deep_traceback_are_named() -> None:
    text = locate(raised(20))
    assert text.count(" recurse") == FRAMES_MAX and text.startswith(locate(raised(0)).partition(" < ")[0])


def test_an_error_that_was_raised_on_purpose_is_described_by_its_text() -> None:
    assert describe(StorageError("check the disk")) == "check the disk"


def test_a_write_whose_batch_raises_and_a_later_read_both_fail_instead_of_hanging(cluster: ReplicaSet) -> None:
    [server] = cluster.start("a")
    server.listener.entries_applied = raising(MemoryError())
    assert types(server.write(b"k")) == [LeadershipLostError]
    assert server.read() == [False]
    assert isinstance(server.failure(), MemoryError)

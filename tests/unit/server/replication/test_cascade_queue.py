"""Very many sessions end a few at a time, between the writes of other clients."""

import pytest

from pyconsul.errors import LeadershipLostError, NotLeaderError
from pyconsul.model.catalog import CRITICAL, PASSING, Check, Node
from pyconsul.model.session import Session
from pyconsul.raft.messages import NORMAL
from pyconsul.server.replication import cascade_queue, cascading_deletes
from pyconsul.state.fsm.commands import Deregister, Register, SessionCreate, SessionDestroy, decode
from tests.unit.server.replication.kit import Replica, ReplicaSet, types

SESSIONS, PARTS_MAX = 20, 4


def check_is(node: str, status: str) -> Register:
    return Register(Node("", node, "10.0.0.1", "dc1"), None, [Check(node, "up", "up", status)])


def leak(leader: Replica, node: str, first: int = 0) -> list[object]:
    ids = [f"{number:08x}-0000-0000-0000-{ord(node):012x}" for number in range(first, first + SESSIONS)]
    return leader.propose(*(SessionCreate(Session(id_, "", node, 0, "release", "", None, None, ["up"])) for id_ in ids))


@pytest.fixture
def leader(cluster: ReplicaSet, monkeypatch: pytest.MonkeyPatch) -> Replica:
    """Its nodes x and y have leaked sessions, and its disk is held."""
    monkeypatch.setattr(cascading_deletes, "KEYS_AT_ONCE", 2)
    monkeypatch.setattr(cascade_queue, "PARTS_MAX", PARTS_MAX)
    (leader,) = cluster.start("a", trailing_logs=1000)
    for node in "xy":
        leader.propose(check_is(node, PASSING))
        leak(leader, node)
    assert len(leader.raft.machine.store.sessions.table) == 2 * SESSIONS
    leader.disk.hold()
    return leader


def test_other_writes_neither_fail_nor_wait_while_many_sessions_are_being_ended(leader: Replica) -> None:
    leader.raft.proposals_max = 2 * PARTS_MAX
    ended = leader.propose(check_is("x", CRITICAL), Deregister("y"))
    written = leader.write(b"k")
    leader.disk.step()
    leader.disk.step()
    assert written == [True] and ended == [] and leader.raft.is_writing
    leader.disk.release()
    assert ended == [True, True] and not leader.raft.machine.store.sessions.list() and not leader.raft.is_writing


def test_a_later_write_to_a_node_is_applied_after_its_queued_write_that_invalidates_sessions(leader: Replica) -> None:
    outcomes = leader.propose(check_is("x", CRITICAL), check_is("X", PASSING))
    leader.disk.release()
    assert outcomes == [True, True]
    assert [each.status for each in leader.raft.machine.store.catalog.checks_of_node("x")] == [PASSING]


def test_sessions_created_during_a_cascading_delete_are_also_destroyed_in_separate_entries(leader: Replica) -> None:
    leader.propose(Deregister("x"))
    leak(leader, "x", SESSIONS)
    leader.disk.release()
    logged = [decode(bytes(entry.data)) for entry in leader.core.log.entries if entry.kind == NORMAL]
    assert len({each.id for each in logged if isinstance(each, SessionDestroy)}) == 2 * SESSIONS


def test_queued_cascading_deletes_count_towards_the_limit_of_pending_writes(leader: Replica) -> None:
    leader.raft.proposals_max = 3
    assert len(leader.propose(*[Deregister("x")] * 5)) == 2


def test_queued_cascading_deletes_all_fail_when_the_leader_steps_down(leader: Replica) -> None:
    outcomes = leader.propose(Deregister("x"), Deregister("y"))
    leader.call(leader.raft.resign)
    assert types(outcomes) == [LeadershipLostError, NotLeaderError] and not leader.raft.is_writing

"""Scripted scenarios of seeds that have failed (seeds.toml). No random fault is needed to bring them about."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import msgspec
import pytest

from pyconsul.errors import CallerError, NotLeaderError, RetryError
from pyconsul.gossip.member import FAILED, LEFT
from pyconsul.model.kv import KVEntry
from pyconsul.model.session import Session
from pyconsul.model.verification import DIFFERS
from pyconsul.rpc.forwarding.preconditions import PreconditionHandlers
from pyconsul.server.backend import result_of
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.state.fsm.commands import KVSet, SessionCreate, SessionDestroy
from tests.sim.runtime import IO
from tests.sim.servers.calm import Calm, follower
from tests.sim.servers.convergence import check_agreement
from tests.sim.servers.defects import PHANTOM, is_corrupted
from tests.sim.servers.fakes import surroundings
from tests.sim.servers.node import Node

pytestmark = pytest.mark.gate

SESSION_ID = "3f1c5f62-9d4b-4d39-9d49-0a9a58a8d9b1"
WAIT_SECONDS_MAX = 120.0


class Scripted(Calm):
    def until(self, condition: Callable[[], object]) -> None:
        deadline = self.runtime.now + WAIT_SECONDS_MAX
        while not condition():
            assert self.runtime.now < deadline, "timed out"
            self.wait(0.005)

    def result(self, task: asyncio.Task[Any]) -> Any:
        self.until(task.done)
        return task.result()

    def run_at(self, node: Node, work: Coroutine[Any, Any, Any]) -> Any:
        return self.result(node.process.loop.create_task(work))


@pytest.fixture
def cluster() -> Iterator[Scripted]:
    """Three voters."""
    cluster = Scripted()
    assert len(cluster.nodes) == 3
    with surroundings(cluster):
        cluster.begin()
        yield cluster


def depose_by_a_pause(cluster: Scripted) -> tuple[Node, Node]:
    """Creates a session, and pauses the leader until there is another. Returns both; the first is still paused."""
    old = cluster.leader()
    session = Session(SESSION_ID, "", old.name, 0, "release", "60s", None, None, [])
    cluster.run_at(old, old.server.consensus.write(SessionCreate(session)))
    old.process.stand_still()
    cluster.until(lambda: len(cluster.leading()) == 2)
    return old, next(each for each in cluster.leading() if each is not old)


@pytest.mark.parametrize("is_optimistic", [False, True], ids=["plain", "optimistic"])
def test_a_deposed_leader_refuses_a_forwarded_session_renewal(cluster: Scripted, is_optimistic: bool) -> None:
    """The new leader would not know of the renewal, and end the session within its TTL."""
    old, new = depose_by_a_pause(cluster)
    call: tuple[Any, Any] = rpc_methods.RENEW_SESSION, SESSION_ID.encode()
    if is_optimistic:
        call = rpc_methods.RENEW_SESSION_IF, rpc_methods.PreconditionArgument("", 0, "", old.raft.core.term, call[1])
    handlers = PreconditionHandlers(old.server.consensus, None)
    handlers._holds = lambda *arguments: True
    handlers.register(old.server.connections.rpc)
    renewal = new.process.loop.create_task(new.server.consensus._call(old.address, *call))
    cluster.wait(0.1)
    old.process.go_on(input_first=True)
    with pytest.raises(NotLeaderError):
        cluster.result(renewal)


def test_a_deposed_leader_does_not_forward_the_expiry_of_a_session(cluster: Scripted) -> None:
    """The new leader may have renewed it."""
    old, new = depose_by_a_pause(cluster)
    old.process.go_on(input_first=True)
    cluster.until(lambda: old.raft.core.leader_id == new.name)
    with pytest.raises(NotLeaderError):
        cluster.run_at(old, result_of(lambda done: old.server._expiry._write(SessionDestroy(SESSION_ID), done)))
    assert new.raft.machine.store.sessions.get(SESSION_ID) is not None


def test_members_that_were_forced_to_leave_on_both_sides_of_a_partition_need_a_join(cluster: Scripted) -> None:
    """As in Consul, nobody reconnects to a member that has left."""
    lone = follower(cluster)
    others = [each for each in cluster.nodes.values() if each is not lone]
    pairs = [pair for each in others for pair in ((lone, each), (each, lone))]

    def statuses() -> set[int]:
        return {cluster.seen_by(observer.name)[member.name] for observer, member in pairs}

    cluster.network.blocked = {(observer.name, member.name) for observer, member in pairs}
    cluster.until(lambda: statuses() <= {FAILED, LEFT})
    for observer, member in pairs:
        cluster.gossip.drop(observer, member, False)
    cluster.wait(40.0)  # dead members still get gossip for 30 s
    cluster.network.blocked = set()
    cluster.wait(60.0)
    assert statuses() == {LEFT}
    cluster.run_at(lone, lone.agent.lan.join([each.host for each in others]))
    cluster.wait(60.0)
    check_agreement(cluster)


def quarantine_a_follower(cluster: Scripted) -> tuple[Node, Node, Node]:
    """Returns the leader, the healthy follower, and the quarantined one, whose repair does not start by itself."""
    leader, corrupted = cluster.leader(), follower(cluster)
    (healthy,) = (each for each in cluster.nodes.values() if each not in (leader, corrupted))
    verifier = corrupted.server.verifier
    verifier.settings = msgspec.structs.replace(verifier.settings, repair=False)
    corrupted.raft.machine.store.kv._rows.put(PHANTOM, KVEntry(PHANTOM, b"", 0, 1, 1))
    cluster.run_at(leader, leader.server.verifier.verify())
    cluster.until(lambda: verifier.repair.is_quarantined)
    cluster.wait(3.0)  # the leader learns of it
    return leader, healthy, corrupted


def try_to_remove(cluster: Scripted, leader: Node, removed: Node) -> None:
    """As ``operator raft remove-peer`` does. The leader may refuse."""
    with contextlib.suppress(CallerError, RetryError):
        cluster.run_at(leader, leader.server.operators.remove_peer(removed.name, ""))


def test_the_cluster_stays_writable_if_an_operator_tries_to_remove_all_voters_but_a_corrupted_one(
    cluster: Scripted,
) -> None:
    """The repair waits for a snapshot of the removed follower, which no longer gets the entries for it."""
    leader, healthy, corrupted = quarantine_a_follower(cluster)
    try_to_remove(cluster, leader, healthy)
    cluster.until(lambda: healthy.name not in leader.raft.core.peers or healthy.name in leader.raft.core.voters)
    cluster.run_at(leader, leader.server.consensus.write(KVSet(b"a", b"0")))
    cluster.until(lambda: corrupted.raft.machine.store.kv.get(b"a"))
    verifier = corrupted.server.verifier
    cluster.runtime.push(0.0, IO, lambda: verifier.repair.start(verifier._request), corrupted.process)
    cluster.wait(0.1)  # it asks the follower before the leader
    try_to_remove(cluster, leader, leader)
    cluster.wait(30.0)
    assert cluster.run_at(leader, leader.server.consensus.write(KVSet(b"a", b"1")))
    assert corrupted.raft.out_of_service or not is_corrupted(corrupted.raft.machine.store)


def test_a_corrupted_server_stays_out_of_service_if_an_operator_tries_to_remove_all_other_servers(
    cluster: Scripted,
) -> None:
    leader, healthy, corrupted = quarantine_a_follower(cluster)
    try_to_remove(cluster, leader, healthy)
    try_to_remove(cluster, leader, leader)
    for _ in range(3000):
        cluster.wait(0.01)
        assert corrupted.raft.out_of_service


def test_a_copy_of_a_corrupted_leader_does_not_outvote_the_only_right_replica(cluster: Scripted) -> None:
    wrong = cluster.leader()
    right, rebuilt = (each for each in cluster.nodes.values() if each is not wrong)
    wrong.raft.machine.store.kv._rows.put(PHANTOM, KVEntry(PHANTOM, b"", 0, 1, 1))
    core = wrong.raft.core
    core.config = msgspec.structs.replace(core.config, trailing_entries=0)
    cluster.run_at(wrong, wrong.server.consensus.write(KVSet(b"a", b"0")))
    cluster.runtime.push(0.1, IO, lambda: wrong.server.snapshots.covering(core.applied_index), wrong.process)
    cluster.wait(3.0)  # a snapshot with the corruption replaces the log
    rebuilt.process.stand_still()
    cluster.run_at(wrong, wrong.server.verifier.verify())
    rebuilt.lose_log()
    cluster.until(lambda: rebuilt.running and rebuilt.raft.core.is_voter and is_corrupted(rebuilt.raft.machine.store))
    cluster.wait(3.0)
    for each in cluster.nodes.values():
        each.die(power=True)
    cluster.wait(10.0)
    found = cluster.run_at(rebuilt, rebuilt.server.verifier.verify())
    cluster.wait(3.0)
    assert not is_corrupted(right.raft.machine.store)
    assert [(each.status, each.in_service) for each in found.servers] == [(DIFFERS, True)] * 3

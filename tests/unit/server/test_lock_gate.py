"""A lock-delay holds even if the holder's session ends in a log entry that the leader has not applied yet.

The leader learns of a lock-delay when it applies the end of the session. It used to log every lock that arrived before
then. Such a lock followed the session's end in the log, and got the key at once.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.errors import ApplyError, LeadershipLostError, NoLeaderError, NotLeaderError
from pyconsul.model.catalog import Node, Service
from pyconsul.model.session import Session
from pyconsul.model.txn import KVOp, NodeOp, OpError, ServiceOp, TxnOp
from pyconsul.server.backend import result_of
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm.commands import Command, KVLock, KVUnlock, Register, SessionCreate, SessionDestroy, Txn
from tests.kit.cluster import Cluster

pytestmark = pytest.mark.virtual_time

KEY, DELAY_SECONDS = b"jobs/a", 15
HOLDER, CONTENDER, THIRD, MISSING = (f"{digit * 8}-0000-0000-0000-000000000000" for digit in "abcd")
NODES = {HOLDER: "first", CONTENDER: "second", THIRD: "third"}
LOCK = KVOp("lock", KEY, session=CONTENDER)


def node_of(session: str) -> Node:
    return Node("", NODES[session], "10.0.0.1", "dc1")


def lock(session: str) -> KVLock:
    return KVLock(KEY, b"", 0, session)


CONTENTIONS: dict[str, Command[Any]] = {
    "acquire": lock(CONTENDER),
    "transaction": Txn([KVOp("set", b"owner"), LOCK]),
    "after deleting another tree": Txn([KVOp("delete-tree", b"other/"), LOCK]),
    "after a catalog write": Txn([ServiceOp("set", Service(NODES[CONTENDER], "web", "web")), LOCK]),
}


@pytest.fixture
async def leader(cluster: Cluster) -> ConsensusServer:
    leader = await cluster.start_voters()
    for session, node in NODES.items():
        await leader.consensus.write(Register(node_of(session)))
        stored = Session(session, "", node, DELAY_SECONDS * SECOND, "release", "", [], None, [])
        await leader.consensus.write(SessionCreate(stored))
    return leader


async def together(server: ConsensusServer, *commands: Command[Any]) -> list[Any]:
    """Sends the commands in this order, each before the previous one is applied, and returns their outcomes."""
    return await asyncio.gather(*map(server.consensus.write, commands), return_exceptions=True)


def holder(leader: ConsensusServer) -> str:
    entry = leader.consensus.store.kv.get(KEY)
    assert entry is not None
    return entry.session


@pytest.mark.parametrize("contention", CONTENTIONS)
@pytest.mark.parametrize("route", ["at the leader", "through a follower"])
@pytest.mark.parametrize("holders_lock", ["applied", "not applied yet"])
async def test_a_lock_right_behind_the_end_of_the_holders_session_waits_for_the_lock_delay(
    cluster: Cluster, leader: ConsensusServer, holders_lock: str, route: str, contention: str
) -> None:
    server = leader if route == "at the leader" else next(each for each in cluster.running if each is not leader)
    if holders_lock == "applied":
        assert await server.consensus.write(lock(HOLDER))
    locked, ended, _ = await together(server, lock(HOLDER), SessionDestroy(HOLDER), CONTENTIONS[contention])
    assert (locked, ended, holder(leader)) == (True, True, "")
    await asyncio.sleep(DELAY_SECONDS)
    await server.consensus.write(CONTENTIONS[contention])
    assert holder(leader) == CONTENDER


async def test_a_transaction_cannot_skip_the_lock_delay_by_ending_the_holders_session(leader: ConsensusServer) -> None:
    await leader.consensus.write(lock(HOLDER))
    result = await leader.consensus.write(Txn([NodeOp("delete", node_of(HOLDER)), LOCK]))
    assert result.errors == [OpError(1, 'failed to lock key "jobs/a", lock is already held')]
    assert holder(leader) == HOLDER


@pytest.mark.parametrize(
    "freeing",
    [KVOp("unlock", KEY, session=HOLDER), KVOp("delete", KEY), KVOp("delete-tree", b"jobs/")],
    ids=lambda op: op.verb,
)
async def test_a_transaction_locks_a_held_key_that_it_has_freed_itself(leader: ConsensusServer, freeing: TxnOp) -> None:
    await leader.consensus.write(lock(HOLDER))
    assert not (await leader.consensus.write(Txn([freeing, LOCK]))).errors
    assert holder(leader) == CONTENDER


async def test_of_simultaneous_contenders_only_the_winner_writes_to_the_log(leader: ConsensusServer) -> None:
    before = leader.raft.core.last_index
    assert await together(leader, lock(HOLDER), lock(CONTENDER), lock(THIRD)) == [True, False, False]
    assert leader.raft.core.last_index == before + 1


async def test_a_contender_gets_the_key_if_the_lock_ahead_of_it_fails(leader: ConsensusServer) -> None:
    failing = Txn([KVOp("lock", KEY, session=HOLDER), KVOp("get", b"missing")])
    failed, *locked = await together(leader, failing, lock(CONTENDER), lock(THIRD))
    assert failed.errors and locked == [True, False]


async def test_a_contender_gets_the_key_as_soon_as_the_release_is_acknowledged(leader: ConsensusServer) -> None:
    await leader.consensus.write(lock(HOLDER))
    assert await leader.consensus.write(KVUnlock(KEY, b"", 0, HOLDER))
    assert await leader.consensus.write(lock(CONTENDER))


async def test_a_contender_without_a_session_gets_an_error_although_the_key_is_held(leader: ConsensusServer) -> None:
    await leader.consensus.write(lock(HOLDER))
    with pytest.raises(ApplyError, match="invalid session"):
        await leader.consensus.write(lock(MISSING))


async def stop_followers(cluster: Cluster, leader: ConsensusServer) -> None:
    for number, server in enumerate(cluster.servers):
        if server is not leader:
            await cluster.stop(number)


async def test_a_leader_without_a_quorum_does_not_claim_that_a_key_is_held(
    cluster: Cluster, leader: ConsensusServer
) -> None:
    """The next leader may have released the key already."""
    await leader.consensus.write(lock(HOLDER))
    await stop_followers(cluster, leader)
    leader.raft.core.paused_for(1000)  # This ends the lease.
    assert leader.raft.is_leader
    with pytest.raises(NoLeaderError):
        await leader.consensus.write(lock(CONTENDER))


async def test_a_contender_behind_a_lock_of_unknown_outcome_is_known_not_to_be_logged(
    cluster: Cluster, leader: ConsensusServer
) -> None:
    def submit(session: str) -> Callable[[Callable[[Any], None]], None]:
        return lambda done: leader.consensus.submit_here(lock(session), done)

    await stop_followers(cluster, leader)
    outcomes = await asyncio.gather(result_of(submit(HOLDER)), result_of(submit(CONTENDER)), return_exceptions=True)
    assert list(map(type, outcomes)) == [LeadershipLostError, NotLeaderError]

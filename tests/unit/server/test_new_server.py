"""A server that has never had the cluster's state must not answer "no such service", or save an empty backup."""

import asyncio
import re

import msgspec
import pytest

from pyconsul.api.endpoint import Read
from pyconsul.errors import LeadershipLostError, NoLeaderError
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import AppendRequest
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.health.own_health import NO_STATE
from pyconsul.server.tokens import TokenResolver
from pyconsul.state.fsm.commands import KVSet
from pyconsul.system.clock import SystemClock
from tests.kit.cluster import Cluster
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import until
from tests.support.permissions_table import ACCESSOR, IDS, TABLE, with_ids

pytestmark = pytest.mark.virtual_time


def deliver_up_to(monkeypatch: pytest.MonkeyPatch, index: int, cluster: Cluster) -> None:
    """The third server hears the leader, and gets no entries beyond this index."""
    step, others = Raft.step, [each.raft.core for each in cluster.servers[:2]]

    def truncating(core: Raft, message: object) -> None:
        if core not in others and isinstance(message, AppendRequest):
            message = msgspec.structs.replace(message, entries=[e for e in message.entries if e.index <= index])
        step(core, message)

    monkeypatch.setattr(Raft, "step", truncating)


async def start_third(cluster: Cluster) -> ConsensusServer:
    server = await cluster.start(2)
    await until(lambda: server.raft.heard_from_leader)
    return server


@pytest.fixture
async def new(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> ConsensusServer:
    """It has joined two servers, and has applied only the beginning of their log."""
    await cluster.start(0)
    await cluster.start(1)
    await (await cluster.leader()).consensus.write(KVSet(b"key", b""))
    deliver_up_to(monkeypatch, 2, cluster)
    cluster.configure(rpc_hold_seconds=0.5)
    server = await start_third(cluster)
    await until(lambda: server.raft.machine.applied_index == 2)
    return server


async def test_a_stale_read_at_a_new_server_waits_for_the_state(new, monkeypatch) -> None:
    assert new.consensus.read_now(ReadMode.STALE) is None
    monkeypatch.undo()
    await new.consensus.read(ReadMode.STALE)
    assert new.consensus.store.kv.get(b"key")


async def test_a_new_server_that_stays_behind_leaves_stale_reads_to_the_leader(new) -> None:
    await until(lambda: new.consensus.health.refusal(ReadMode.DEFAULT))
    assert new.consensus.health.refusal(ReadMode.STALE)


async def test_a_new_server_with_a_partial_log_serves_no_stale_read_after_a_restart(cluster, new) -> None:
    await cluster.stop(2)
    assert (await start_third(cluster)).consensus.read_now(ReadMode.STALE) is None


async def test_a_restarted_server_with_data_serves_stale_reads_although_it_is_behind(cluster, new, monkeypatch) -> None:
    monkeypatch.undo()
    await new.consensus.read(ReadMode.DEFAULT)
    await cluster.stop(2)
    await (await cluster.leader()).consensus.write(KVSet(b"missed", b""))
    deliver_up_to(monkeypatch, 0, cluster)
    consensus = (await start_third(cluster)).consensus
    assert consensus.read_now(ReadMode.STALE) and not consensus.store.kv.get(b"missed")


async def test_a_restarted_leader_serves_stale_reads_although_the_end_of_its_log_cannot_be_committed(
    cluster, monkeypatch
) -> None:
    """As when the followers' disks are full: the leader waited for its last entry for ever, and DNS was down."""
    leader = await cluster.start_voters()
    await leader.consensus.write(KVSet(b"kept", b""))
    await asyncio.sleep(1)
    step = Raft.step

    def without_entries(core: Raft, message: object) -> None:
        if isinstance(message, AppendRequest) and message.entries:
            return
        step(core, message)

    monkeypatch.setattr(Raft, "step", without_entries)
    with pytest.raises(LeadershipLostError):
        await leader.consensus.write(KVSet(b"stuck", b""))
    first = cluster.servers.index(leader)
    for number in range(3):
        await cluster.stop(number)
    for number in (first, (first + 1) % 3):
        await cluster.start(number)
    consensus = cluster.servers[first].consensus
    await until(lambda: cluster.servers[first].raft.is_leader, "it leads again")
    assert consensus.read_now(ReadMode.STALE) is None
    await until(lambda: consensus.read_now(ReadMode.STALE), "stale reads", 10)
    assert consensus.store.kv.get(b"kept") and not consensus.store.kv.get(b"stuck")


async def test_a_new_server_answers_a_token_with_no_leader_instead_of_acl_not_found(new) -> None:
    consensus = new.consensus
    tokens = TokenResolver(
        consensus.store_in_service, SystemClock(), "dc1", default=True, check_has_state=consensus.check_has_state
    )
    assert tokens.resolve("").allows("agent:read", "n2")
    with pytest.raises(NoLeaderError):
        tokens.resolve(ACCESSOR)


WITHOUT_STATE = re.compile(r"/status/|/operator/(raft|top|autopilot/(health|state))|/metrics-proxy/")
"""Reads about the servers themselves."""


async def test_every_stale_read_fails_at_a_new_server_that_has_lost_its_leader(cluster, new) -> None:
    await cluster.stop(0)
    await cluster.stop(1)
    plain, guarded = MemoryAgent(), await MemoryAgent().with_acls()
    for agent in plain, guarded:
        agent.api.consensus = agent.backend.consensus = new.consensus
    for route, asked in TABLE.items():
        if route.startswith("GET") and isinstance(ENDPOINTS[route], Read) and not WITHOUT_STATE.search(route):
            target = with_ids(asked.target, dict.fromkeys(IDS, ACCESSOR))
            agent = guarded if "/acl/" in route else plain
            response = await agent.respond("GET", target + ("&stale" if "?" in target else "?stale"))
            assert NO_STATE.encode() in response.body, route


async def test_a_server_that_is_replaying_its_log_answers_no_leader_only_for_tokens_it_does_not_know(cluster) -> None:
    _, away = await cluster.lose_a_follower()
    server = await cluster.start(away)
    server.raft.heard_from_leader = True
    assert not server.raft.has_state
    server.consensus.check_has_state(is_known=True)
    with pytest.raises(NoLeaderError):
        server.consensus.check_has_state(is_known=False)

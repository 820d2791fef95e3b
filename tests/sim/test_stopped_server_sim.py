"""Whole agents: a server is stopped while a program holds a lock through it, with a session that only its TTL ends.

The holder trusts its session until the TTL has passed, so no contender may get the lock before that. Afterwards,
whichever server leads removes the stopped one. TEST_SEED selects other seeds.
"""

import asyncio
import json

import pytest

from pyconsul.server.leadership import autopilot_runner, reconcile
from tests.sim.agents.http import request
from tests.sim.agents.operations.cluster import OperatorSimulation
from tests.sim.runtime import Violation
from tests.support import seeds

pytestmark = [pytest.mark.slow, pytest.mark.consensus]

TTL_SECONDS = 200
"""Longer than a new leader keeps the node of a member that its gossip does not know."""


async def nothing(cluster, others) -> None:
    await asyncio.sleep(0)


async def transfer_the_leadership(cluster, others) -> None:
    assert (await request(others[0], "POST", "/v1/operator/raft/transfer-leader")).status == 200


async def restart_the_other_agents(cluster, others) -> None:
    """Gossip then forgets the stopped server."""
    for each in (*others, *cluster.clients):
        await each.stop()
    for each in (*others, *cluster.clients):
        each.start()


async def new_session(at) -> str:
    session = {"TTL": f"{TTL_SECONDS}s", "NodeChecks": [], "LockDelay": "1s"}
    return json.loads((await request(at, "PUT", "/v1/session/create", json.dumps(session).encode())).body)["ID"]


async def acquires(at, session: str) -> bool:
    await request(at, "PUT", f"/v1/session/renew/{session}")
    return (await request(at, "PUT", f"/v1/kv/lock?acquire={session}")).body.strip() == b"true"


def play(seed: int, meanwhile) -> None:
    cluster = OperatorSimulation(seed, ["expect-3"])
    vars(cluster.setting).update(cleans_up=True, min_quorum=0, multiplier=2)
    found, clock = cluster.operator.run, cluster.runtime

    async def run(plan) -> None:
        await found(plan)
        cluster.operator.outages += 1
        stopped, *others = clock.random.sample(cluster.servers, 3)
        trusted_until = clock.now + TTL_SECONDS
        assert await acquires(stopped, await new_session(stopped))
        contender = await new_session(others[0])
        await stopped.stop()
        await asyncio.sleep(45)
        peers = json.loads((await request(others[0], "GET", "/v1/status/peers")).body)
        assert stopped.address not in peers, "a stopped server must not keep its vote for the sake of its sessions"
        await meanwhile(cluster, others)
        while not await acquires(others[0], contender):
            assert clock.now < trusted_until + 2 * TTL_SECONDS, "the lock is never released"
            await asyncio.sleep(2)
        if clock.now < trusted_until:
            raise Violation(f"the lock has two holders for {trusted_until - clock.now:.0f} s")
        await asyncio.sleep(90)
        assert (await request(others[0], "GET", f"/v1/catalog/node/{stopped.node_name}")).body.strip() == b"null"

    cluster.operator.run = run
    cluster.run()


@pytest.mark.parametrize("meanwhile", [nothing, transfer_the_leadership, restart_the_other_agents])
@pytest.mark.parametrize("number", range(2))
def test_a_lock_held_through_a_stopped_server_lasts_for_its_ttl_and_the_node_is_then_removed(meanwhile, number):
    play(seeds.first_seed() + number, meanwhile)


@pytest.mark.parametrize(("module", "meanwhile"), [(autopilot_runner, nothing), (reconcile, restart_the_other_agents)])
def test_the_simulator_detects_a_leader_that_removes_a_node_with_a_running_session(monkeypatch, module, meanwhile):
    monkeypatch.setattr(module, "has_session_with_ttl", lambda node, store: False)
    with pytest.raises(Violation, match="two holders"):
        play(0, meanwhile)

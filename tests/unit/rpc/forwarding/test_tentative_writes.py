"""A follower authorizes a write of a key by the state that it has. The leader's ACLs decide all the same."""

import asyncio
import json
import math

import pytest

from pyconsul.formats import FORMAT_5
from pyconsul.server import consensus
from tests.kit.deployment import ACCESSOR, ROOT, deployed
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time

KEY = "/v1/kv/app/0"


@pytest.fixture
async def deployment(tmp_path, monkeypatch):
    async with deployed(tmp_path, monkeypatch) as made:
        made.follower = made.use("follower").consensus
        made.leader = made.servers[made.host_of("leader")].consensus
        made.to_leader = await made.connect(made.host_of("leader"))
        await made.put()  # from here on, the leader watches its ACLs
        await made.get()
        yield made


async def at_leader(deployment, method, target, body=""):
    return await deployment.ask(method, target, body, ROOT, deployment.to_leader)


async def ask_while_stale(deployment, monkeypatch, change, method, target, status):
    """The follower learns of ``change`` only when it has asked the leader for a fresh state."""
    raft, held = deployment.follower.raft, []
    monkeypatch.setattr(consensus, "SILENT_TICKS", math.inf)
    with monkeypatch.context() as patch:
        patch.setattr(raft, "receive", held.append)
        await change()
        rounds = raft.reads.begun
        asked = asyncio.create_task(deployment.ask(method, target, "late", status=status))
        await until(lambda: asked.done() or raft.reads.begun > rounds, "the follower's read")
    for payloads in held:
        raft.receive(payloads)
    return await asked


@pytest.mark.parametrize(
    ("method", "query"), [("PUT", ""), ("PUT", "?flags=1"), ("DELETE", ""), ("DELETE", "?recurse")]
)
async def test_a_write_needs_no_read_of_the_follower(deployment, method, query):
    rounds, index = deployment.follower.raft.reads.begun, deployment.leader.store.kv.index
    assert await deployment.ask(method, KEY + query, "new") is True
    assert deployment.follower.raft.reads.begun == rounds
    assert deployment.leader.store.kv.index > index


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
@pytest.mark.parametrize("revoked", ["token", "policy"])
async def test_a_revocation_that_the_follower_lacks_denies_the_write(deployment, monkeypatch, method, revoked):
    before = deployment.leader.store.kv.get(b"app/0")
    target = f"/v1/acl/{revoked}/{ACCESSOR if revoked == 'token' else deployment.policy['ID']}"
    await ask_while_stale(deployment, monkeypatch, lambda: at_leader(deployment, "DELETE", target), method, KEY, 403)
    assert deployment.leader.store.kv.get(b"app/0") == before


async def test_a_replaced_state_counts_as_a_change_of_acls(deployment, monkeypatch):
    async def replace_state():
        await at_leader(deployment, "PUT", "/v1/kv/other")
        deployment.leader.raft.machine.invalidate_reads()

    rounds = deployment.follower.raft.reads.begun
    await ask_while_stale(deployment, monkeypatch, replace_state, "PUT", KEY, 200)
    assert deployment.follower.raft.reads.begun > rounds


@pytest.mark.parametrize("key", ["app/0", "granted"])
async def test_after_a_grant_that_the_follower_lacks_the_write_is_applied_once(deployment, monkeypatch, key):
    policy = json.dumps({"Name": "app", "Rules": 'key_prefix "" { policy = "write" }'})
    indexes = []

    async def grant():
        granted = await at_leader(deployment, "PUT", f"/v1/acl/policy/{deployment.policy['ID']}", policy)
        indexes.append(granted["ModifyIndex"])

    await ask_while_stale(deployment, monkeypatch, grant, "PUT", f"/v1/kv/{key}", 200)
    assert deployment.leader.store.kv.get(key.encode()).modify_index == indexes[0] + 1
    assert deployment.leader.raft.core.last_index == indexes[0] + 1


@pytest.mark.parametrize("leader", ["older", "silent"])
async def test_an_older_or_silent_leader_is_asked_for_a_fresh_state_first(deployment, monkeypatch, leader):
    follower = deployment.follower
    if leader == "older":
        follower.pool.client(follower.leader_address()).format = FORMAT_5
    else:
        monkeypatch.setattr(consensus, "SILENT_TICKS", -1)
    rounds = follower.raft.reads.begun
    await deployment.put()
    assert follower.raft.reads.begun == rounds + 1


async def test_a_leader_that_cannot_confirm_its_lease_refuses(deployment, monkeypatch):
    monkeypatch.setattr(deployment.leader.raft, "confirm_leadership", lambda done: done(False))
    rounds = deployment.follower.raft.reads.begun
    await deployment.put()
    assert deployment.follower.raft.reads.begun == rounds + 1

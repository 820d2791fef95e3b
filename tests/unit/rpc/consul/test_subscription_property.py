"""Whatever changes, restores, revocations and reconnects happen, a subscriber's view equals a plain read."""

from __future__ import annotations

import asyncio
import random
import zlib
from typing import Any

import msgspec
import pytest

from pyconsul.model.acl import Role, Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.txn import CheckOp, KVOp, NodeOp, ServiceOp
from pyconsul.state import feed
from pyconsul.state.acl import POLICIES, ROLES, TOKENS
from pyconsul.state.fsm.commands import AclDelete, AclSet, Command, Deregister, Register, RestoreEnd, RestorePiece, Txn
from pyconsul.state.store import CHECKS, INDEX_TABLE, NODES, SERVICES, SHIFT
from pyconsul.state.store import POLICIES as POLICY_ROWS
from pyconsul.state.store import ROLES as ROLE_ROWS
from pyconsul.state.store import TOKENS as TOKEN_ROWS
from pyconsul.telemetry.names import FEED_DELIVERED, FEED_RESET, FEED_RESUMED
from tests.support.feed_subscribers import Agent, FeedServer, set_policy

NODE_NAMES, SERVICE_NAMES, IDS = ("n1", "N1", "n2", "n3"), ("web", "Web", "db"), ("a", "A", "b")
SECRETS = ("t0", "t1", "t2")
EVERYTHING = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
RULES = (
    EVERYTHING,
    EVERYTHING,
    'node_prefix "" { policy = "read" } service "web" { policy = "read" }',
    'node "n1" { policy = "write" } node "n2" { policy = "read" } service_prefix "" { policy = "read" }',
    f'{EVERYTHING} node "n2" {{ policy = "deny" }}',
    f'{EVERYTHING} service "db" {{ policy = "deny" }}',
    "",
)
PARTS = (INDEX_TABLE, POLICY_ROWS, ROLE_ROWS, TOKEN_ROWS, NODES, SERVICES, CHECKS)


class World:
    """Two servers with one log. The second applies it late."""

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)
        self.servers = (FeedServer(), FeedServer())
        self.late: list[Command[Any]] = []
        self.agents = {
            Agent(name, secret, connect): self.servers[0]
            for secret in SECRETS
            for name, connect in (("web", False), ("web", True), ("DB", False))
        }
        for secret in SECRETS:
            self.write(set_policy(f"p{secret}", self.draw.choice(RULES[:4])))
            self.write(AclSet(Token(f"a{secret}", secret, policies=[f"p{secret}"])))
        self.archive = self.servers[0].consensus.store.freeze()

    def write(self, command: Command[Any]) -> None:
        self.servers[0].apply(command)
        self.late.append(command)

    def catch_up(self, entries: int) -> None:
        for command in self.late[:entries]:
            self.servers[1].apply(command)
        del self.late[:entries]

    def node(self) -> Node:
        pick = self.draw.choice
        return Node(pick(("", "", "id-1", "id-2")), pick(NODE_NAMES), pick(("10.0.0.1", "10.0.0.2")), "dc1")

    def service(self, node: str) -> Service:
        pick = self.draw.choice
        proxy = {"DestinationServiceName": pick(SERVICE_NAMES), "Config": {"weight": 1.5}}
        kind: Any = pick(({}, {}, {"connect": {"Native": True}}, {"kind": "connect-proxy", "proxy": proxy}))
        return Service(node, pick(IDS), pick(SERVICE_NAMES), pick((None, ["x"])), port=pick((1, 2)), **kind)

    def check(self, node: str) -> Check:
        pick = self.draw.choice
        return Check(node, pick("cde"), "c", pick(("passing", "critical")), service_id=pick(("", *IDS)))

    def catalog_change(self) -> Command[Any]:
        pick, node = self.draw.choice, self.node()
        name = node.node
        operations = [
            NodeOp(pick(("set", "set", "delete")), node),
            ServiceOp(pick(("set", "set", "delete")), self.service(name)),
            CheckOp(pick(("set", "delete")), self.check(name)),
            ServiceOp("set", self.service(name)),
            KVOp(pick(("set", "check-index")), b"key", index=2**40),  # the second fails, after the others have run
        ]
        return pick(
            (
                Register(node, self.service(name)),
                Register(node, self.service(name)),
                Register(node, self.service(name), [self.check(name)]),
                Register(node, None, [self.check(name)], skip_node_update=True),
                Deregister(name, *pick(((), (pick(IDS),), (pick(IDS),), ("", pick("cde"))))),
                Txn([operation for operation in operations if self.draw.random() < 0.7]),
            )
        )

    def acl_change(self) -> Command[Any]:
        pick = self.draw.choice
        secret, policy = pick(SECRETS), f"p{pick(SECRETS)}"
        return pick(
            (
                set_policy(policy, pick(RULES)),
                set_policy(policy, pick(RULES)),
                AclSet(Token(f"a{secret}", secret, policies=[policy])),
                AclSet(Token(f"a{secret}", secret, roles=["r"])),
                AclSet(Role("r", "r", policies=[policy])),
                AclDelete(*pick(((TOKENS, [secret]), (POLICIES, [policy]), (ROLES, ["r"])))),
            )
        )

    def restore(self) -> None:
        archive, self.archive = self.archive, self.servers[0].consensus.store.freeze()
        for number, kind in enumerate(PARTS):
            self.write(RestorePiece("r", number, kind, zlib.compress(msgspec.msgpack.encode(list(archive.rows[kind])))))
        self.write(RestoreEnd("r", len(PARTS), archive.index + dict(archive.rows[INDEX_TABLE]).get(SHIFT, 0)))

    def install_snapshot(self) -> None:
        self.late.clear()
        self.servers[1].consensus.machine.restore(self.servers[0].consensus.machine.snapshot())

    async def step(self) -> None:
        draw = self.draw
        agent, chance = draw.choice(list(self.agents)), draw.random()
        if chance < 0.4:
            self.write(self.catalog_change())
        elif chance < 0.46:
            self.write(self.acl_change())
        elif chance < 0.58:
            self.catch_up(draw.randint(1, 12))
        elif chance < 0.76:
            self.agents[agent] = draw.choice(self.servers)
            agent.subscribe(self.agents[agent])
        elif chance < 0.8:
            agent.disconnect()
        elif chance < 0.83:
            agent.is_slow = True
        elif chance < 0.838:
            self.restore()
        elif chance < 0.842:
            self.install_snapshot()
        elif chance < 0.93:
            await asyncio.sleep(0)
        else:
            await self.compare()

    async def compare(self) -> None:
        for agent in self.agents:
            agent.drain()
        for server in self.servers:
            await server.settle()
        for agent, server in self.agents.items():
            if agent.status is not None:
                agent.subscribe(server)
                await server.settle()
            assert agent.view == await server.plain_read(agent), (agent.service, agent.secret, agent.connect)


@pytest.mark.parametrize("seed", range(8))
async def test_a_view_equals_a_plain_read(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 2:  # topics load in several steps, and the buffer overflows
        monkeypatch.setattr(feed, "BATCH_ITEMS", 1)
        monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 8 * feed.ITEM_BYTES)
    world = World(seed)
    for _ in range(600):
        await world.step()
    await world.compare()
    for metric in (FEED_DELIVERED, FEED_RESUMED, FEED_RESET):
        assert sum(server.count(metric) for server in world.servers), f"nothing tested {metric.name}"
    for agent in world.agents:
        agent.disconnect()
    for server in world.servers:
        assert not len(server.publisher)
        assert not any(server.consensus.store.watches.feed.topics.values())

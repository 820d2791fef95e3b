"""Random changes of catalog and ACLs, and restores, at two servers without sockets."""

import random
import zlib
from typing import Any

import msgspec

from pyconsul.model.acl import Role, Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.txn import CheckOp, KVOp, NodeOp, ServiceOp
from pyconsul.state.acl import POLICIES, ROLES, TOKENS
from pyconsul.state.fsm.commands import AclDelete, AclSet, Command, Deregister, Register, RestoreEnd, RestorePiece, Txn
from pyconsul.state.store import CHECKS, INDEX_TABLE, KEYS, NODES, SERVICES, SHIFT
from pyconsul.state.store import POLICIES as POLICY_ROWS
from pyconsul.state.store import ROLES as ROLE_ROWS
from pyconsul.state.store import TOKENS as TOKEN_ROWS
from tests.support.feed_subscribers import FeedServer, set_policy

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
PARTS = (INDEX_TABLE, POLICY_ROWS, ROLE_ROWS, TOKEN_ROWS, NODES, SERVICES, CHECKS, KEYS)


class TwoServers:
    """Two servers with one log. The second applies it late."""

    def __init__(self, seed: int, rules: tuple[str, ...] = RULES) -> None:
        self.draw, self.rules = random.Random(seed), rules
        self.servers = (FeedServer(), FeedServer())
        self.late: list[Command[Any]] = []
        for secret in SECRETS:
            self.write(set_policy(f"p{secret}", self.draw.choice(rules[:4])))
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
                set_policy(policy, pick(self.rules)),
                set_policy(policy, pick(self.rules)),
                AclSet(Token(f"a{secret}", secret, policies=[policy])),
                AclSet(Token(f"a{secret}", secret, roles=["r"])),
                AclSet(Role("r", "r", policies=[policy])),
                AclDelete(*pick(((TOKENS, [secret]), (POLICIES, [policy]), (ROLES, ["r"])))),
            )
        )

    def restore(self) -> None:
        archive, self.archive = self.archive, self.servers[0].consensus.store.freeze()
        for number, kind in enumerate(PARTS):
            rows = archive.rows[kind].values() if kind == KEYS else list(archive.rows[kind])
            self.write(RestorePiece("r", number, kind, zlib.compress(msgspec.msgpack.encode(rows))))
        self.write(RestoreEnd("r", len(PARTS), archive.index + dict(archive.rows[INDEX_TABLE]).get(SHIFT, 0)))

    def install_snapshot(self) -> None:
        self.late.clear()
        self.servers[1].consensus.machine.restore(self.servers[0].consensus.machine.snapshot())

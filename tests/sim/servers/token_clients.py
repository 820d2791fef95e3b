"""Clients with tokens: what a token may do changes, and some are revoked. Each server finds that out by itself.

A token is judged like a key: its value is the name of the service that it may write.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING
from uuid import UUID

from pyconsul.acl.resolver import UnknownTokenError
from pyconsul.errors import PyconsulError
from pyconsul.model.acl import ServiceIdentity, Token
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.tokens import TokenResolver
from pyconsul.state.acl import TOKENS
from pyconsul.state.fsm import commands
from tests.sim.runtime import IO
from tests.sim.servers.kv_clients import Clients
from tests.support.linearizability import Operation

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node

NAMES = ["token/1", "token/2"]
MODES = [ReadMode.DEFAULT, ReadMode.CONSISTENT]
"""Of the reads before which a token is looked up."""


class TokenUsers:
    def __init__(self, cluster: ServerSimulation, clients: Clients) -> None:
        self.cluster = cluster
        self.runtime = cluster.runtime
        self.checker = cluster.checker
        self.clients = clients
        self.secrets = {name: str(UUID(int=number, version=4)) for number, name in enumerate(NAMES, 1)}
        self._resolvers: dict[str, tuple[ConsensusServer, TokenResolver]] = {}

    def turn(self, number: int) -> None:
        """One client, one operation after the other; an answer may never come."""
        runtime = self.runtime
        if runtime.now > self.cluster.setting.quiet_from:
            return
        running = [each for each in self.cluster.nodes.values() if each.running]
        if running:
            each = runtime.random.choice(running)
            assert each.process is not None
            assert each.server is not None
            work = self._use if runtime.chance(0.8) else self._change
            each.process.spawn(partial(work, each, each.server, number, runtime.random.choice(NAMES)))
        runtime.push(runtime.random.uniform(0.05, 0.4), IO, partial(self.turn, number))

    def _back(self, record: Callable[[], None]) -> None:
        self.runtime.push(self.cluster.network.delay(), IO, record)

    async def _change(self, each: Node, server: ConsensusServer, number: int, name: str) -> None:
        self.clients.values += 1
        what, secret = f"v{self.clients.values}", self.secrets[name]
        if self.runtime.chance(0.4):
            # The checker tells commands apart by their bytes.
            revoke = commands.AclDelete(TOKENS, [secret, what])
            await self.clients.change(server, number, name.encode(), "delete", None, revoke, self._back)
            return
        token = Token(name, secret, services=[ServiceIdentity(what)])
        await self.clients.change(
            server, number, name.encode(), "write", what.encode(), commands.AclSet(token), self._back
        )

    async def _use(self, each: Node, server: ConsensusServer, number: int, name: str) -> None:
        """As for a request: the state has to be new enough before the token is looked up."""
        called, consensus = self.runtime.now, server.consensus
        mode = self.runtime.random.choice(MODES)
        try:
            if consensus.read_now(mode) is None:
                await consensus.read(mode)
        except PyconsulError as error:
            self.checker.count(f"token not resolved: {type(error).__name__}")
            return
        found = self._rights(each, server, self.secrets[name])
        self.checker.count("tokens looked up")

        def record() -> None:
            self.checker.operation(name.encode(), Operation(number, "read", None, found, called, self.runtime.now))

        self._back(record)

    def _rights(self, each: Node, server: ConsensusServer, secret: str) -> bytes | None:
        """What this server lets the token do. Its resolver lives as long as the server."""
        of, resolver = self._resolvers.get(each.name, (None, None))
        if resolver is None or of is not server:
            assert each.process is not None
            resolver = TokenResolver(lambda: server.consensus.store, each.process, "dc1", default=False)
            self._resolvers[each.name] = server, resolver
        try:
            rules = resolver.resolve(secret).authorizer.rules
        except UnknownTokenError:
            return None
        return next(rule.name for rule in rules if rule.kind == "service" and rule.level == "write").encode()

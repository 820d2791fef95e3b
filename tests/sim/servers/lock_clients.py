"""Clients with sessions that take locks, renew for a while, and let go in one way or another."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING
from uuid import UUID

from pyconsul.errors import PyconsulError
from pyconsul.model.session import Session
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.fsm import commands
from tests.sim.runtime import IO
from tests.sim.servers.kv_clients import EXTERNAL, Clients, sleep

if TYPE_CHECKING:
    from tests.sim.servers.cluster import Cluster
    from tests.sim.servers.node import Node

LOCKS = [b"lock/1", b"lock/2"]


class Lockers:
    def __init__(self, cluster: Cluster, clients: Clients) -> None:
        self.cluster = cluster
        self.runtime = cluster.runtime
        self.checker = cluster.checker
        self.setting = cluster.setting
        self.clients = clients

    def turn(self, number: int) -> None:
        runtime = self.runtime
        if runtime.now > self.setting.quiet_from:
            return
        running = [each for each in self.cluster.nodes.values() if each.running]
        if running:
            each = runtime.random.choice(running)
            assert each.process is not None
            assert each.server is not None
            each.process.spawn(partial(self._lock_life, each, each.server, number))
        runtime.push(runtime.random.uniform(0.5, 4.0), IO, partial(self.turn, number))

    async def _lock_life(self, each: Node, server: ConsensusServer, number: int) -> None:
        """Creates a session, takes a lock, renews for a while, then releases, destroys, or is silent for ever."""
        runtime, checker = self.runtime, self.checker
        session_id = str(UUID(int=runtime.random.getrandbits(128), version=4))
        ttl = runtime.random.choice([0.6, 1.5])
        delay_ns = runtime.random.choice([0, 700_000_000])
        session = Session(session_id, "", EXTERNAL, delay_ns, "release", f"{int(ttl * 1000)}ms", None, None, [])
        called = runtime.now
        outcome, _ = await self.clients.submit(server, commands.SessionCreate(session))
        if outcome != "done":
            return
        checker.session_alive(session_id, ttl, called)
        key = runtime.random.choice(LOCKS)
        for _ in range(runtime.random.randint(1, 6)):
            called = runtime.now
            self.clients.values += 1
            command = commands.KVLock(key, session_id.encode(), self.clients.values, session_id)
            outcome, result = await self.clients.submit(server, command)
            if outcome == "done" and result is True:
                checker.acquired(key, session_id, called)
            await sleep(runtime.random.uniform(0.05, ttl))
            called = runtime.now
            other = runtime.random.choice([one for one in self.cluster.nodes.values() if one.running] or [each])
            if other.server is None or other is not each:
                other = each
            try:
                renewed = await server.consensus.renew_session(session_id)
            except PyconsulError:
                checker.count("renewal refused")
                continue
            if renewed is None:
                checker.count("renewal too late")
                return
            checker.session_alive(session_id, ttl, called)
        how = runtime.random.choice(["release", "destroy", "silence"])
        if how == "release":
            checker.releases(key, session_id)
            await self.clients.submit(server, commands.KVUnlock(key, b"free " + session_id.encode(), 0, session_id))
        elif how == "destroy":
            checker.sessions[session_id].given_up = True
            await self.clients.submit(server, commands.SessionDestroy(session_id))

"""Clients with sessions that take locks, renew for a while, and let go in one way or another."""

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
    from tests.sim.servers.cluster import ServerSimulation

LOCKS = [b"lock/1", b"lock/2"]


class Lockers:
    def __init__(self, cluster: ServerSimulation, clients: Clients) -> None:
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
            each.process.spawn(partial(self._lock_life, each.server))
        runtime.push(runtime.random.uniform(0.5, 4.0), IO, partial(self.turn, number))

    async def _lock_life(self, server: ConsensusServer) -> None:
        """Creates a session, takes a lock, renews for a while, then releases, destroys, is silent for ever, or until
        the last moment."""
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
            if not await self._renew(server, session_id, ttl):
                return
        how = runtime.random.choice(["release", "destroy", "silence", "last moment"])
        if how == "release":
            checker.releases(key, session_id)
            await self.clients.submit(server, commands.KVUnlock(key, b"free " + session_id.encode(), 0, session_id))
        elif how == "destroy":
            checker.sessions[session_id].given_up = True
            await self.clients.submit(server, commands.SessionDestroy(session_id))
        elif how == "last moment":
            await self._until_it_is_being_ended(session_id, 3 * ttl)
            await self._renew(server, session_id, ttl)

    async def _renew(self, server: ConsensusServer, session_id: str, ttl: float) -> bool:
        """Returns False if the session is known to have ended."""
        called = self.runtime.now
        try:
            renewed = await server.consensus.renew_session(session_id)
        except PyconsulError:
            self.checker.count("renewal refused")
            return True
        if renewed is None:
            self.checker.count("renewal too late")
            return False
        self.checker.session_alive(session_id, ttl, called)
        return True

    async def _until_it_is_being_ended(self, session_id: str, seconds_max: float) -> None:
        """A leader has proposed its end, which is not applied yet. By chance, a renewal would rarely come just then."""
        deadline = self.runtime.now + seconds_max
        while self.runtime.now < deadline:
            if any(session_id in each.server._expiry._invalidating for each in self.cluster.leading()):
                return
            await sleep(0.01)

"""A cluster of real consensus servers on virtual time, without sockets and threads, and with a fake for gossip.

    async with Cluster(tmp_path) as cluster:    # tests/unit/server has it as the fixture ``cluster``
        leader = await cluster.start_voters()
        await leader.consensus.write(KVSet(b"a", b"1"))

Node IDs and election timeouts are the same in each run. Each start of a server gives it a new port.
"""

import asyncio
import logging
from pathlib import Path
from typing import Self
from uuid import UUID

import msgspec
import pytest

from pyconsul.gossip.member import ALIVE, FAILED, VERSIONS, Member
from pyconsul.server.assembly import open_consensus_server
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.health.readiness import why_not_ready
from pyconsul.server.membership import Membership
from pyconsul.server.peer_rpc.connections import Connections
from pyconsul.server.tags import server_tags
from pyconsul.system.clock import SystemClock
from pyconsul.telemetry.metrics import Metrics
from tests.kit.cluster_host import LATENCY_SECONDS, replace_host
from tests.kit.virtual_time import until
from tests.support.seeds import seeded_random

LOGGER = logging.getLogger("test")
LOOPBACK = bytes([127, 0, 0, 1])
SERF_PORT = 8301
HOLD_SECONDS = 60.0
"""How long requests wait for a leader."""


class FakeGossip:
    """A pool in which all are told of each other: everybody who was announced is alive, until ``Cluster.fail``."""

    running = True

    def __init__(self) -> None:
        self.known: dict[str, Member] = {}

    def members(self, role: str | None = None) -> list[Member]:
        return [member for member in self.known.values() if role in (None, member.tags["role"])]

    def member(self, name: str) -> Member | None:
        return self.known.get(name)

    def unseen(self) -> list[object]:
        """It has not restarted."""
        return []

    def announce(self, name: str, tags: dict[str, str]) -> None:
        self.known[name] = Member(name, LOOPBACK, SERF_PORT, tags, ALIVE, VERSIONS)

    def fire_event(self, name: str, payload: bytes) -> None:
        """Nobody listens to events here."""

    async def force_leave(self, name: str, prune: bool) -> bool:
        """A failed member stays so."""
        return name in self.known


class Cluster:
    """Three servers, which are not started yet. Two are enough to bootstrap. ``settings``: of ``ServerConfig``.

    ``fatal``: the errors that have stopped a server. Those that a test leaves there fail it.
    """

    def __init__(self, root: Path, **settings: object) -> None:
        self._random = seeded_random(1)
        self._patch = pytest.MonkeyPatch()
        self.gossip = FakeGossip()
        self.servers: list[ConsensusServer | None] = [None] * 3
        self.fatal: list[Exception] = []
        self.tags: dict[int, dict[str, str]] = {}
        """What a server says of itself by gossip, instead of the truth."""
        self._configs = [
            ServerConfig(
                node_name=f"n{number}", node_id=str(UUID(int=self._random.getrandbits(128), version=4)),
                datacenter="dc1", data_dir=root / f"n{number}",
                bind_address="127.0.0.1", advertise_address="127.0.0.1", rpc_port=0, bootstrap_expect=2,
                rpc_hold_seconds=HOLD_SECONDS, session_ttl_min_seconds=10.0,
            )
            for number in range(3)
        ]  # fmt: skip
        self.configure(**settings)

    async def __aenter__(self) -> Self:
        replace_host(self._patch)
        return self

    async def __aexit__(self, *error: object) -> None:
        try:
            for server in self.running:
                await server.stop()
        finally:
            self._patch.undo()
        assert not self.fatal, f"a server has failed: {self.fatal}"

    def configure(self, **settings: object) -> None:
        """Of servers that are started from now on."""
        self._configs = [msgspec.structs.replace(each, **settings) for each in self._configs]

    async def start(self, number: int) -> ConsensusServer:
        config = self._configs[number]
        clock, metrics = SystemClock(), Metrics()
        connections = Connections(config, clock, metrics, LOGGER)
        server = await open_consensus_server(
            config, connections, clock, self._random, LOGGER, self.fatal.append, metrics, primary=None
        )
        server.configure(config)
        server.gossip.attach(Membership(self.gossip))
        await server.start(await server.bootstrap.should_bootstrap_alone())
        self.servers[number] = server
        self.announce(number)
        return server

    def announce(self, number: int, **tags: str) -> None:
        """Tells everybody of a server that runs."""
        self.tags.setdefault(number, {}).update(tags)
        server, config = self.servers[number], self._configs[number]
        assert server is not None
        true = server_tags(config.node_id, "dc1", server.connections.port, False, config.bootstrap_expect, None)
        self.gossip.announce(config.node_name, {**true, **self.tags[number]})
        for each in self.running:
            each.members_changed(joined_server=True)

    def fail(self, number: int, status: int = FAILED) -> None:
        """Tells everybody that a server has failed, or has another ``status``."""
        name = self._configs[number].node_name
        self.gossip.known[name] = msgspec.structs.replace(self.gossip.known[name], status=status)
        for each in self.running:
            each.members_changed(joined_server=False)

    async def stop(self, number: int) -> None:
        server = self.servers[number]
        assert server is not None
        self.servers[number] = None
        await server.stop()
        await asyncio.sleep(2 * LATENCY_SECONDS)  # until the others have seen its connections close

    async def start_voters(self) -> ConsensusServer:
        """Starts all three servers, and returns the leader when each knows that all are voters."""
        for number in range(3):
            await self.start(number)
        await self.voters(3)
        return await self.leader()

    async def lose_a_follower(self) -> tuple[ConsensusServer, int]:
        """Starts three servers and stops one: the leader, and the number of the one that is away."""
        leader = await self.start_voters()
        away = next(number for number, server in enumerate(self.servers) if server is not leader)
        await self.stop(away)
        return leader, away

    @property
    def running(self) -> list[ConsensusServer]:
        return [server for server in self.servers if server is not None]

    async def leader(self) -> ConsensusServer:
        found: list[ConsensusServer] = []

        def look() -> bool:
            found[:] = [server for server in self.running if server.raft.leads_and_caught_up]
            return len(found) == 1

        await until(look, "one leader")
        return found[0]

    async def voters(self, count: int) -> None:
        await self.leader()
        await until(lambda: all(len(each.raft.core.voters) == count for each in self.running), f"{count} voters")


async def until_readiness(server: ConsensusServer, *reasons: str, node: str = "") -> None:
    """Waits until the server gives one of these reasons for not being ready. "" stands for ready."""
    async with asyncio.timeout(60):
        while (found := await why_not_ready(server, node)) not in reasons:
            print(found)
            await asyncio.sleep(0.05)

"""Servers in one process, with real sockets and disks and a stand-in for gossip."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from pyconsul.gossip.member import ALIVE, VERSIONS, Member
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.membership import Membership
from pyconsul.server.tags import server_tags
from pyconsul.system.clock import SystemClock, random_uuid, system_random

LOGGER = logging.getLogger("test")
LOOPBACK = bytes([127, 0, 0, 1])
SERF_PORT = 8301
HOLD_SECONDS = 60.0
"""On a busy machine an election may take long. Where nobody can be elected, tests wait for less."""


class Gossip:
    """A pool in which all are told of each other: everybody who was announced is alive."""

    running = True

    def __init__(self) -> None:
        self.known: dict[str, Member] = {}

    def members(self, role: str | None = None) -> list[Member]:
        return [member for member in self.known.values() if role in (None, member.tags["role"])]

    def member(self, name: str) -> Member | None:
        return self.known.get(name)

    def announce(self, name: str, tags: dict[str, str]) -> None:
        self.known[name] = Member(name, LOOPBACK, SERF_PORT, tags, ALIVE, VERSIONS)

    def fire_event(self, name: str, payload: bytes) -> None:
        """Nobody listens to events here."""

    async def force_leave(self, name: str, prune: bool) -> bool:
        """Nobody fails here, so that nobody has to be declared gone."""
        return name in self.known


class Cluster:
    def __init__(self, root: Path, count: int, expect: int, **settings: object) -> None:
        self.gossip = Gossip()
        self.servers: list[ConsensusServer | None] = [None] * count
        self.fatal: list[Exception] = []
        self.tags: dict[int, dict[str, str]] = {}
        """What a server says of itself by gossip, instead of the truth."""
        self._configs = [
            ServerConfig(
                node_name=f"n{number}", node_id=random_uuid(), datacenter="dc1", data_dir=root / f"n{number}",
                bind_address="127.0.0.1", advertise_address="127.0.0.1", rpc_port=0, bootstrap_expect=expect,
                rpc_hold_seconds=HOLD_SECONDS, session_ttl_min_seconds=10.0, **settings,  # type: ignore[arg-type]
            )
            for number in range(count)
        ]  # fmt: skip

    def hold(self, seconds: float) -> None:
        """How long servers that are started from now on wait for a leader."""
        self.configure(rpc_hold_seconds=seconds)

    def configure(self, **settings: object) -> None:
        """Of servers that are started from now on."""
        self._configs = [msgspec.structs.replace(each, **settings) for each in self._configs]

    async def start(self, number: int) -> ConsensusServer:
        config = self._configs[number]
        server = ConsensusServer(config, SystemClock(), system_random(), LOGGER, self.fatal.append)
        server.membership = Membership(self.gossip)
        await server.open()
        await server.start()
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

    async def stop(self, number: int) -> None:
        server = self.servers[number]
        assert server is not None
        self.servers[number] = None
        await server.stop()

    async def lose_a_follower(self) -> tuple[ConsensusServer, int]:
        """Starts three servers and stops one: the leader, and the number of the one that is away."""
        for number in range(3):
            await self.start(number)
        await self.voters(3)
        leader = await self.leader()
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
        leader = await self.leader()
        await until(lambda: len(leader.raft.core.voters) == count, f"{count} voters")


async def until(condition: Callable[[], bool], what: str, seconds: float = 60.0) -> None:
    deadline = asyncio.get_running_loop().time() + seconds
    while not condition():
        assert asyncio.get_running_loop().time() < deadline, f"waited {seconds} s for {what}"
        await asyncio.sleep(0.01)

"""The operations that need a server: its Raft state, the WAN pool, and the keyrings."""

import asyncio

from pyconsul.agent.context import AgentContext
from pyconsul.agent.coordinates import nearest_datacenters
from pyconsul.agent.info.raft_info import raft_stats
from pyconsul.agent.info.stats import Stats
from pyconsul.agent.operations import AgentOperations, Lifecycle
from pyconsul.codec.base64 import decode_base64
from pyconsul.errors import DecodeError
from pyconsul.gossip.pool.keys import KeyOperation
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.leaf_certificates import LeafCertificateCache
from pyconsul.local.services import LocalServices
from pyconsul.model.catalog import Coordinate
from pyconsul.server.backend import KeyringResponse, Leaderless
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.coordinates import CoordinateBatches
from pyconsul.server.health.leaderless import explain
from pyconsul.server.health.readiness import NO_LEADER, why_not_ready
from pyconsul.server.health.succession import why_not_a_voter
from pyconsul.server.operators import Operators


class ServerOperations(AgentOperations):
    _NO_WAN = "WAN gossip is off on this server (ports.serf_wan = -1)"

    def __init__(
        self, context: AgentContext, lifecycle: Lifecycle, lan: GossipPool, wan: GossipPool | None,
        local: LocalServices, certificates: LeafCertificateCache, server: ConsensusServer,
        coordinates: CoordinateBatches,
    ) -> None:  # fmt: skip
        super().__init__(context, lifecycle, lan, wan, local, certificates, server.consensus, server.ca)
        self._server = server
        self._coordinates = coordinates

    @property
    def operators(self) -> Operators:
        return self._server.operators

    def datacenters(self) -> list[str]:
        return [self.datacenter] if self.wan is None else nearest_datacenters(self.wan, self.datacenter)

    async def read_key(self, key: str) -> bytes | None:
        entry = self.consensus.store.kv.get(key.encode())
        return entry.value if entry is not None else None

    def _role_stats(self) -> Stats:
        consensus = self._server.consensus
        return {
            "consul": {
                "acl": "enabled" if self._context.config.acl.enabled else "disabled",
                "bootstrap": "true" if self._context.config.bootstrap else "false",
                "known_datacenters": str(len(self.datacenters())),
                "leader": "true" if consensus.is_leader else "false",
                "leader_addr": consensus.leader_address(),
                "server": "true",
            },
            "raft": raft_stats(self._server, self._context.clock.monotonic()),
        }

    async def keyring(
        self, operation: KeyOperation, key: str, relay_factor: int, local_only: bool
    ) -> list[KeyringResponse]:
        """Lists or changes the gossip keys of all members of both pools, or with ``local_only`` of the LAN pool."""
        pools = [self.lan] if self.wan is None or local_only else [self.wan, self.lan]
        try:
            raw = decode_base64(key)
        except DecodeError as error:
            return [KeyringResponse(pool is self.wan, self.datacenter, {}, {}, 0, {}, str(error)) for pool in pools]
        reports = await asyncio.gather(*(pool.keyring(operation, raw, relay_factor) for pool in pools))
        return [
            KeyringResponse(
                pool is self.wan, self.datacenter, report.keys, report.primary_keys, report.nodes, report.messages,
                report.error,
            )
            for pool, report in zip(pools, reports, strict=True)
        ]  # fmt: skip

    def gossip_warnings(self) -> list[str]:
        return [*super().gossip_warnings(), *self._server.recovery_watch.warnings]

    def leaderless(self) -> Leaderless | None:
        if self.consensus.leader_address():
            return None
        server, lan = self._server, self.lan
        known = server.gossip.servers()
        return explain(
            server.raft.core.configuration,
            [each for each in known if each.datacenter == self.datacenter],
            server.bootstrap.expect,
            lan.join_address,
            [(one, other) for _, one, other in lan.name_conflicts()],
            server.raft.peers.silent_voters,
            server.bootstrap.silent,
            server.bootstrap.knows_of_cluster,
            server.raft.core.is_unconfirmed and not server.raft.machine.store.timeline.is_set,
        )

    async def _why_not_serving(self, node: str) -> str:
        reason = await why_not_ready(self._server, node) or await why_not_a_voter(self._server, is_starting=bool(node))
        return f"{reason} {self.leaderless()}" if reason == NO_LEADER else reason

    def update_coordinate(self, coordinate: Coordinate) -> None:
        self._coordinates.add(coordinate)

    async def send_coordinate(self, coordinate: Coordinate) -> None:
        self._coordinates.add(coordinate)

"""Agent operations: members, statistics, join, force-leave, user events and the keyring."""

from abc import ABC, abstractmethod
from collections.abc import Iterable
from functools import cached_property
from typing import Any, ClassVar

from pyconsul.agent.coordinates import coordinates_of_servers
from pyconsul.agent.info.self_info import DebugConfigCache, member_info, self_info
from pyconsul.agent.info.stats import Stats, agent_stats
from pyconsul.agent.joining import join_once
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError
from pyconsul.gossip.pool.keys import KeyOperation
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.services import LocalServices
from pyconsul.model.catalog import Coordinate
from pyconsul.server.backend import KeyringResponse, Leaderless, MemberInfo


class AgentOperations(ABC):
    """The part of AgentApi (server/backend.py) that needs gossip and the configuration only."""

    _NO_WAN: ClassVar[str]
    """The error message for an operation on the WAN pool if this agent has none."""

    config: RuntimeConfig
    node_id: str
    node_name: str
    datacenter: str
    lan: GossipPool
    wan: GossipPool | None
    local: LocalServices

    @cached_property
    def _debug_config(self) -> DebugConfigCache:
        return DebugConfigCache()

    @abstractmethod
    def _role_stats(self) -> Stats:
        """Returns the section ``consul`` of the agent's statistics, and on servers also the section ``raft``."""

    def members(self, wan: bool, role: str | None = None) -> Iterable[MemberInfo]:
        pool = self.wan if wan else self.lan
        return () if pool is None else map(member_info, pool.members(role))

    async def self_info(self) -> dict[str, Any]:
        config = self.config
        debug_config = await self._debug_config.of(config, self.node_id)
        own = next(member for member in self.lan.members() if member.name == self.node_name)
        return self_info(config, self.node_id, debug_config, member_info(own), self.lan.coordinate(), self.stats())

    def stats(self) -> Stats:
        """Returns the statistics that ``pyconsul info`` prints, by section."""
        return agent_stats(self.local, self._role_stats(), self.lan, self.wan)

    def leaderless(self) -> Leaderless | None:
        """Returns why the cluster has no leader, which only servers know.

        This default raises CallerError. A client agent forwards the request to a server instead.
        """
        raise CallerError("this agent is not a server: send the request to a server", 500)

    def gossip_warnings(self) -> list[str]:
        return self.lan.warnings()

    async def join(self, address: str, wan: bool) -> list[str]:
        pool = self.wan if wan else self.lan
        if pool is None:
            raise CallerError(self._NO_WAN, 500)
        return await join_once(pool, address)

    async def force_leave(self, node: str, prune: bool, wan: bool = False) -> None:
        pool = self.wan if wan else self.lan
        if pool is None:
            server_only = "Must be a server to force-leave a node from the WAN cluster"
            raise CallerError(self._NO_WAN if self.config.server else server_only, 500)
        if not await pool.force_leave(node, prune):
            raise CallerError(f"agent: No node found with name '{node}'", 500)
        if self.wan is not None and not wan:
            await self.wan.force_leave(f"{node}.{self.datacenter}", prune)

    def fire_event(self, name: str, payload: bytes) -> None:
        try:
            self.lan.fire_event(name, payload)
        except CallerError as error:
            raise CallerError(
                f'1 error occurred:\n\t* error broadcasting event to segment "": {error}\n\n', 500
            ) from error

    async def keyring(
        self, operation: KeyOperation, key: str, relay_factor: int, local_only: bool
    ) -> list[KeyringResponse]:
        """Lists or changes the gossip keys, which only servers can do. This default raises CallerError."""
        raise CallerError("keyring operations must run against a server node", 500)

    def wan_coordinates(self) -> dict[str, list[Coordinate]]:
        """Returns, by datacenter, the network coordinates of its servers, sorted by node name."""
        return {} if self.wan is None else coordinates_of_servers(self.wan)

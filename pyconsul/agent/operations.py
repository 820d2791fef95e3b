"""An agent as its HTTP API sees it: members, statistics, readiness, join, force-leave, user events and the keyring."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, ClassVar, NamedTuple, Self

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.agent.context import AgentContext
from pyconsul.agent.coordinates import coordinates_of_servers
from pyconsul.agent.info.self_info import DebugConfigCache, member_info, self_info
from pyconsul.agent.info.stats import Stats, agent_stats
from pyconsul.agent.joining import join_once
from pyconsul.errors import CallerError
from pyconsul.gossip.pool.keys import KeyOperation
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.leaf_certificates import LeafCertificateCache
from pyconsul.local.services import LocalServices
from pyconsul.model.catalog import Coordinate
from pyconsul.server.backend import (
    ArchivesApi,
    CaApi,
    ConsensusApi,
    KeyringResponse,
    Leaderless,
    MemberInfo,
    OperatorApi,
)
from pyconsul.system.lazy_import import import_in_thread
from pyconsul.system.time_slices import TimeSlices

LEAVING = "This agent is leaving the cluster, or stopping."
NOT_A_SERVER = "this agent is not a server: send the request to a server"


class Lifecycle(NamedTuple):
    """``MemberAgent.leave``, ``reload`` and ``end_reads_of``, for the HTTP API.

    This is a real cycle: the agent starts, reconfigures and stops the very API through which it is told to do so.
    """

    leave: Callable[[], Awaitable[list[str]]]
    reload: Callable[[], Awaitable[list[str]]]
    end_reads_of: Callable[[AgentTokens], Awaitable[None]]


class AgentOperations(ABC):
    """Implements Backend and AgentApi (server/backend.py), with ``ServerOperations`` or ``ClientOperations``."""

    _NO_WAN: ClassVar[str]
    """The error message for an operation on the WAN pool if this agent has none."""

    def __init__(
        self, context: AgentContext, lifecycle: Lifecycle, lan: GossipPool, wan: GossipPool | None,
        local: LocalServices, certificates: LeafCertificateCache, consensus: ConsensusApi, ca: CaApi,
    ) -> None:  # fmt: skip
        self.node_id = context.node_id
        self.node_name = context.config.node_name
        self.datacenter = context.config.datacenter
        self.lan = lan
        self.wan = wan
        self.local = local
        self.certificates = certificates
        self.consensus = consensus
        self.ca = ca
        self._context = context
        self._lifecycle = lifecycle
        self._debug_config = DebugConfigCache()
        self._was_ready = False

    # What servers and client agents do differently

    @abstractmethod
    async def read_key(self, key: str) -> bytes | None:
        """Returns the value of a KV key by a stale read. Raises PyconsulError.

        The result is None if the key does not exist, or if a client agent's request gets any status but 200.
        """

    @abstractmethod
    async def send_coordinate(self, coordinate: Coordinate) -> None:
        """Sends this node's network coordinate to the servers. Raises PyconsulError."""

    @abstractmethod
    async def _why_not_serving(self, node: str) -> str:
        """Returns why this agent cannot serve requests, or "" if it can (server/health/readiness.py).

        If ``node`` is not empty, that node must also be in the catalog as alive.
        """

    @abstractmethod
    def _role_stats(self) -> Stats:
        """Returns the section ``consul`` of the agent's statistics, and on servers also the section ``raft``."""

    # What only servers do. A client agent forwards such requests to a server.

    @property
    def operators(self) -> OperatorApi:
        raise CallerError(NOT_A_SERVER, 500)

    def leaderless(self) -> Leaderless | None:
        raise CallerError(NOT_A_SERVER, 500)

    def update_coordinate(self, coordinate: Coordinate) -> None:
        raise CallerError(NOT_A_SERVER, 500)

    async def keyring(
        self, operation: KeyOperation, key: str, relay_factor: int, local_only: bool
    ) -> list[KeyringResponse]:
        raise CallerError("keyring operations must run against a server node", 500)

    # What all agents do

    @property
    def agent(self) -> Self:
        return self

    def datacenters(self) -> list[str]:
        return [self.datacenter]

    async def archives(self, time_slices: TimeSlices) -> ArchivesApi:
        await import_in_thread("pyconsul.server.backups.archives")
        from pyconsul.server.backups.archives import Archives

        return Archives(self.consensus, self._context.clock, time_slices)

    async def leave(self) -> list[str]:
        return await self._lifecycle.leave()

    async def reload(self) -> list[str]:
        return await self._lifecycle.reload()

    async def end_reads_of(self, old: AgentTokens) -> None:
        await self._lifecycle.end_reads_of(old)

    async def why_not_ready(self) -> str:
        supervisor = self._context.supervisor
        if supervisor.is_leaving or supervisor.ended.is_set():
            return LEAVING
        # The agent's node must be in the catalog only until the agent is first ready. If somebody deregisters the node
        # later, the agent goes on serving.
        reason = await self._why_not_serving("" if self._was_ready else self.node_name)
        self._was_ready |= not reason
        return reason

    def members(self, wan: bool, role: str | None = None) -> Iterable[MemberInfo]:
        pool = self.wan if wan else self.lan
        return () if pool is None else map(member_info, pool.members(role))

    async def self_info(self) -> dict[str, Any]:
        config = self._context.config
        debug_config = await self._debug_config.of(config, self.node_id)
        own = next(member for member in self.lan.members() if member.name == self.node_name)
        return self_info(config, self.node_id, debug_config, member_info(own), self.lan.coordinate(), self.stats())

    def stats(self) -> Stats:
        """Returns the statistics that ``pyconsul info`` prints, by section."""
        return agent_stats(self.local, self._role_stats(), self.lan, self.wan)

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
            raise CallerError(self._NO_WAN if self._context.config.server else server_only, 500)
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

    def wan_coordinates(self) -> dict[str, list[Coordinate]]:
        """Returns, by datacenter, the network coordinates of its servers, sorted by node name."""
        return {} if self.wan is None else coordinates_of_servers(self.wan)

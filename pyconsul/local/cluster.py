"""What an agent's local state needs of the cluster: the membership in gossip, and access to the catalog."""

from collections.abc import Sequence
from typing import Protocol

from pyconsul.server.backend import ConsensusApi, ReadMode
from pyconsul.state.catalog import Catalog
from pyconsul.state.fsm.commands import Deregister, Register


class PoolMember(Protocol):
    """This agent as a member of the LAN pool. ``GossipPool`` implements it."""

    is_leaving: bool
    """Whether the agent has announced its leave. The leader then removes the agent's node from the catalog, and any
    write would bring the node back.
    """

    def count(self) -> int:
        """Returns the number of members."""

    def rivals(self) -> Sequence[str]:
        """Returns host:port of each other agent that claims this node name."""

    async def holds_name(self) -> bool:
        """Asks whether the servers' gossip lists this agent's address for its node name."""

    def set_flag(self, name: str, is_set: bool) -> None:
        """Sets or removes a gossip tag of this agent."""


class CatalogAccess(Protocol):
    """How an agent reads the catalog, and writes its own entries. The reads and writes raise PyconsulError."""

    async def read(self) -> ConsensusApi:
        """Reads in the default consistency mode, and returns the object whose ``store`` has this agent's node."""

    async def read_node(self, node: str) -> Catalog:
        """Makes a stale read, and returns a catalog with the given node's services and checks."""

    async def write(self, command: Register | Deregister, secret: str) -> bool:
        """Writes a command with the given ACL token, or with the command's usual one if ``secret`` is empty."""

    def other_secrets(self, denied: Register | Deregister) -> list[str]:
        """Returns the ACL tokens to try after the servers have denied a command with its usual token."""

    async def may_write(self, secret: str, service: str) -> bool:
        """Returns whether a health check's ACL token may write the service, so that both can be synced in one write."""


class DirectCatalog:
    """A server's ``CatalogAccess``. It needs no ACL token for its own services and checks."""

    def __init__(self, consensus: ConsensusApi) -> None:
        self._consensus = consensus

    async def read(self) -> ConsensusApi:
        await self._consensus.read(ReadMode.DEFAULT)
        return self._consensus

    async def read_node(self, node: str) -> Catalog:
        await self._consensus.read(ReadMode.STALE)
        return self._consensus.store.catalog

    async def write(self, command: Register | Deregister, secret: str) -> bool:
        return await self._consensus.write(command)

    def other_secrets(self, denied: Register | Deregister) -> list[str]:
        return []

    async def may_write(self, secret: str, service: str) -> bool:
        return True

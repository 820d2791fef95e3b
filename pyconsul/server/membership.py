"""The members of the LAN pool as a server sees them: which are servers, and what the catalog should say about each."""

from collections.abc import Callable, Iterable, Iterator, Mapping

from pyconsul.gossip.member import ALIVE, FAILED, LEAVING, Member
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.raft.messages import Configuration
from pyconsul.server.leadership.reconcile import MemberView
from pyconsul.server.tags import ServerInfo, parse_server

NEW_LEADER = "consul:new-leader"
"""The gossip event that announces a new leader."""


class Membership:
    """A server's view of the LAN gossip pool. It keeps no state of its own."""

    def __init__(self, pool: GossipPool) -> None:
        self.pool = pool

    def servers(self) -> list[ServerInfo]:
        """Returns all members that are servers, in any status."""
        found = (server_of(member) for member in self.pool.members(SERVER_ROLE))
        return [server for server in found if server is not None]

    def views(self) -> Iterator[MemberView]:
        """Returns a lazy iterator over all members, in the form in which the leader compares them with the catalog."""
        return map(view_of, self.pool.members())

    def view(self, name: str) -> MemberView | None:
        member = self.pool.member(name)
        return None if member is None else view_of(member)

    def leader_elected(self, node_name: str) -> None:
        """Announces the new leader by gossip. Does nothing before gossip has started."""
        if not self.pool.running:
            return
        self.pool.fire_event(NEW_LEADER, node_name.encode())

    async def force_leave(self, name: str) -> None:
        """Announces that a failed member will not come back."""
        if self.pool.running:
            await self.pool.force_leave(name, False)


class GossipView:
    """What a server knows from gossip. It knows no member until ``attach`` is called.

    Gossip starts after the server, because its tags announce the server's port and Raft state. A single server may
    already lead by then. ``configuration()`` returns the current Raft configuration.
    """

    def __init__(self, configuration: Callable[[], Configuration]) -> None:
        self._configuration = configuration
        self._membership: Membership | None = None

    def attach(self, membership: Membership) -> None:
        self._membership = membership

    def membership(self) -> Membership | None:
        """Returns the members of the LAN pool, or None before ``attach``."""
        return self._membership

    def servers(self) -> list[ServerInfo]:
        """Returns all members that are servers, in any status."""
        return self._membership.servers() if self._membership is not None else []

    def servers_by_id(self) -> dict[str, ServerInfo]:
        return by_id(self.servers(), self._configuration())

    def server(self, server_id: str) -> ServerInfo | None:
        return self.servers_by_id().get(server_id) if server_id else None

    def describe(self, server_id: str) -> tuple[str, str] | None:
        """Returns the node name of a server and its Raft protocol version, if gossip knows them."""
        server = self.server(server_id)
        return None if server is None else (server.name, server.raft_version)


def server_of(member: Member) -> ServerInfo | None:
    return parse_server(member.name, member.address_text, member.status, member.tags)


def view_of(member: Member) -> MemberView:
    lowest, highest, current, *_ = member.all_versions
    return MemberView(
        name=member.name,
        id=member.tags.get("id", ""),
        host=member.address_text,
        role=member.tags.get("role", ""),
        datacenter=member.tags.get("dc", ""),
        status=member.status,
        server=server_of(member),
        serf_versions=(current, lowest, highest),
    )


def by_id(servers: Iterable[ServerInfo], configuration: Configuration) -> dict[str, ServerInfo]:
    """Returns the servers by their IDs, choosing one member where several have the same ID.

    Gossip knows a renamed server by both names for a while, and the alive member wins. If both members are alive, one
    runs on a clone of the other's machine, and the member whose address is in the Raft configuration wins.
    """
    addresses = {server.id: server.address for server in configuration.servers}

    def rank(server: ServerInfo) -> tuple[bool, bool]:
        return server.status == ALIVE, server.rpc_address == addresses.get(server.id)

    return {server.id: server for server in sorted(servers, key=rank)}


def is_outsider(server: ServerInfo, configuration: Configuration, own_id: str) -> bool:
    """Returns whether the Raft configuration lacks ``server``, or has another address for it. False for ``own_id``.

    A known ID at a new address proves nothing: the server there may be a copy, with a cluster of its own.
    """
    members = ((each.id, each.address) for each in configuration.servers)
    return server.id != own_id and (server.id, server.rpc_address) not in members


def outsiders(servers: Mapping[str, ServerInfo], configuration: Configuration, own_id: str) -> list[ServerInfo]:
    """Returns the alive servers for which ``is_outsider`` holds."""
    return [each for each in servers.values() if each.status == ALIVE and is_outsider(each, configuration, own_id)]


def addresses(servers: Mapping[str, ServerInfo]) -> dict[str, str]:
    """Returns the RPC addresses of the servers that have not left, by their IDs."""
    present = (ALIVE, LEAVING, FAILED)
    return {id_: server.rpc_address for id_, server in servers.items() if server.status in present}

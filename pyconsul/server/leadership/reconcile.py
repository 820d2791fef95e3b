"""Computes how the catalog and the Raft configuration must change to match the gossip members. No IO.

The rules are in docs/design/gossip.md, "What the leader does with members".
"""

from collections.abc import Callable, Collection

import msgspec

from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.catalog import (
    CONSUL_SERVICE,
    CRITICAL,
    PASSING,
    SERF_ALIVE_OUTPUT,
    SERF_CHECK_ID,
    SERF_CHECK_NAME,
    SERF_FAILED_OUTPUT,
    Check,
    Node,
    Service,
)
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.leadership.session_timers import ttl_seconds
from pyconsul.server.tags import ServerInfo
from pyconsul.state.fsm.commands import Deregister, Register
from pyconsul.state.store import Store


class MemberView(msgspec.Struct, frozen=True):
    """A member of the LAN pool. ``server`` is None if it is not a server."""

    name: str
    id: str
    host: str
    role: str
    datacenter: str
    status: int
    server: ServerInfo | None
    serf_versions: tuple[int, int, int]  # memberlist's protocol versions: current, lowest, highest


class AddServer(msgspec.Struct, frozen=True):
    """The action that adds a server to Raft as a non-voter. A known server gets a new address and keeps its vote."""

    server: Server


class DropServer(msgspec.Struct, frozen=True):
    id: str


Action = Register | Deregister | AddServer | DropServer


def member_actions(
    member: MemberView, store: Store, configuration: Configuration, own_id: str, datacenter: str
) -> list[Action]:
    """Returns the actions that make the catalog and Raft match one member; none if they match already."""
    if member.datacenter != datacenter or (member.server is None and member.role != "node"):
        return []
    if member.status == ALIVE:
        return _alive(member, store, configuration, own_id)
    if member.status == FAILED:
        return failed_actions(member.name, store)
    if member.status == LEFT:
        return reaped_actions(member, store, configuration, own_id)
    return []


def holder_of(member: MemberView, store: Store, view: Callable[[str], MemberView | None]) -> MemberView | None:
    """Returns another alive member that owns the catalog node which ``member`` would get, or None.

    Two members can claim one node because the catalog ignores the case of node names, and requires unique IDs. An alive
    member with the ID of another member runs on a clone of that member's machine. ``view`` looks up a member by name.
    """
    catalog = store.catalog
    same_name = catalog.node(member.name)
    same_id = catalog.node_by_id(member.id) if member.id and member.status == ALIVE else None
    for node in (same_name, same_id):
        if node is not None and node.node != member.name:
            holder = view(node.node)
            if holder is not None and holder.status == ALIVE and (node is same_name or holder.id == member.id):
                return holder
    return None


def raft_only_actions(
    member: MemberView, holder: MemberView, store: Store, configuration: Configuration, own_id: str
) -> list[Action]:
    """Returns the actions for a member that has left while ``holder`` owns its catalog node: only Raft is changed."""
    if member.id == holder.id:
        return []
    return [each for each in reaped_actions(member, store, configuration, own_id) if isinstance(each, DropServer)]


def gone_actions(members: Collection[str], store: Store, own_id: str) -> list[Action]:
    """Returns the actions that deregister the nodes of agents that are not among the gossip ``members``.

    Such a node remains if its member was reaped while another server was the leader. If the node is a server's,
    autopilot then removes that server from Raft, unless it still answers. A node that has failed stays while it has a
    session with a TTL.
    """
    actions: list[Action] = []
    known = {name.lower() for name in members}  # the catalog may have another spelling
    for node in store.catalog.nodes():
        if node.node.lower() in known or node.id == own_id:
            continue
        check = store.catalog.check(node.node, SERF_CHECK_ID)
        if check is not None and not (check.status == CRITICAL and has_session_with_ttl(node.node, store)):
            actions.append(Deregister(node.node))
    return actions


def has_session_with_ttl(node: str, store: Store) -> bool:
    """Returns whether a node has a session with a TTL, so that the leader must not remove the node by itself.

    The removal would end the session while its holder still trusts it, and its locks would get a second holder.
    """
    return any(ttl_seconds(session.ttl) for session in store.sessions.of_node(node))


def _alive(member: MemberView, store: Store, configuration: Configuration, own_id: str) -> list[Action]:
    actions: list[Action] = []
    server = member.server
    if server is not None and (member.id != own_id or configuration.has(own_id)):
        actions += _join_raft(server, configuration)
    known = store.catalog.node(member.name)
    if known is not None and known.id and known.id.lower() != member.id.lower():
        # Gossip knows one member per name, so the member with the former ID is gone. Its node is marked critical first,
        # because a passing check would still reserve the name.
        actions += failed_actions(member.name, store)
    register = _registration(member, known)
    if not _is_registered(register, store):
        actions.append(register)
    return actions


def _join_raft(server: ServerInfo, configuration: Configuration) -> list[Action]:
    wanted = server.rpc_address
    actions: list[Action] = []
    for each in configuration.servers:
        if each.id == server.id:
            if each.address == wanted:
                return []
            return [AddServer(Server(each.id, wanted, each.voter))]
        if each.address == wanted:
            # The host was reinstalled: its old ID will never come back.
            actions.append(DropServer(each.id))
    actions.append(AddServer(Server(server.id, wanted, False)))
    return actions


def _registration(member: MemberView, known: Node | None) -> Register:
    """Builds the command that registers an alive member's node, with the ``consul`` service if it is a server.

    A ``known`` node keeps its tagged addresses, metadata and locality, which its agent maintains if its token allows.
    If the host's address has changed, the tagged addresses that equal the old one change with it. A new node gets
    default metadata, and its gossip address as its tagged addresses.
    """
    host = member.host
    family = "ipv6" if ":" in host else "ipv4"
    tagged: dict[str, str] | None = {"lan": host, f"lan_{family}": host, "wan": host, f"wan_{family}": host}
    meta: dict[str, str] | None = {"consul-network-segment": ""}
    if known is not None:
        tagged, meta = known.tagged_addresses, known.meta
        if tagged and known.address != host:
            tagged = {tag: host if address == known.address else address for tag, address in tagged.items()}
    service: Service | None = None
    server = member.server
    if server is not None:
        replica = "true" if server.read_replica else "false"
        current, lowest, highest = member.serf_versions
        service = Service(
            node=member.name,
            id=CONSUL_SERVICE,
            service=CONSUL_SERVICE,
            tags=[],
            meta={
                "non_voter": replica,
                "raft_version": server.raft_version,
                "read_replica": replica,
                "serf_protocol_current": str(current),
                "serf_protocol_max": str(highest),
                "serf_protocol_min": str(lowest),
                "version": server.build,
            },
            port=server.port,
        )
    check = Check(
        node=member.name, check_id=SERF_CHECK_ID, name=SERF_CHECK_NAME, status=PASSING, output=SERF_ALIVE_OUTPUT,
        service_tags=[],
    )  # fmt: skip
    node = Node(
        id=member.id, node=member.name, address=host, datacenter=member.datacenter, tagged_addresses=tagged,
        meta=meta, locality=known.locality if known is not None else None,
    )  # fmt: skip
    return Register(node, service, [check])


def _is_registered(register: Register, store: Store) -> bool:
    catalog = store.catalog
    node = catalog.node(register.node.node)
    new = register.node
    if node is None or (node.id, node.address, node.datacenter) != (new.id, new.address, new.datacenter):
        return False
    check = catalog.check(node.node, SERF_CHECK_ID)
    if check is None or check.status != PASSING:
        return False
    wanted = register.service
    if wanted is not None:
        service = catalog.service(node.node, CONSUL_SERVICE)
        return service is not None and service.port == wanted.port and service.meta == wanted.meta
    return True


def failed_actions(name: str, store: Store) -> list[Action]:
    """Returns the action that marks a failed member's node critical; none if it has no node, or a critical one."""
    node = store.catalog.node(name)
    if node is None:
        return []
    check = store.catalog.check(name, SERF_CHECK_ID)
    if check is not None and check.status == CRITICAL:
        return []
    failed = Check(
        node=node.node, check_id=SERF_CHECK_ID, name=SERF_CHECK_NAME, status=CRITICAL, output=SERF_FAILED_OUTPUT,
        service_tags=[],
    )  # fmt: skip
    return [Register(node, None, [failed], skip_node_update=True)]


def reaped_actions(member: MemberView, store: Store, configuration: Configuration, own_id: str) -> list[Action]:
    """Returns the actions still needed to remove a member that has left, or was reaped, from Raft and the catalog."""
    if member.id == own_id:
        return []
    actions: list[Action] = []
    holder = store.catalog.node_by_id(member.id) if member.id else None
    renamed = holder is not None and holder.node.lower() != member.name.lower()
    if member.server is not None and not renamed:
        actions += [DropServer(each.id) for each in configuration.servers if each.id == member.id]
    if store.catalog.node(member.name) is not None:
        actions.append(Deregister(member.name))
    return actions

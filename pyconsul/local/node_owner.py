"""Decides whether this agent owns the catalog's node of its name, and so may change its services and checks.

The catalog refuses a node whose name belongs to another node ID. That is not enough: a clone of a machine has the same
ID, and a token may be allowed to remove services but not to write the node. See "Name conflicts" in
docs/design/agent-services.md.

A rival is another agent that claims the same node name in gossip. Whether this agent writes depends on the node in the
catalog:

- The node has another ID. The agent writes only if there is no rival, and ``serfHealth`` is critical or missing.
- The node has this ID or none, and another address. The agent writes under the same condition, or if there is no rival
  and it was the owner before. It also writes if that address is no rival's, and the servers' gossip lists this agent's
  address for the name (``may_be_misaddressed``).
- The node has this ID or none, and this address. The agent writes; but with a rival on the same host, only if it was
  the owner before.
- The node is missing, or hidden from the agent's token. The agent writes if there is no rival, or if it was the owner
  before.
"""

import logging
from collections.abc import Sequence

from pyconsul.codec.ip import parse_ip
from pyconsul.local.cluster import PoolMember
from pyconsul.local.sync_status import SyncStatus
from pyconsul.model.catalog import CRITICAL, SERF_CHECK_ID, Node
from pyconsul.state.catalog import Catalog
from pyconsul.system.log import pairs


class NodeOwnership:
    """The agent's latest decision on whether it owns the catalog's node of its name, and so may sync.

    There are three states:

    - Undecided, only at the start: ``is_owner`` is False, and ``status.conflict`` is empty.
    - Owner: ``is_owner`` is True, and ``status.conflict`` is empty.
    - Conflict: ``is_owner`` is False, and ``status.conflict`` says why.
    """

    def __init__(self, member: PoolMember, status: SyncStatus, logger: logging.Logger) -> None:
        self.is_owner = False
        """Whether the agent owns the node. Only ``decide`` and ``lose`` set it, always with ``status.conflict``."""
        self.takes_over = False
        """Whether the catalog's node had another ID at the last decision, and this agent has not written it since."""
        self._known_rivals: set[str] = set()
        """The rivals on which the last decision was based."""
        self._member = member
        self._status = status
        self._logger = logger

    @property
    def is_left_out(self) -> bool:
        """Whether another agent may own the node name, so that this agent's gossip could be taken for the owner's."""
        return not self.is_owner and bool(self._status.conflict or self._member.rivals())

    def is_settled(self) -> bool:
        """Returns whether this agent owns the node, and no new agent has claimed its name since that was decided."""
        return self.is_owner and self._known_rivals.issuperset(self._member.rivals())

    async def decide(self, node: Node, catalog: Catalog) -> bool:
        """Decides from the catalog and gossip whether this agent owns the node, and returns the decision."""
        rivals = self._member.rivals()
        other = other_owner(node, catalog, rivals, self.is_owner)
        if other and may_be_misaddressed(node, catalog, rivals) and await self._member.holds_name():
            other = ""
        self._known_rivals = set(rivals)
        self.takes_over = has_other_id(catalog.node(node.node), node)
        if other:
            whose = f"the agent at {other}" + (", which has another node ID" if self.takes_over else "")
            self.lose(f"the node name {node.node} of {node.address} belongs to {whose}")
            return False
        self.is_owner, self._status.conflict = True, ""
        return True

    def lose(self, why: str) -> None:
        """Records that this agent does not own the node, and logs the reason if it has changed."""
        if why != self._status.conflict:
            self._logger.error("Syncing node info failed, so no service or check is synced", extra=pairs(error=why))
        self.is_owner, self._status.conflict = False, why

    def node_written(self) -> None:
        """Records that the catalog has accepted this agent's node record, and so has its node ID."""
        self.takes_over = False


def other_owner(node: Node, catalog: Catalog, rivals: Sequence[str], was_owner: bool) -> str:
    """Returns the address of another agent that owns the node, or "" if this agent may write.

    - ``catalog`` lacks the node if the leader has not registered it, or if the agent's token may not see it.
    - ``rivals`` has host:port of the other agents that claim the node name in gossip.
    - ``was_owner`` is the previous decision. It stands where the catalog cannot tell the agents apart.
    """
    registered = catalog.node(node.node)
    if registered is None:
        return rivals[0] if rivals and not was_owner else ""
    is_here = _is_same_host(registered.address, node.address)
    if has_other_id(registered, node) or not (is_here or (was_owner and not rivals)):
        check = catalog.check(node.node, SERF_CHECK_ID)
        if rivals or (check is not None and check.status != CRITICAL):
            return rivals[0] if rivals else registered.address
    if was_owner:
        return ""
    return next((rival for rival in rivals if _is_at(rival, node.address)), "")


def may_be_misaddressed(node: Node, catalog: Catalog, rivals: Sequence[str]) -> bool:
    """Returns whether the catalog's node could be this agent's, except for an address that none of ``rivals`` has.

    Such an address proves no other owner, because any catalog registration may have written it.
    """
    registered = catalog.node(node.node)
    if registered is None or has_other_id(registered, node) or _is_same_host(registered.address, node.address):
        return False
    return not any(_is_at(rival, registered.address) for rival in rivals)


def has_other_id(registered: Node | None, node: Node) -> bool:
    """Returns whether the catalog's node has a different node ID. As in Consul, an empty ID matches any agent."""
    return registered is not None and registered.id.lower() not in ("", node.id.lower())


def _is_at(rival: str, host: str) -> bool:
    return _is_same_host(rival.rpartition(":")[0].strip("[]"), host)


def _is_same_host(one: str, other: str) -> bool:
    return one == other or _packed(one) == _packed(other)


def _packed(host: str) -> bytes | str:
    try:
        return parse_ip(host).packed
    except ValueError:
        return host

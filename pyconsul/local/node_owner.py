"""Decides whether the catalog's node of this agent's name is this agent's to change. No IO.

The catalog refuses a node whose name another ID holds. That is not enough: a clone of a machine has the same ID, and a
token may be allowed to remove services but not to write the node. docs/design/agent-services.md, "Name conflicts".

Whether the agent writes depends on the catalog's node:

- It has another ID: only if there is no rival, and ``serfHealth`` is critical or missing.
- It has this ID or none, and another address: under the same condition, or if there is no rival and this agent was the
  owner. Also if that address is no rival's, and the servers' gossip has this agent's (``may_be_misaddressed``).
- It has this ID or none, and this address: yes; but with a rival on the same host, only if this agent was the owner.
- It is missing, or hidden from the agent's token: if there is no rival, or if this agent was the owner.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyconsul.codec.ip import parse_ip
from pyconsul.model.catalog import CRITICAL, SERF_CHECK_ID, Node
from pyconsul.state.catalog import Catalog


def other_owner(node: Node, catalog: Catalog, rivals: Sequence[str], was_owner: bool) -> str:
    """The address of the agent that owns the node; empty if this one may write.

    - ``catalog``: lacks the node if the leader has not registered it, or if the agent's token may not see it.
    - ``rivals``: host:port of the other agents that claim the name in gossip.
    - ``was_owner``: the last decision. It stands where the catalog cannot tell the agents apart.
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
    """Whether only an address of no known agent speaks against this one. Any registration may have written it."""
    registered = catalog.node(node.node)
    if registered is None or has_other_id(registered, node) or _is_same_host(registered.address, node.address):
        return False
    return not any(_is_at(rival, registered.address) for rival in rivals)


def has_other_id(registered: Node | None, node: Node) -> bool:
    """A node without an ID is anybody's, as in Consul."""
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

"""Anti-entropy: what an agent writes with another ACL token after the servers have denied a write. No IO.

A service and its agent have a token each. When one of them is deleted, the other must keep the catalog from offering an
instance that is dead or gone. The other token never registers or changes a service itself.
"""

from pyconsul.local.state import LocalState
from pyconsul.model.catalog import Node, Service
from pyconsul.state.fsm.commands import Deregister, Register


def substitute_for(denied: Register | Deregister, state: LocalState, node: Node) -> Register | Deregister | None:
    """Returns the write to try with another token instead of a denied one, or None if there is none.

    - A removal stays as it is.
    - An instance that the catalog lists under a name or at an address that it has left is removed.
    - Otherwise the instance's checks are written alone. But a check whose own token is denied does not enter the
      catalog that way.
    """
    if isinstance(denied, Deregister):
        return denied
    service_id = denied.service.id if denied.service else denied.checks[0].service_id if denied.checks else ""
    listed, local = state.listed_services.get(service_id.lower()), state.services.get(service_id)
    if listed is None or local is None:
        return None
    if _place(listed, node) != _place(local, node):
        return Deregister(state.node, service_id=service_id)
    checks = [each for each in denied.checks if denied.service or each.check_id.lower() in state.listed_checks]
    return Register(node, None, checks, skip_node_update=True) if checks else None


def _place(service: Service, node: Node) -> tuple[str, str, int, str]:
    return service.service.lower(), service.address or node.address, service.port, service.socket_path

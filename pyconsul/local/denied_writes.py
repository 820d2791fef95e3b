"""Anti-entropy: what an agent writes with another ACL token after the servers have denied a write. No IO.

A service and its agent have a token each. When one of them is deleted, the other must keep the catalog from offering an
instance that is dead or gone. The other token never registers a service or a check.
"""

from __future__ import annotations

from pyconsul.local.state import LocalState
from pyconsul.model.catalog import Check, Node, Service, severity
from pyconsul.state.fsm.commands import Deregister, Register


def substitute_for(denied: Register | Deregister, state: LocalState, node: Node) -> Register | Deregister | None:
    """Returns the write to try with another token instead of a denied one, or None if there is none.

    - A removal stays as it is.
    - An instance that the catalog lists under a name or at an address that it has left is removed.
    - Otherwise the checks that the catalog already has get their new results.
    """
    if isinstance(denied, Deregister):
        return denied
    service_id = denied.service.id if denied.service else denied.checks[0].service_id if denied.checks else ""
    listed, local = state.listed_services.get(service_id.lower()), state.services.get(service_id)
    if listed is None or local is None:
        return None
    if _place(listed) != _place(local):
        return Deregister(state.node, service_id=service_id)
    # A check that the catalog lacks cannot be written, so no other check may look better than it does.
    unlisted = [each.record for each in state.checks_of(service_id) if not _is_listed(each.record, state)]
    best = max(map(severity, unlisted), default=0)
    checks = [each for each in denied.checks if _is_listed(each, state) and severity(each) >= best]
    return Register(node, None, checks, skip_node_update=True) if checks else None


def _place(service: Service) -> tuple[str, str, int, str]:
    return service.service.lower(), service.address, service.port, service.socket_path


def _is_listed(check: Check, state: LocalState) -> bool:
    listed = state.listed_checks.get(check.check_id.lower())
    return listed is not None and listed.service_id == check.service_id

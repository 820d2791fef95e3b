"""Anti-entropy: computes the commands that make the catalog match this agent's node, services and checks. No IO.

The agent's version wins, with three exceptions. The leader maintains the node's address, the service ``consul`` and the
check ``serfHealth``. Tags of services with EnableTagOverride are taken from the catalog. ``node`` is always the desired
node record.
"""

from __future__ import annotations

import msgspec

from pyconsul.local.lost_checks import STAND_IN_PREFIX
from pyconsul.local.state import LocalState
from pyconsul.local.sync_status import Subject
from pyconsul.model.catalog import CONSUL_SERVICE, SERF_CHECK_ID, Check, Node
from pyconsul.state.catalog import Catalog, is_same
from pyconsul.state.fsm.commands import Deregister, Register
from pyconsul.system.time_slices import in_steps


async def mark_differences(state: LocalState, node: Node, catalog: Catalog) -> bool:
    """Compares everything with the catalog and marks differences as changed or removed. Returns False if it has to be
    repeated after the writes: a lost check stays in the catalog until its stand-in is there.

    A node that is missing in the catalog is not marked: the leader registers it together with its serfHealth check.
    Without that check, nobody would remove the node after its agent has left.
    """
    registered = catalog.node(state.node)
    state.dirty_node = registered is not None and not _same_node(registered, node)
    remote = {service.id: service for service in catalog.services_of_node(state.node)}
    async for service_id in in_steps(list(state.services)):
        service = state.services.get(service_id)
        if service is None:  # it was just removed
            continue
        other = remote.get(service_id)
        if other is None:
            state.dirty_services.add(service_id)
            continue
        if service.enable_tag_override and other.tags != service.tags:
            service = state.services[service_id] = msgspec.structs.replace(service, tags=other.tags)
        if not is_same(other, service):
            state.dirty_services.add(service_id)
    state.removed_services |= {each for each in remote if each not in state.services and each != CONSUL_SERVICE}
    checks = {check.check_id: check for check in catalog.checks_of_node(state.node)}
    async for check_id in in_steps(list(state.checks)):
        check, other_check = state.checks.get(check_id), checks.get(check_id)
        if check is None:
            continue
        if other_check is None or not _same_check(other_check, check.record, check.output_due is not None):
            state.dirty_checks.add(check_id)
    unknown = {each for each in checks if each not in state.checks and each != SERF_CHECK_ID}
    if any(each.startswith(STAND_IN_PREFIX) and each not in checks for each in state.dirty_checks):
        return not unknown
    state.removed_checks |= unknown
    return True


def _same_node(remote: Node, local: Node) -> bool:
    return (
        remote.id == local.id
        and (remote.tagged_addresses or {}) == (local.tagged_addresses or {})
        and (remote.meta or {}) == (local.meta or {})
        and remote.locality == local.locality
    )


def _same_check(remote: Check, local: Check, output_may_differ: bool) -> bool:
    if output_may_differ:
        remote = msgspec.structs.replace(remote, output=local.output)
    return is_same(remote, local)


def next_command(state: LocalState, node: Node) -> Register | Deregister | None:
    """The next command to write; None if nothing is marked. Afterwards, pass it to ``mark_synced``.

    The node comes first: if the catalog refuses it, the services and checks there are another agent's.
    """
    if state.dirty_node:
        return Register(node)
    if (service_id := _one_of(state.removed_services)) is not None:
        return Deregister(state.node, service_id=service_id)
    removed = _one_of(state.removed_checks)
    if removed is not None and not removed.startswith(STAND_IN_PREFIX):  # a stand-in goes after what replaces it
        return Deregister(state.node, check_id=removed)
    if (service_id := _one_of(state.dirty_services)) is not None:
        checks = [
            check.record
            for check in state.checks_of(service_id)
            if check.record.check_id in state.dirty_checks and not check.definition.secret
        ]  # fmt: skip
        return Register(node, state.services[service_id], checks, skip_node_update=True)
    if (check_id := _one_of(state.dirty_checks)) is not None:
        check = state.checks[check_id]
        service = None if check.definition.secret else state.services.get(check.record.service_id)
        return Register(node, service, [check.record], skip_node_update=True)
    return None if removed is None else Deregister(state.node, check_id=removed)


def _one_of(marked: set[str]) -> str | None:
    """Any element. A set never shrinks: iterating scans all of its table, while ``pop`` resumes where it stopped."""
    if not marked:
        marked.clear()  # shrinks the table
        return None
    found = marked.pop()
    marked.add(found)
    return found


def given_secret(state: LocalState, command: Register) -> str:
    """The secret of the token that registered the command's service or check; empty if there was none."""
    if command.service is not None:
        return state.secrets.get(command.service.id, "")
    checks = [state.checks[check.check_id] for check in command.checks if check.check_id in state.checks]
    return checks[0].definition.secret if checks else ""


def mark_synced(state: LocalState, command: Register | Deregister, node: Node) -> None:
    """Clears the marks for a command that the catalog accepted, or that is not retried before the next full sync."""
    if isinstance(command, Deregister):
        state.removed_services.discard(command.service_id)
        state.removed_checks.discard(command.check_id)
        return
    if not command.skip_node_update and command.node == node:
        state.dirty_node = False
    if command.service is not None:
        state.service_synced(command.service)
    state.checks_synced(command.checks)


def subject_of(command: Register | Deregister) -> Subject:
    """What the command changes, and so whose token it needs."""
    if isinstance(command, Deregister):
        return ("service", command.service_id) if command.service_id else ("check", command.check_id)
    if command.service is not None:
        return "service", command.service.id
    return ("check", command.checks[0].check_id) if command.checks else ("node", command.node.node)


def blocked_message(command: Register | Deregister) -> str:
    """The log message for a command that ACLs deny."""
    kind, id_ = subject_of(command)
    if isinstance(command, Deregister):
        what = f"{kind.capitalize()} deregistration"
    else:
        what = "Node info update" if kind == "node" else f"Registration of {kind} {id_}"
    return f"{what} blocked by ACLs"

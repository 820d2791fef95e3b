"""ACL enforcement for catalog writes. See docs/reference/http/catalog.md."""

from collections.abc import Iterator

import msgspec

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.errors import NotFoundError, PermissionDeniedError
from pyconsul.model.catalog import Check, Node
from pyconsul.state.catalog import Catalog, is_same
from pyconsul.state.fsm.commands import Deregister, Register

Requirement = tuple[str, str | bytes]
"""A permission, and the name of the resource."""


def may_register(access: ResolvedToken, catalog: Catalog, command: Register) -> None:
    """Checks that the token may make a catalog registration, and raises CallerError (403) if not.

    ``node:write`` is not needed for a node that the registration leaves unchanged.
    """
    name, service = command.node.node, command.service
    if _changes_node(catalog, command.node, command.skip_node_update):
        for needed in for_node(catalog, command.node):
            access.require(*needed)
    if service is not None:
        access.require("service:write", service.service)
        old = catalog.service(name, service.id)
        if old is not None and not access.allows("service:write", old.service):
            raise PermissionDeniedError
    for check in command.checks:
        replaced = catalog.check(name, check.check_id)
        if replaced is not None:
            access.require(*for_check(catalog, replaced))
        if not check.service_id:
            access.require("node:write", name)
        elif service is None or service.id.lower() != check.service_id.lower():
            of = catalog.service(name, check.service_id)
            if of is not None:  # If the service does not exist, the registration fails anyway.
                access.require("service:write", of.service)


def for_node(catalog: Catalog, node: Node) -> Iterator[Requirement]:
    """Yields the permissions that are needed to write a node.

    If a node of another name has the same ID, the write removes that node, so it needs permission on that node too.
    """
    yield "node:write", node.node
    other = catalog.node_by_id(node.id) if node.id else None
    if other is not None and other.node.lower() != node.node.lower():
        yield "node:write", other.node


def for_check(catalog: Catalog, check: Check) -> Requirement:
    """Returns the permission needed to write a check: ``service:write``, or ``node:write`` for a node check."""
    if not check.service_id:
        return "node:write", check.node
    service = catalog.service(check.node, check.service_id)
    return "service:write", service.service if service is not None else check.service_name


def _changes_node(catalog: Catalog, node: Node, skip_update: bool) -> bool:
    old = catalog.node(node.node)
    return old is None or not (skip_update or is_same(old, msgspec.structs.replace(node, node=old.node)))


def may_deregister(access: ResolvedToken, catalog: Catalog, command: Deregister) -> None:
    """Checks that the token may deregister a node, a service or a check.

    ``node:write`` allows removing anything on the node. Raises CallerError with status 403 if a permission is missing,
    or with 500 for an unknown service or check ID.
    """
    node = command.node
    if access.allows("node:write", node):
        return
    service_id = command.service_id
    if not service_id and command.check_id:
        check = catalog.check(node, command.check_id)
        if check is None:
            raise NotFoundError(f"Unknown check ID '{command.check_id}'", 500)
        service_id = check.service_id
    if not service_id:
        access.require("node:write", node)
    service = catalog.service(node, service_id)
    if service is None:
        raise NotFoundError(f"Unknown service ID '{service_id}'", 500)
    access.require("service:write", service.service)

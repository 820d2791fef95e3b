"""Defines guards, the functions that enforce ACLs by authorizing a call before its handler runs.

An endpoint declares either a permission and the ``resource`` that it applies to, or a guard of its own. Endpoints that
return lists use the guard ``filtered``, and leave it to the ACL filter to remove what the token may not read.
"""

from collections.abc import Callable

from pyconsul.acl.rules import UNNAMED
from pyconsul.api.call import Call, Guard

ResourceName = Callable[[Call], str | bytes | None]
"""A function that returns the name of the resource that a call needs permission on, or None to allow the call."""


def argument(call: Call) -> bytes:
    return call.argument


def own_node(call: Call) -> str:
    return call.api.backend.node_name


def body_field(field: str) -> ResourceName:
    """Returns a function that reads the name of the ACL resource from this field of the request body."""

    def name(call: Call) -> str:
        value: str = call.fields.get(field, "")
        return value

    return name


def filtered(call: Call) -> None:
    """Allows every call. The ACL filter removes what the token may not read (acl_filter.py)."""


def by_handler(call: Call) -> None:
    """Allows every call, for endpoints whose handler checks the permissions itself once it knows the resources."""


def guard_for(permission: str, resource: ResourceName | None, may_filter: bool) -> Guard | None:
    """Builds the guard that enforces a permission, or returns None if the permission is empty.

    With ``may_filter`` and no ``resource``, calls are allowed and their results are filtered. Raises ValueError if it
    is not clear which resource the permission applies to.
    """
    if not permission:
        return None
    kind = permission.partition(":")[0]
    if kind in UNNAMED:
        return lambda call: call.access.require(permission)
    if may_filter and resource is None:
        return filtered
    name_of = own_node if kind == "agent" else resource
    if name_of is None or " " in permission:
        raise ValueError(f"an endpoint needs {permission}, but does not tell on what")

    def guard(call: Call) -> None:
        name = name_of(call)
        if name is not None:
            call.access.require(permission, name)

    return guard

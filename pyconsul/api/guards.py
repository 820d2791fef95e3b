"""ACL enforcement: a guard authorizes a call by its token.

An endpoint declares a permission and its ``resource``, or a guard of its own. Lists have the guard ``filtered``: the
ACL filter removes what the token may not read.
"""

from __future__ import annotations

from collections.abc import Callable

from pyconsul.acl.rules import UNNAMED
from pyconsul.api.call import Call, Guard

ResourceName = Callable[[Call], str | bytes | None]
"""Returns the name of the resource to authorize; None: there is none, so the call is allowed."""


def argument(call: Call) -> bytes:
    return call.argument


def own_node(call: Call) -> str:
    return call.api.backend.node_name


def body_field(field: str) -> ResourceName:
    """The resource is named by a field of the body."""

    def name(call: Call) -> str:
        value: str = call.fields.get(field, "")
        return value

    return name


def filtered(call: Call) -> None:
    """Allows every call. The ACL filter removes what the token may not read (acl_filter.py)."""


def by_handler(call: Call) -> None:
    """The handler authorizes the call itself, once it knows the resources."""


def guard_for(permission: str, resource: ResourceName | None, may_filter: bool) -> Guard | None:
    """The guard for a permission; None if none is needed. ``may_filter``: without a resource, results are filtered.

    Raises ValueError if the resource is not clear.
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

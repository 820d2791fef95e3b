"""ACL enforcement: a guard authorizes a call by its token.

An endpoint declares a permission and its ``resource``, or a guard of its own. Lists have the guard ``filtered``: the
ACL filter removes what the token may not read.
"""

from __future__ import annotations

from collections.abc import Callable

from pyconsul.acl.rules import UNNAMED
from pyconsul.api.call import Call, Guard

NameOf = Callable[[Call], str | bytes | None]
"""Returns the name of the resource to authorize; None: there is none, so the call is allowed."""


def argument(call: Call) -> bytes:
    return call.argument


def own_node(call: Call) -> str:
    return call.api.backend.node_name


def given(field: str) -> NameOf:
    """The resource is named by a field of the body."""

    def name(call: Call) -> str:
        value: str = call.given.get(field, "")
        return value

    return name


def filtered(call: Call) -> None:
    """Allows every call. The ACL filter removes what the token may not read (sight.py)."""


def by_handler(call: Call) -> None:
    """The handler authorizes the call itself, once it knows the resources."""


def guard_for(right: str, of: NameOf | None, may_filter: bool) -> Guard | None:
    """The guard for a permission; None if none is needed. ``may_filter``: without a resource, results are filtered.

    Raises ValueError if the resource is not clear.
    """
    if not right:
        return None
    kind = right.partition(":")[0]
    if kind in UNNAMED:
        return lambda call: call.access.require(right)
    if may_filter and of is None:
        return filtered
    name_of = own_node if kind == "agent" else of
    if name_of is None or " " in right:
        raise ValueError(f"an endpoint needs {right}, but does not tell on what")

    def guard(call: Call) -> None:
        name = name_of(call)
        if name is not None:
            call.access.require(right, name)

    return guard

"""What a login gets: binding rules, whose selectors and names refer to the facts that an auth method knows of a user.

Facts are texts and lists of texts by dotted path, such as ``value.team`` and ``list.groups``. What is not known of a
user is None.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from pyconsul.codec.fields import LISTS, TEXT, TEXT_MAP, Field, nested
from pyconsul.codec.filters import Filters
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.acl import BindingRule, NodeIdentity, ServiceIdentity

Facts = Mapping[str, Mapping[str, Any]]
"""By the two parts of their paths: ``{"value": {"team": "a"}, "list": {"groups": ["b"]}}``."""

_MAPS = {"value": TEXT_MAP, "list": LISTS}
"""Claims: ``"team" in value`` asks whether there is one. Other kinds of facts have a fixed set of names."""

SERVICE, ROLE, NODE = "service", "role", "node"
BIND_TYPES = (SERVICE, ROLE, NODE)

_placeholder = re.compile(r"\$\{([^}]*)\}")
_service_name = re.compile(r"[a-z0-9]([a-z0-9_-]{0,254}[a-z0-9])?")
_role_name = re.compile(r"[A-Za-z0-9_-]{1,256}")


class Granted:
    """What all matching rules give together. ``roles``: names."""

    def __init__(self) -> None:
        self.services: list[ServiceIdentity] = []
        self.nodes: list[NodeIdentity] = []
        self.roles: list[str] = []


def granted(rules: Iterable[BindingRule], facts: Facts, datacenter: str) -> Granted:
    """Raises CallerError (500) for a name that cannot be."""
    found = Granted()
    known = {kind: {name: fact for name, fact in of.items() if fact is not None} for kind, of in facts.items()}
    for rule in rules:
        if not selector(rule.selector, facts)(known):
            continue
        name = bound_name(rule.bind_name, facts)
        if not (_role_name if rule.bind_type == ROLE else _service_name).fullmatch(name):
            raise CallerError(
                f"binding rule {rule.id} gives the {rule.bind_type} name {quote(name)}, which is invalid", 500
            )
        if rule.bind_type == ROLE:
            found.roles.append(name)
        elif rule.bind_type == NODE:
            found.nodes.append(NodeIdentity(name, datacenter))
        else:
            found.services.append(ServiceIdentity(name))
    return found


def selector(text: str, facts: Facts) -> Callable[[Facts], bool]:
    """The test that a selector stands for. Only these facts can be named. Raises DecodeError."""
    if not text:
        return lambda found: True
    fields = (
        Field(kind, kind, _MAPS.get(kind) or nested(*(Field(name, name, TEXT) for name in of)))
        for kind, of in facts.items()
    )
    return Filters(fields).compile(text)


def bound_name(template: str, facts: Facts) -> str:
    """The name with each ``${value.team}`` replaced, in lower case. Raises DecodeError for one that is unknown."""

    def value(match: re.Match[str]) -> str:
        kind, _, name = match[1].strip().partition(".")
        of = facts.get(kind, {})
        if kind == "list" or name not in of:
            raise DecodeError(f"unknown variable accessed: {match[1].strip()}")
        return (of[name] or "").lower()

    return _placeholder.sub(value, template)

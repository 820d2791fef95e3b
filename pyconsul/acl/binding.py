"""Evaluates binding rules at login. Their selectors and bind names refer to the identity attributes from an auth
method.

Attributes are strings and lists of strings by dotted path, such as ``value.team`` and ``list.groups``. A missing
attribute is None.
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

IdentityAttributes = Mapping[str, Mapping[str, Any]]
"""By the two parts of their paths: ``{"value": {"team": "a"}, "list": {"groups": ["b"]}}``."""

_MAPS = {"value": TEXT_MAP, "list": LISTS}
"""Claim mappings: ``"team" in value`` tests whether one is present. Other attributes have a fixed set of names."""

SERVICE, ROLE, NODE = "service", "role", "node"
BIND_TYPES = (SERVICE, ROLE, NODE)

_placeholder = re.compile(r"\$\{([^}]*)\}")
_service_name = re.compile(r"[a-z0-9]([a-z0-9_-]{0,254}[a-z0-9])?")
_role_name = re.compile(r"[A-Za-z0-9_-]{1,256}")


class Bindings:
    """The identities and roles of all matching rules. ``roles``: names."""

    def __init__(self) -> None:
        self.services: list[ServiceIdentity] = []
        self.nodes: list[NodeIdentity] = []
        self.roles: list[str] = []


def evaluate_bindings(rules: Iterable[BindingRule], attributes: IdentityAttributes, datacenter: str) -> Bindings:
    """Evaluates the rules. Raises CallerError (500) for an invalid bind name."""
    found = Bindings()
    known = {
        kind: {name: attribute for name, attribute in of.items() if attribute is not None}
        for kind, of in attributes.items()
    }
    for rule in rules:
        if not selector(rule.selector, attributes)(known):
            continue
        name = bound_name(rule.bind_name, attributes)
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


def selector(text: str, attributes: IdentityAttributes) -> Callable[[IdentityAttributes], bool]:
    """Compiles a selector to a predicate. It may name only these attributes. Raises DecodeError."""
    if not text:
        return lambda found: True
    fields = (
        Field(kind, kind, _MAPS.get(kind) or nested(*(Field(name, name, TEXT) for name in of)))
        for kind, of in attributes.items()
    )
    return Filters(fields).compile(text)


def bound_name(template: str, attributes: IdentityAttributes) -> str:
    """Interpolates ``${value.team}``, in lower case. Raises DecodeError for an unknown variable."""

    def value(match: re.Match[str]) -> str:
        kind, _, name = match[1].strip().partition(".")
        of = attributes.get(kind, {})
        if kind == "list" or name not in of:
            raise DecodeError(f"unknown variable accessed: {match[1].strip()}")
        return (of[name] or "").lower()

    return _placeholder.sub(value, template)

"""The permissions that config entries need, by kind."""

from __future__ import annotations

from pyconsul.model.config_entry import INGRESS, INTENTIONS, TERMINATING

_SERVICE_KINDS = ("service-defaults", "service-resolver", "service-router", "service-splitter")
_SERVICE_READ_KINDS = (*_SERVICE_KINDS, INGRESS, TERMINATING)
_PUBLIC_KINDS = ("mesh", "proxy-defaults", "sameness-group")


def read_permission(kind: str) -> str:
    """The permission on the entry's name that reading it needs; empty if none is needed."""
    if kind == INTENTIONS:
        return "intention:read"
    if kind in _PUBLIC_KINDS:
        return ""
    return "service:read" if kind in _SERVICE_READ_KINDS else "mesh:read"


def write_permission(kind: str) -> str:
    """The permission on the entry's name that writing it needs."""
    if kind == INTENTIONS:
        return "intention:write"
    return "service:write" if kind in _SERVICE_KINDS else "mesh:write"

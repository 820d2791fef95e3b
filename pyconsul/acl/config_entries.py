"""Which rights config entries need, by their kind."""

from __future__ import annotations

from pyconsul.model.config_entry import INGRESS, INTENTIONS, TERMINATING

_OF_SERVICES = ("service-defaults", "service-resolver", "service-router", "service-splitter")
_SHOWN_WITH_SERVICE = (*_OF_SERVICES, INGRESS, TERMINATING)
_SHOWN_TO_ALL = ("mesh", "proxy-defaults", "sameness-group")


def right_to_read(kind: str) -> str:
    """The right that reading an entry of a kind needs, on the entry's name; empty if everybody may."""
    if kind == INTENTIONS:
        return "intention:read"
    if kind in _SHOWN_TO_ALL:
        return ""
    return "service:read" if kind in _SHOWN_WITH_SERVICE else "mesh:read"


def right_to_write(kind: str) -> str:
    """The right that writing an entry of a kind needs, on the entry's name."""
    if kind == INTENTIONS:
        return "intention:write"
    return "service:write" if kind in _OF_SERVICES else "mesh:write"

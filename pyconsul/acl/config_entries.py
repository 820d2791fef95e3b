"""The ACL permissions that are needed to read and write each kind of config entry."""

from pyconsul.model.config_entry import INGRESS, INTENTIONS, TERMINATING

_SERVICE_KINDS = ("service-defaults", "service-resolver", "service-router", "service-splitter")
_SERVICE_READ_KINDS = (*_SERVICE_KINDS, INGRESS, TERMINATING)
_PUBLIC_KINDS = ("mesh", "proxy-defaults", "sameness-group")


def read_permission(kind: str) -> str:
    """Returns the permission needed to read a config entry of this kind, or an empty string if none is needed.

    Service and intention permissions apply to the entry's name, whereas ``mesh:read`` is global.
    """
    if kind == INTENTIONS:
        return "intention:read"
    if kind in _PUBLIC_KINDS:
        return ""
    return "service:read" if kind in _SERVICE_READ_KINDS else "mesh:read"


def write_permission(kind: str) -> str:
    """Returns the permission needed to write a config entry of this kind.

    Service and intention permissions apply to the entry's name, whereas ``mesh:write`` is global.
    """
    if kind == INTENTIONS:
        return "intention:write"
    return "service:write" if kind in _SERVICE_KINDS else "mesh:write"

"""Which versions of Consul know which records."""

from __future__ import annotations

from pyconsul.model.config_fields import KINDS

Version = tuple[int, ...]

OLDEST = (1, 7)
"""Nothing is known of earlier versions."""
_TYPES_SINCE = {30: (1, 8), 31: (1, 9), 32: (1, 11), 33: (1, 11), 34: (1, 11), 35: (1, 13), 38: (1, 13), 40: (1, 13)}
_FIRST_TYPES = range(30)
_NEWEST = (1, 16)
_CONFIG_KINDS_SINCE = {
    (1, 7): "proxy-defaults service-defaults service-resolver service-router service-splitter",
    (1, 8): "ingress-gateway terminating-gateway",
    (1, 9): "service-intentions",
    (1, 10): "mesh",
    (1, 11): "exported-services",
    (1, 15): "api-gateway bound-api-gateway http-route inline-certificate tcp-route",
    _NEWEST: " ".join(KINDS),
}
NODE_IDENTITIES_SINCE = (1, 8, 1)
JWT_SINCE = (1, 8)


def config_kinds_of(version: Version) -> list[str]:
    """The kinds of config entries that this version of Consul knows."""
    known = {kind for since, names in _CONFIG_KINDS_SINCE.items() if version >= since for kind in names.split()}
    return sorted(known)


def knows_type(version: Version, kind: int) -> bool:
    """Whether this version of Consul restores records of a type."""
    return kind in _FIRST_TYPES or version >= _TYPES_SINCE.get(kind, _NEWEST)

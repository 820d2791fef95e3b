"""Compares what a user has declared for a network with the shared network that has its name."""

from __future__ import annotations

from collections.abc import Mapping

from pyconsul.docker_network.overlay.changes import is_unspecified
from pyconsul.docker_network.overlay.options import ENCRYPTED, MTU, is_encrypted
from pyconsul.docker_network.overlay.records import Network

SUBNET, IP_RANGE, GATEWAY, IPV6, SUBNET6, INTERNAL = "subnet", "ip_range", "gateway", "ipv6", "ipv6_subnet", "internal"

Declared = dict[str, str]
"""Values by setting. What the user has left to the pool or to the host is missing."""


def settings(network: Network) -> Declared:
    return {
        SUBNET: network.subnet,
        IP_RANGE: network.part,
        GATEWAY: network.gateway,
        IPV6: _text(bool(network.subnet6)),
        SUBNET6: network.subnet6,
        INTERNAL: _text(network.internal),
        ENCRYPTED: _text(is_encrypted(network)),
        MTU: network.options.get(MTU, "").lstrip("0"),
    }


def of_driver_call(declared: Network, chosen: Mapping[str, str]) -> Declared:
    """Without the option in ``chosen``, a host's ``-encrypt`` may have decided about encryption."""
    names = (IPV6, INTERNAL, MTU, *([ENCRYPTED] if ENCRYPTED in chosen else []))
    values = settings(declared)
    return {name: values[name] for name in names}


def refusal(declared: Declared, shared: Network, host: str) -> str:
    """The message for the user; "" if the declaration fits."""
    stored = settings(shared)
    differing = [name for name, value in declared.items() if not _fits(name, value, stored[name])]
    if not differing:
        return ""
    wanted, present = (", ".join(f"{name}={one[name] or 'none'}" for name in differing) for one in (declared, stored))
    return (
        f"the network {shared.name} was declared on {host} with {wanted}, but keeps {present}, because other hosts use "
        f"it. To change it, remove it on all hosts first (docker compose down). Or restore the setting, and run down "
        f"and up on {host}"
    )


def _fits(name: str, value: str, stored: str) -> bool:
    if name in (SUBNET, SUBNET6) and is_unspecified(value):
        return value.partition("/")[2] in ("0", stored.partition("/")[2])
    return value == stored


def _text(value: bool) -> str:
    return "true" if value else "false"

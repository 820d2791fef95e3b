"""Compares the settings that a user requests for a network with those of the existing shared network.

A shared network keeps its settings while a container runs in it. The messages here explain that rule to users.
"""

from collections.abc import Mapping

from pyconsul.docker_network.overlay.changes import is_unspecified
from pyconsul.docker_network.overlay.compose import is_from_compose
from pyconsul.docker_network.overlay.options import ENCRYPTED, MTU, chosen_mtu, is_encrypted
from pyconsul.docker_network.overlay.records import Network

SUBNET, IP_RANGE, GATEWAY, IPV6, INTERNAL = "subnet", "ip_range", "gateway", "ipv6", "internal"

_KEEPS = "keeps its settings (encrypted, internal, subnet, MTU) while a container runs in it on any host"
RULE = f"A network {_KEEPS}. To change them, stop its containers on all hosts, then remove it and create it again"
COMPOSE_RULE = (
    f"A Compose network {_KEEPS}, even if the Compose file declares other ones. To change them, stop its containers on "
    "all hosts, then run docker compose down and up on a host whose file declares it"
)

Declared = dict[str, str]
"""The values that a user has given for a network, by setting.

Values from the pool or the host's defaults are omitted.
"""


def rule_for(network: Network) -> str:
    """Returns the message that explains that a network in use keeps its settings, and how to change them."""
    return COMPOSE_RULE if is_from_compose(network) else RULE


def how_to_keep(network: Network) -> str:
    """Returns the remedy for a failed ``up`` whose user does not want to change the network."""
    return f"To keep them, restore the file, or declare only external: true and name: {network.name}, and run up again"


def of_driver_call(declared: Network, chosen: Mapping[str, str]) -> Declared:
    """Returns the user's settings that Docker's ``CreateNetwork`` call carries: IPv6, internal, MTU and encryption.

    Encryption is included only if it is among the ``chosen`` options, since it may otherwise come from the host's
    ``-encrypt`` flag.
    """
    names = (IPV6, INTERNAL, MTU, *([ENCRYPTED] if ENCRYPTED in chosen else []))
    values = _settings(declared)
    return {name: values[name] for name in names}


def refusal(declared: Declared, shared: Network, host: str) -> str:
    """Returns a message on how the requested settings differ from the shared network's, or "" if they match."""
    stored = _settings(shared)
    differing = [name for name, value in declared.items() if not _fits(name, value, stored[name])]
    if not differing:
        return ""
    wanted, present = (", ".join(f"{name}={one[name] or 'none'}" for name in differing) for one in (declared, stored))
    return (
        f"the network {shared.name} was declared on {host} with {wanted}, but keeps {present}, because other hosts use "
        f"it. {rule_for(shared)}. To keep the network as it is, restore the setting, and run down and up on {host}"
    )


def _settings(network: Network) -> Declared:
    return {
        SUBNET: network.subnet,
        IP_RANGE: network.part,
        GATEWAY: network.gateway,
        IPV6: _text(bool(network.subnet6)),
        INTERNAL: _text(network.internal),
        ENCRYPTED: _text(is_encrypted(network)),
        MTU: chosen_mtu(network),
    }


def _fits(name: str, value: str, stored: str) -> bool:
    if name == SUBNET and is_unspecified(value):
        return value.partition("/")[2] in ("0", stored.partition("/")[2])
    return value == stored


def _text(value: bool) -> str:
    return "true" if value else "false"

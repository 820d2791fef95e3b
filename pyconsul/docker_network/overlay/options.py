"""The driver options of a network (``docker network create -o``), with the meaning of Docker's overlay driver."""

from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.records import Network

ENCRYPTED = "encrypted"
MTU = "com.docker.network.driver.mtu"
"""The option that gives the MTU of the path between the hosts. The containers' MTU is smaller by ``overhead``."""
VXLAN_OVERHEAD = 50
WIREGUARD_OVERHEAD = 80
"""The bytes that WireGuard adds to a packet in the worst case, which is over IPv6."""
MTU_MIN, MTU_MIN_IPV6, MTU_MAX = 68, 1280, 65535


def is_encrypted(network: Network) -> bool:
    """Returns whether the network is encrypted. A bare ``-o encrypted`` has an empty value, which counts as true."""
    return network.options.get(ENCRYPTED, "false").lower() != "false"


def overhead(network: Network) -> int:
    """Returns the number of bytes that encapsulation adds to each packet of a container."""
    return VXLAN_OVERHEAD + (WIREGUARD_OVERHEAD if is_encrypted(network) else 0)


def chosen_mtu(network: Network) -> str:
    """Returns the MTU option's value, or "" if it is missing or 0, in which case each host's interface sets the MTU."""
    return network.options.get(MTU, "").lstrip("0")


def path_mtu(network: Network) -> int:
    """Returns the size of the largest packet that the network may send between hosts, if their interfaces allow it."""
    return int(network.options.get(MTU, "0")) or MTU_MAX


def check_options(network: Network) -> None:
    """Validates a network's driver options. Raises Refused for an unknown option or an invalid MTU."""
    unknown = set(network.options) - {ENCRYPTED, MTU}
    if unknown:
        raise Refused(f"pyconsul networks have no option {', '.join(sorted(unknown))}, only {ENCRYPTED} and {MTU}")
    text = network.options.get(MTU, "0")
    least = (MTU_MIN_IPV6 if network.subnet6 else MTU_MIN) + overhead(network)
    if not (text.isascii() and text.isdigit() and len(text) < 10 and least <= path_mtu(network) <= MTU_MAX):
        saving = f". With encrypted=false, the least is {least - WIREGUARD_OVERHEAD}" if is_encrypted(network) else ""
        raise Refused(f"{MTU}={text} is no MTU for this network: use a number from {least} to {MTU_MAX}{saving}")


def check_room_for_ipv6(network: Network, interface_mtu: int) -> None:
    """Raises Refused if a host's interface leaves the network's containers a smaller MTU than IPv6 needs."""
    if interface_mtu < (least := MTU_MIN_IPV6 + overhead(network)):
        saving = f", or with encrypted=false, which needs {least - WIREGUARD_OVERHEAD}" if is_encrypted(network) else ""
        raise Refused(
            f"IPv6 in this network needs an MTU of {least} between the hosts, but this host's interface has "
            f"{interface_mtu}: create the network without IPv6{saving}"
        )

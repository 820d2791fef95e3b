"""Chooses the address and the port at which clients on other hosts reach a container's service."""

from collections.abc import Iterable
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.compose import COMPOSE_PROJECT
from pyconsul.docker_network.services.core.inspection import InspectedContainer, InspectedNetwork
from pyconsul.docker_network.services.core.labels import SERVICE_PREFIX, DeclaredService

HOST = "host"
ANY = "0.0.0.0"
"""The address of a socket that listens on all addresses."""
GATEWAY_BRIDGE = "docker_gwbridge"
"""The bridge that connects the containers of shared networks to their host. Their inspection does not show it."""


class ServiceLocation(NamedTuple):
    """Where clients reach a service. An empty address means that of the node, in all fields.

    - ``network`` is a network's name, or HOST.
    - ``inner`` has the addresses inside the container at which their packets may arrive.
    - ``probed`` is an address at which the host itself reaches ``port``. It is None if there is none.
    """

    network: str
    address: str
    port: int
    inner: tuple[str, ...]
    probed: str | None


class HostNetworks:
    """The networks of this host's Docker Engine.

    ``shared_driver`` is the name of the plugin's driver. ``gateway`` is the inspection of GATEWAY_BRIDGE, if it exists.
    """

    def __init__(
        self, networks: Iterable[InspectedNetwork], shared_driver: str, gateway: InspectedNetwork | None
    ) -> None:
        self._by_name = {network.name: network for network in networks}
        self._shared_driver = shared_driver
        self._gateway_members = (gateway and gateway.containers) or {}
        bridges = [network for network in self._by_name.values() if network.driver == "bridge"]
        pools = [pool.subnet for bridge in bridges for pool in bridge.ipam.config or ()]
        self._bridge_subnets = [ip_network(subnet, strict=False) for subnet in pools if subnet]

    def locate(self, service: DeclaredService, container: InspectedContainer) -> list[ServiceLocation]:
        """Returns a service's location, or one in each shared network if there are several and no label chooses.

        Raises Refused, with the cause and the remedy, if other hosts could not reach the service.
        """
        if container.host_config.network_mode.startswith("container:"):
            raise Refused("it uses the network of another container: move the labels to that one")
        addresses = self._addresses(container)
        local = self._local_addresses(container)
        if service.network:
            chosen = [] if service.network == HOST else [self._named_network(service, container)]
        else:
            chosen = sorted(name for name in addresses if self._by_name[name].driver == self._shared_driver)
        if chosen:
            probed = local[0] if local else None
            return [
                ServiceLocation(name, addresses[name], service.port.number, (addresses[name],), probed)
                for name in chosen
            ]
        if container.host_config.network_mode == HOST:
            return [ServiceLocation(HOST, "", service.port.number, ("",), "")]
        address, port = self._published(service, container)
        return [ServiceLocation(HOST, address, port, local, address)]

    def _addresses(self, container: InspectedContainer) -> dict[str, str]:
        """Returns a container's IPv4 addresses, by the name of the network."""
        attachments = (container.network_settings.networks or {}).items()
        return {name: one.address for name, one in attachments if one.address and name in self._by_name}

    def _local_addresses(self, container: InspectedContainer) -> tuple[str, ...]:
        """Returns the addresses at which the host reaches a container. They mean other containers on other hosts."""
        member = self._gateway_members.get(container.id)
        found = [member.address_with_prefix.partition("/")[0] if member else ""]
        for name, address in self._addresses(container).items():
            if self._by_name[name].driver == "bridge" and not self._by_name[name].internal:
                found.append(address)
        return tuple(filter(None, found))

    def _named_network(self, service: DeclaredService, container: InspectedContainer) -> str:
        """Returns the network that the label names in full, or without Compose's prefix. Raises Refused."""
        attached = self._addresses(container)
        usable = [name for name in attached if self._by_name[name].driver != "bridge"]
        remedy = f"set the label {network_label(service)} to {' or '.join([*usable, HOST])}"
        for name in (service.network, f"{container.labels.get(COMPOSE_PROJECT)}_{service.network}"):
            if name in usable:
                return name
            if name in attached:
                raise Refused(f"on other hosts, its address in {name} leads to other containers: {remedy}")
        raise Refused(f"it has no address in the network {service.network!r}: {remedy}")

    def _published(self, service: DeclaredService, container: InspectedContainer) -> tuple[str, int]:
        """Returns the host's address and port at which a service's port is published. Raises Refused."""
        for published in (container.network_settings.ports or {}).get(str(service.port)) or ():
            address = ip_address(published.host_ip or ANY)
            is_local = address.is_loopback or any(address in subnet for subnet in self._bridge_subnets)
            if address.version == 4 and not is_local and published.host_port.isdecimal():
                return "" if address.is_unspecified else str(address), int(published.host_port)
        other_way = f"remove the label {network_label(service)} to use" if service.network else "use"
        raise Refused(
            wrong_port_remedy(service, container)
            or f"other hosts cannot reach its port {service.port}: publish it on an IPv4 address that they reach, or "
            f"{other_way} a shared network"
        )


def network_label(service: DeclaredService) -> str:
    return f"{SERVICE_PREFIX}{service.name}.network"


def wrong_port_remedy(service: DeclaredService, container: InspectedContainer) -> str:
    """Returns cause and remedy if the label has the host's number of another published port, and otherwise ""."""
    for inner, published in (container.network_settings.ports or {}).items():
        outer = {f"{one.host_port}/{inner.partition('/')[2]}" for one in published or ()}
        if inner != str(service.port) and str(service.port) in outer:
            return (
                f"{service.port.number} is the port on the host: set the label {SERVICE_PREFIX}{service.name} to the "
                f"port inside the container, {inner.removesuffix('/tcp')}"
            )
    return ""

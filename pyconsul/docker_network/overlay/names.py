"""Resolves container names across hosts, by the rules of Docker's embedded DNS."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple
from zlib import crc32

from pyconsul.docker_network.overlay.records import ContainerEndpoint, Network
from pyconsul.docker_network.overlay.view import View


class Holder(NamedTuple):
    """The container that has an address as of the store's ``index``, by the checksums of its names."""

    vni: int
    address: str
    modify_index: int
    checksums: list[int]


def in_lookup_order(networks: Iterable[Network], priority: Callable[[Network], int]) -> list[Network]:
    """A container's networks, as Docker asks them for a name. ``priority``: its ``gw-priority`` in one."""
    return sorted(networks, key=lambda network: (-priority(network), network.internal, network.name))


class Directory:
    """Answers for the container that has the address ``client`` in network ``vni``, from all of its networks.

    ``answers_pings``: whether the host at an address does. ``view``: the last known state, which may be old.
    ``sandboxes``: of this host's containers, by VNI and address. They tell which endpoints belong to one container
    before it starts; the store does so only afterwards. ``priorities``: by network and container.
    """

    def __init__(self, answers_pings: Callable[[str], bool]) -> None:
        self._answers_pings = answers_pings
        self.view = View(())
        self.sandboxes: dict[tuple[int, str], str] = {}
        self.priorities: Mapping[tuple[str, str], int] = {}
        self._corrected = self.view
        self._holders: dict[tuple[int, str], list[int]] = {}

    def holders(self, host: str) -> list[Holder]:
        """The containers of a host, for those hosts that cannot read the store."""
        return [
            Holder(vni, address, self.view.index_of_endpoints(vni), list(map(_checksum, one.names)))
            for vni, endpoints in self.view.endpoints.items()
            for address, one in endpoints.by_address.items()
            if one.host == host and one.names
        ]

    def correct(self, holders: Iterable[Holder]) -> None:
        """Until the next view, an address loses the names that a newer holder does not have. It gains none."""
        if self._corrected is not self.view:
            self._corrected, self._holders = self.view, {}
        for vni, address, modify_index, checksums in holders:
            if address in self.view.addresses(vni) and modify_index > self.view.index_of_endpoints(vni):
                self._holders[vni, address] = checksums

    def find_addresses(self, vni: int, client: str, name: str) -> list[str] | None:
        """From the first network that has the name; None if none has. It may end with a dot and a network's name."""
        wanted, networks = name.lower(), self._networks_of(vni, client)
        qualified = sorted(networks, key=lambda network: len(network.name))
        candidates = [(wanted, network.vni) for network in networks]
        candidates += [(wanted.removesuffix(f".{network.name.lower()}"), network.vni) for network in qualified]
        for short, number in dict.fromkeys(candidates):
            endpoints = self.view.addresses(number).items()
            if found := [at for at, one in endpoints if short in one.names and self._holds(number, at, one, short)]:
                return found
        return None

    def is_undecided(self, vni: int, client: str, name: str) -> bool:
        """Whether the name has other containers in each of two networks, and the client is too new for its priorities
        to be known.
        """
        if (own := self.view.addresses(vni).get(client)) and own.container:
            return False
        holders = {
            frozenset(one.container for one in self.view.addresses(network.vni).values() if name.lower() in one.names)
            for network in self._networks_of(vni, client)
        }
        return len(holders - {frozenset()}) > 1

    def find_name(self, vni: int, client: str, address: str) -> str | None:
        """A reverse lookup: ``CONTAINER.NETWORK``. None: unknown address."""
        for network in self._networks_of(vni, client):
            endpoint = self.view.addresses(network.vni).get(address)
            if endpoint is not None and endpoint.names:
                name = next((name for name in endpoint.names if name != endpoint.container), endpoint.container)
                if self._holds(network.vni, address, endpoint, name):
                    return f"{name}.{network.name}"
        return None

    def may_resolve_external(self, vni: int, client: str) -> bool:
        """A container with only internal networks may not: it could leak data through DNS."""
        return any(network.name and not network.internal for network in self._networks_of(vni, client))

    def _holds(self, vni: int, address: str, endpoint: ContainerEndpoint, name: str) -> bool:
        checksums = self._holders.get((vni, address)) if self._corrected is self.view else None
        return self._is_alive(endpoint.host) and (checksums is None or _checksum(name) in checksums)

    def _is_alive(self, host: str) -> bool:
        view = self.view
        return bool(view.sessions.get(host)) or (
            view.is_current(host) and self._answers_pings(view.hosts[host].address)
        )

    def _networks_of(self, vni: int, client: str) -> list[Network]:
        endpoints = self.view.endpoints
        if vni not in endpoints:
            return []
        sandbox, own = self.sandboxes.get((vni, client)), endpoints[vni].by_address.get(client)
        joined = {vni, *(number for (number, _), other in self.sandboxes.items() if other == sandbox)}
        networks = [
            self.view.networks[number]
            for number, all_ in endpoints.items()
            if number in joined or (own and own.container and any(_same(own, one) for one in all_.by_address.values()))
        ]
        return in_lookup_order(networks, lambda one: self.priorities.get((one.name, own.container if own else ""), 0))


def _checksum(name: str) -> int:
    return crc32(name.encode())


def _same(one: ContainerEndpoint, other: ContainerEndpoint) -> bool:
    return (one.host, one.container) == (other.host, other.container)

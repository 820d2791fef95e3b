"""Resolves container names across hosts, by the rules of Docker's embedded DNS."""

from __future__ import annotations

from collections.abc import Callable

from pyconsul.docker_network.overlay.records import ContainerEndpoint
from pyconsul.docker_network.overlay.view import View


class Directory:
    """Answers for the container that has the address ``client`` in network ``vni``, from all of its networks.

    ``answers_pings``: whether the host at an address does. ``view``: the last known state, which may be old.
    ``sandboxes``: of this host's containers, by VNI and address. They tell which endpoints belong to one container
    before it starts; the store does so only afterwards.
    """

    def __init__(self, answers_pings: Callable[[str], bool]) -> None:
        self._answers_pings = answers_pings
        self.view = View(())
        self.sandboxes: dict[tuple[int, str], str] = {}

    def find_addresses(self, vni: int, client: str, name: str) -> list[str] | None:
        """None: unknown name. ``name`` may end with a dot and a network's name."""
        wanted = name.lower()
        found = []
        for number in self._networks_of(vni, client):
            suffix = f".{self.view.networks[number].name.lower()}"
            for address, endpoint in self.view.endpoints[number].by_address.items():
                is_meant = wanted in endpoint.names or wanted.removesuffix(suffix) in endpoint.names
                if is_meant and self._is_alive(endpoint.host):
                    found.append(address)
        return found or None

    def find_name(self, vni: int, client: str, address: str) -> str | None:
        """A reverse lookup: ``CONTAINER.NETWORK``. None: unknown address."""
        for number in self._networks_of(vni, client):
            endpoint = self.view.endpoints[number].by_address.get(address)
            if endpoint is not None and endpoint.names and self._is_alive(endpoint.host):
                name = next((name for name in endpoint.names if name != endpoint.container), endpoint.container)
                return f"{name}.{self.view.networks[number].name}"
        return None

    def may_resolve_external(self, vni: int, client: str) -> bool:
        """A container with only internal networks may not: it could leak data through DNS."""
        networks = [self.view.networks[number] for number in self._networks_of(vni, client)]
        return any(network.name and not network.internal for network in networks)

    def _is_alive(self, host: str) -> bool:
        view = self.view
        return bool(view.sessions.get(host)) or (
            view.is_current(host) and self._answers_pings(view.hosts[host].address)
        )

    def _networks_of(self, vni: int, client: str) -> list[int]:
        endpoints = self.view.endpoints
        if vni not in endpoints:
            return []
        sandbox, own = self.sandboxes.get((vni, client)), endpoints[vni].by_address.get(client)
        joined = {vni, *(number for (number, _), other in self.sandboxes.items() if other == sandbox)}
        return [
            number
            for number, all_ in endpoints.items()
            if number in joined or (own and own.container and any(_same(own, one) for one in all_.by_address.values()))
        ]


def _same(one: ContainerEndpoint, other: ContainerEndpoint) -> bool:
    return (one.host, one.container) == (other.host, other.container)

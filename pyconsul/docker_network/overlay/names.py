"""Resolves container names across hosts, by the rules of Docker's embedded DNS."""

from __future__ import annotations

from pyconsul.docker_network.overlay.records import ContainerEndpoint
from pyconsul.docker_network.overlay.view import View


def find_addresses(view: View, vni: int, client: str, name: str) -> list[str] | None:
    """Looks in all networks of the container that has the address ``client`` in network ``vni``. None: unknown name.

    ``name`` may end with a dot and a network's name. Containers of dead hosts are not found.
    """
    wanted = name.lower()
    found = []
    for number in _networks_of(view, vni, client):
        suffix = f".{view.networks[number].name.lower()}"
        for address, endpoint in view.endpoints[number].by_address.items():
            is_meant = wanted in endpoint.names or wanted.removesuffix(suffix) in endpoint.names
            if is_meant and view.sessions.get(endpoint.host):
                found.append(address)
    return found or None


def may_resolve_external(view: View, vni: int, client: str) -> bool:
    """Whether a container may resolve external names. One with only internal networks may not: it could leak data
    through DNS.
    """
    networks = [view.networks[number] for number in _networks_of(view, vni, client)]
    return any(network.name and not network.internal for network in networks)


def _networks_of(view: View, vni: int, client: str) -> list[int]:
    if vni not in view.endpoints:
        return []
    own = view.endpoints[vni].by_address.get(client)
    if own is None or not own.container:
        return [vni]  # it has only just started
    return [
        number for number, all_ in view.endpoints.items() if any(_same(own, one) for one in all_.by_address.values())
    ]


def _same(one: ContainerEndpoint, other: ContainerEndpoint) -> bool:
    return (one.host, one.container) == (other.host, other.container)

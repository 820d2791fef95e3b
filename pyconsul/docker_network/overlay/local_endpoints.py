"""Tracks the endpoints of this host's containers, from Docker's ``CreateEndpoint`` to its ``DeleteEndpoint``."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from pyconsul.docker_network.overlay.allocations import Address, Allocations


@dataclass
class LocalEndpoint:
    """A container's interface in one network.

    ``addresses`` has its IPv4 address and any IPv6 address. From the join on, ``sandbox`` is the container's network
    namespace, and ``route_bits`` is the prefix length of the endpoint's route to the DNS server.
    """

    addresses: list[Address] = field(default_factory=list)
    sandbox: str = ""
    route_bits: int = 0


class LocalEndpoints:
    """The endpoints that Docker has created or joined since this process started, by their IDs.

    Docker requests and releases addresses without naming an endpoint, so an allocation begins before its endpoint and
    outlasts it.
    """

    def __init__(self, allocations: Allocations) -> None:
        self._allocations = allocations
        self._by_id: dict[str, LocalEndpoint] = {}

    def create(self, endpoint_id: str, addresses: Iterable[Address]) -> None:
        """Attaches allocated addresses to a new endpoint. After a PluginRestartedError, call ``delete``."""
        endpoint = self._by_id[endpoint_id] = LocalEndpoint()
        for address in addresses:
            self._allocations.attach(address)
            endpoint.addresses.append(address)

    def join(self, endpoint_id: str, sandbox: str, taken_bits: Iterable[int]) -> int:
        """Puts an endpoint into a sandbox, and returns the prefix length for its route to the DNS server.

        The length differs from those of the sandbox's other endpoints, and from ``taken_bits``.
        """
        taken = {*taken_bits, *(one.route_bits for one in self._in_sandbox(sandbox))}
        endpoint = self._by_id.setdefault(endpoint_id, LocalEndpoint())  # An earlier process may have created it.
        endpoint.sandbox, endpoint.route_bits = sandbox, next(bits for bits in range(32, 0, -1) if bits not in taken)
        return endpoint.route_bits

    def delete(self, endpoint_id: str) -> None:
        if endpoint := self._by_id.pop(endpoint_id, None):
            for address in endpoint.addresses:
                self._allocations.detach(address)

    def joined_networks(self, address: Address) -> set[int]:
        """Returns the VNIs of the networks that the container with this address has joined, even before it starts."""
        # The newest endpoint counts, since an engine that has crashed may never delete an older one with the address.
        sandbox = next((one.sandbox for one in reversed(self._by_id.values()) if address in one.addresses), "")
        return {vni for one in self._in_sandbox(sandbox) for vni, _ in one.addresses} if sandbox else set()

    def _in_sandbox(self, sandbox: str) -> list[LocalEndpoint]:
        return [one for one in self._by_id.values() if one.sandbox == sandbox]

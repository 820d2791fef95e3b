"""Tracks the addresses that the store still gives to this host, so that a crashed container can restart without it.

During an outage of the store, the release of a crashed container's address fails too. No other host can then get that
address, and the other hosts still resolve the container's names to it.
"""

from collections.abc import Iterable, Mapping
from ipaddress import ip_address, ip_network

from pyconsul.docker_network.overlay.allocations import Address


class HeldAddresses:
    """The stored addresses of this host's containers, for as long as no write that frees them has been computed."""

    def __init__(self) -> None:
        self._owners: dict[Address, str] = {}
        """The short ID of each address's container."""
        self._released: set[Address] = set()
        self._freed: set[Address] = set()
        """The addresses that were given up since the current reconciliation began, whose list may still have them."""

    def reconciliation_began(self) -> None:
        self._freed.clear()

    def confirm(self, owners: Mapping[Address, str]) -> None:
        """Records the running containers whose addresses the current reconciliation has found in the store."""
        self._owners = {address: owner for address, owner in owners.items() if address not in self._freed}
        self._released &= self._owners.keys()

    def give_up(self, addresses: Iterable[Address]) -> None:
        """Forgets addresses. Call it before a write that frees them is sent, since its outcome may stay unknown."""
        for address in addresses:
            self._owners.pop(address, None)
            self._released.discard(address)
            self._freed.add(address)

    def engine_started(self) -> None:
        """Forgets all addresses, since a starting engine cannot be asked which container it is starting."""
        self.give_up(list(self._owners))

    def release(self, address: Address) -> None:
        """Records that a container has left its address."""
        if address in self._owners:
            self._released.add(address)

    def released(self, vni: int, is_ipv6: bool) -> dict[str, Address]:
        """Returns the addresses of one family that containers have left in a network, by the container's short ID."""
        return {self._owners[one]: one for one in self._released if one[0] == vni and (":" in one[1]) == is_ipv6}

    def take(self, address: Address) -> None:
        """Records that a container has its address again."""
        self._released.remove(address)

    def network_of(self, subnet: str) -> int | None:
        """Returns the VNI of the network with this subnet, if one of the addresses is in it."""
        addresses = ip_network(subnet)
        return next((vni for vni, address in self._owners if ip_address(address) in addresses), None)

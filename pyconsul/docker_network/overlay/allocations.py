"""Tracks the container addresses that this process has allocated, so that a fresh one is not mistaken for a leak."""

from enum import Enum, auto

from pyconsul.docker_network.overlay.changes import PluginRestartedError

Address = tuple[int, str]
"""A container's address, as (VNI of the network, IP address)."""


class AllocationState(Enum):
    """The stage that an address has reached on its way from allocation to use by a container.

    Every state but SETTLED is *pending*: Docker may not list the container yet, so the address does not count as
    leaked.
    """

    REQUESTED = auto()
    """The address is chosen, but not yet committed to the KV store."""
    ALLOCATED = auto()
    """The address is committed to the KV store, but no interface has it."""
    ATTACHED = auto()
    """A container's interface has the address."""
    SETTLED = auto()
    """An interface has had the address for long enough that Docker lists its container."""


class Allocations:
    def __init__(self) -> None:
        self._states: dict[Address, AllocationState] = {}
        self._old: set[Address] = set()

    def add(self, address: Address) -> None:
        self._states[address] = AllocationState.REQUESTED
        self._old.discard(address)

    def discard(self, address: Address) -> None:
        self._states.pop(address, None)

    def commit(self, address: Address) -> None:
        if self._states.get(address) is AllocationState.REQUESTED:
            self._states[address] = AllocationState.ALLOCATED

    def attach(self, address: Address) -> None:
        """Marks an allocated address as attached. Call this just before an interface gets the address.

        Each allocation serves one interface, and must have been made by this process; otherwise PluginRestartedError is
        raised. An address that an earlier process allocated may have been freed and allocated again since.
        """
        if self._states.get(address) is not AllocationState.ALLOCATED:
            raise PluginRestartedError
        self._states[address] = AllocationState.ATTACHED

    def detach(self, address: Address) -> None:
        """Records that the interface with this address was deleted, or could not be created."""
        if self._states.get(address) is AllocationState.ATTACHED:
            self._states[address] = AllocationState.ALLOCATED
        elif self._states.get(address) is AllocationState.SETTLED:
            del self._states[address]

    def is_attached(self, address: Address) -> bool:
        return self._states.get(address) in (AllocationState.ATTACHED, AllocationState.SETTLED)

    def is_pending(self, address: Address) -> bool:
        return self._states.get(address, AllocationState.SETTLED) is not AllocationState.SETTLED

    def pending(self) -> set[Address]:
        return set(filter(self.is_pending, self._states))

    def age(self) -> None:
        """Ends the grace period of the addresses that were already pending at the last call. Call it every few minutes.

        Attached addresses become SETTLED. The others are forgotten, so that they count as leaked. Such a leak occurs
        when Docker gets no IPv6 address for a container, because it then does not release the IPv4 address.
        """
        for address in self._old:
            if self.is_attached(address):
                self._states[address] = AllocationState.SETTLED
            else:
                self.discard(address)
        self._old = self.pending()

    def engine_started(self) -> None:
        """Ends the grace period of all pending addresses, since the Docker process that requested them is gone."""
        self._old = self.pending()
        self.age()

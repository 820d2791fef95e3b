"""The states of the addresses that this process has allocated for its engine."""

from __future__ import annotations

from enum import Enum, auto

from pyconsul.docker_network.overlay.changes import PluginRestartedError

Address = tuple[int, str]
"""With its network's VNI."""


class AllocationState(Enum):
    """All but the last are pending: the engine may not list their container yet, so they do not count as leaked."""

    REQUESTED = auto()
    """Chosen, but not yet committed."""
    ALLOCATED = auto()
    """Committed, and without an interface."""
    ATTACHED = auto()
    """An interface has it."""
    SETTLED = auto()
    """An interface has had it for so long that the engine lists its container."""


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
        """Call it just before an interface gets the address. Each allocation of this process serves one interface:
        what an earlier process allocated may have been freed and allocated again.
        """
        if self._states.get(address) is not AllocationState.ALLOCATED:
            raise PluginRestartedError
        self._states[address] = AllocationState.ATTACHED

    def detach(self, address: Address) -> None:
        """The interface is gone, or could not be made."""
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
        """Call it every few minutes. An address allocated before the last call and still unused counts as leaked.

        An engine that gets no IPv6 address for a container does not release the IPv4 address.
        """
        for address in self._old:
            if self.is_attached(address):
                self._states[address] = AllocationState.SETTLED
            else:
                self.discard(address)
        self._old = self.pending()

    def engine_started(self) -> None:
        """Nothing of the previous engine is pending any more."""
        self._old = self.pending()
        self.age()

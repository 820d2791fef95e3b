"""The state of each network in this host's Docker Engine, as far as the plugin knows it.

A reconciliation compares the engine's list of networks with the store. That list alone would mislead it, because users
create and remove networks meanwhile: the engine lists a network only after the last driver call of its creation, and
stops listing it some time before it reports the removal by the call ``DeleteNetwork``. The states distinguish these
cases from a network that is really missing. A network is identified by its VXLAN network identifier (VNI).
"""

from collections.abc import Iterable, Mapping
from enum import Enum, auto


class NetworkState(Enum):
    """Where a network stands on this host. A reconciliation creates only one that is ABSENT."""

    ABSENT = auto()
    """The engine is not known to have the network. Every network begins in this state."""
    RESERVED = auto()
    """A user is creating the network here. It has its VNI and subnet, but the engine does not list it yet."""
    PRESENT = auto()
    """The engine has the network."""
    VANISHED = auto()
    """The engine has stopped listing the network, and is expected to report its removal."""
    REMOVING = auto()
    """The engine has reported the removal. The plugin is deleting the network from the store, or bringing it back."""
    JUST_CREATED = auto()
    """The plugin created the network after the latest reconciliation began.

    The list that this reconciliation got from the engine may still lack the network.
    """
    JUST_REMOVED = auto()
    """The network was removed from the engine after the latest reconciliation began.

    The list that this reconciliation got from the engine may still include the network.
    """


class NetworkEvent(Enum):
    """What changes the state of a network."""

    RESERVATION_MADE = auto()
    """The plugin has chosen the VNI for a network that a user is creating."""
    RESERVATION_DROPPED = auto()
    """The reservation has failed, or the engine has released its subnet, or has restarted."""
    RECONCILIATION_BEGAN = auto()
    """A reconciliation is about to ask the engine for its list, which will show all changes made so far."""
    LISTED = auto()
    """The engine's list has the network."""
    NOT_LISTED = auto()
    """The engine's list lacks the network."""
    REPORT_LOST = auto()
    """The reconciliation has stopped waiting for the engine to report the removal."""
    REMOVAL_BEGAN = auto()
    """The engine reports the removal of the network, by a driver call."""
    REMOVAL_ENDED = auto()
    """The plugin has dealt with the removal, or has failed to."""
    CREATED = auto()
    """The engine has created the network at the plugin's request."""


FROM_ANY_STATE: Mapping[NetworkEvent, NetworkState] = {
    NetworkEvent.RESERVATION_MADE: NetworkState.RESERVED,
    NetworkEvent.REMOVAL_BEGAN: NetworkState.REMOVING,
    NetworkEvent.CREATED: NetworkState.JUST_CREATED,
}
"""The next state after the events whose effect does not depend on the current state."""

TRANSITIONS: Mapping[tuple[NetworkState, NetworkEvent], NetworkState] = {
    (NetworkState.ABSENT, NetworkEvent.LISTED): NetworkState.PRESENT,
    (NetworkState.RESERVED, NetworkEvent.LISTED): NetworkState.PRESENT,
    (NetworkState.RESERVED, NetworkEvent.RESERVATION_DROPPED): NetworkState.ABSENT,
    (NetworkState.PRESENT, NetworkEvent.NOT_LISTED): NetworkState.VANISHED,
    (NetworkState.VANISHED, NetworkEvent.REPORT_LOST): NetworkState.ABSENT,
    (NetworkState.REMOVING, NetworkEvent.REMOVAL_ENDED): NetworkState.JUST_REMOVED,
    (NetworkState.JUST_CREATED, NetworkEvent.RECONCILIATION_BEGAN): NetworkState.PRESENT,
    (NetworkState.JUST_REMOVED, NetworkEvent.RECONCILIATION_BEGAN): NetworkState.ABSENT,
    **{(state, event): after for event, after in FROM_ANY_STATE.items() for state in NetworkState},
}
"""The next state, by the current state and the event. Any other event leaves the state as it is."""


class NetworkStates:
    """The states of all networks, by VNI. They change only by ``TRANSITIONS``."""

    def __init__(self) -> None:
        self._states: dict[int, NetworkState] = {}
        """Omits the networks that are ABSENT, so that removed ones take no memory."""
        self.has_list = False
        """Whether the engine has listed its networks yet. Until it has, the networks that it has are ABSENT too."""

    def __getitem__(self, vni: int) -> NetworkState:
        return self._states.get(vni, NetworkState.ABSENT)

    def reserved(self) -> set[int]:
        """The VNIs of the networks that users are creating on this host."""
        return {vni for vni, state in self._states.items() if state is NetworkState.RESERVED}

    def present(self) -> set[int]:
        """The VNIs of the networks that the engine has, as far as known."""
        return {
            vni for vni, state in self._states.items() if state in (NetworkState.PRESENT, NetworkState.JUST_CREATED)
        }

    def apply(self, event: NetworkEvent, vni: int) -> None:
        state = self._states.pop(vni, NetworkState.ABSENT)
        state = TRANSITIONS.get((state, event), state)
        if state is not NetworkState.ABSENT:
            self._states[vni] = state

    def apply_to_all(self, event: NetworkEvent) -> None:
        """Applies the event to every network that is not ABSENT."""
        for vni in list(self._states):
            self.apply(event, vni)

    def apply_list(self, listed: Iterable[int]) -> None:
        """Applies the engine's list of networks: LISTED to the VNIs in it, and NOT_LISTED to all others."""
        vnis, self.has_list = set(listed), True
        for vni in vnis | self._states.keys():
            self.apply(NetworkEvent.LISTED if vni in vnis else NetworkEvent.NOT_LISTED, vni)

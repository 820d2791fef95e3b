"""What the controller needs of the store, the engine, the kernel and the event loop."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import NamedTuple, Protocol

from pyconsul.docker.damage import RepairWrite
from pyconsul.docker_network.overlay.changes import Container
from pyconsul.docker_network.overlay.records import Network
from pyconsul.docker_network.overlay.view import View
from pyconsul.errors import PyconsulError

Sleep = Callable[[float], Awaitable[None]]
"""Waits for so many seconds."""
Attached = Callable[[int], Awaitable[Collection[str] | None]]
"""The addresses that this host's interfaces in a network have, by the kernel and not the engine. None: not known."""


class EngineError(PyconsulError):
    """The engine rejected a request, or cannot be reached."""


class EngineUnreachableError(EngineError):
    """The engine cannot be reached."""


class LocalNetwork(NamedTuple):
    """A shared network as this host's engine has it. ``endpoints``: the running containers, by address."""

    network: Network
    endpoints: dict[str, Container]


class OverlayStore(Protocol):
    async def read(self) -> View:
        """A linearizable read. Also raises RetryError if it lacks this host's record, as when ACLs filter it."""

    async def commit(self, transaction: Sequence[RepairWrite]) -> bool:
        """False: a key has changed, and nothing was written. Raises RetryError if the outcome is unknown."""


class Engine(Protocol):
    """Raises EngineError."""

    async def networks(self, view: View) -> list[LocalNetwork]:
        """``view``: to identify networks that this host has no record of."""

    async def network(self, vni: int) -> Network | None:
        """From this host's records, once it has a name. An engine that is starting its containers does not reply
        yet.
        """

    async def make(self, network: Network) -> None: ...

    async def remove(self, vni: int) -> None: ...

    async def has_stopped_containers(self, vni: int) -> bool: ...

    async def reconnect(self, vni: int) -> None:
        """Connects the stopped containers of a removed network with the same name, which could not start otherwise."""

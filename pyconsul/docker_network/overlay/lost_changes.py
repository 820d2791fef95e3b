"""Makes ``compose up`` fail after it has tried to change a network that other hosts use.

Compose removes such a network, finds that the plugin has created it again, and goes on with the old settings. The only
error that can still reach its user is that of a container's start.
"""

from collections.abc import Callable
from typing import NamedTuple

from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.interfaces import Engine

SAME_UP_SECONDS = 2.0
"""How soon after a refusal a further start must come to count as one of the same ``up``."""


class _LostChange(NamedTuple):
    error: str
    is_certain: bool


class LostChanges:
    """The networks whose removal the plugin has undone on this host, and in which no container has started since.

    ``now`` returns a monotonic time in seconds.
    """

    def __init__(self, engine: Engine, now: Callable[[], float]) -> None:
        self._engine = engine
        self._now = now
        self._by_vni: dict[int, _LostChange] = {}
        self._services: set[str] = set()
        """The containers that the failing ``up`` has tried to start in these networks."""
        self._refused_at: list[float] = []

    def add(self, vni: int, error: str, is_certain: bool) -> None:
        """Records an undone removal. Unless it ``is_certain`` that ``up`` has made it, the engine is asked later."""
        self._by_vni[vni] = _LostChange(error, is_certain)

    def removal_began(self, vni: int) -> None:
        self._by_vni.pop(vni, None)
        if self._refused_at:
            self._forget()

    def engine_started(self) -> None:
        """Forgets the uncertain changes: a new process of the engine knows nothing of their removals."""
        self._by_vni = {vni: change for vni, change in self._by_vni.items() if change.is_certain}
        if self._refused_at:
            self._forget()

    async def check_start(self, vni: int) -> None:
        """Raises Refused if a change of this network was lost. That happens to one command, and not to the next.

        After a failed start, ``up`` goes on with its other services, which would run with the old settings. So each of
        them is refused too, but only once: a start of a container that was refused already belongs to the next ``up``.
        """
        if self._refused_at and self._now() - self._refused_at[-1] > SAME_UP_SECONDS:
            self._forget()
        if (change := self._by_vni.get(vni)) is None:
            return
        if not change.is_certain and not await self._engine.was_removed_by_up(vni):
            self._by_vni.pop(vni, None)
            return
        starting = await self._engine.starting_services(list(self._by_vni))
        self._services.update(starting)
        if self._refused_at and len(self._refused_at) >= len(self._services):
            self._forget()
        elif vni in self._by_vni:
            self._refused_at.append(self._now())
            raise Refused(change.error)

    def _forget(self) -> None:
        """Ends the refusals in all networks. The error of a further one would fail an ``up`` whose file is right."""
        self._by_vni.clear()
        self._services.clear()
        self._refused_at.clear()

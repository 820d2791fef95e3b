"""Makes ``compose up`` fail after it has tried to change a network that other hosts use.

Compose removes such a network, finds that the plugin has created it again, and goes on with the old settings. The only
error that can still reach its user is that of a container's start.
"""

from typing import NamedTuple

from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.interfaces import Engine, Sleep

POLL_SECONDS = 0.025
QUIET_SECONDS = 1.0
"""How long no further start must have come, before the waiting ones are refused."""
WAIT_SECONDS_MAX = 5.0
"""How long a start waits at most. With the engine's judgement, this stays below the timeout of a driver call."""


class _LostChange(NamedTuple):
    error: str
    is_certain: bool


class LostChanges:
    """The networks whose removal the plugin has undone on this host, and in which no container has started since."""

    def __init__(self, engine: Engine, sleep: Sleep) -> None:
        self._engine = engine
        self._sleep = sleep
        self._by_vni: dict[int, _LostChange] = {}
        self._starts = 0

    def add(self, vni: int, error: str, is_certain: bool) -> None:
        """Records an undone removal. Unless it ``is_certain`` that ``up`` has made it, the engine is asked later."""
        self._by_vni[vni] = _LostChange(error, is_certain)

    def discard(self, vni: int) -> None:
        self._by_vni.pop(vni, None)

    def engine_started(self) -> None:
        """Forgets the uncertain changes: a new process of the engine knows nothing of their removals."""
        self._by_vni = {vni: change for vni, change in self._by_vni.items() if change.is_certain}

    async def check_start(self, vni: int) -> None:
        """Raises Refused if a change of this network was lost. That happens to one command, and not to the next.

        ``up`` starts its services concurrently, and ends at the first error. So the refusals wait until all of those
        starts have come, or else the later ones would run with the old settings.
        """
        change = self._by_vni.get(vni)
        if change is None:
            return None
        if not change.is_certain and not await self._engine.was_removed_by_up(vni):
            return self.discard(vni)
        self._starts = own = self._starts + 1
        for polls in range(round(WAIT_SECONDS_MAX / POLL_SECONDS)):
            if vni not in self._by_vni or (own == self._starts and polls * POLL_SECONDS >= QUIET_SECONDS):
                break
            await self._sleep(POLL_SECONDS)
        self._by_vni.clear()  # The error of a further network would fail the next `up`, although its file is right.
        raise Refused(change.error)

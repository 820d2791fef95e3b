"""The moment for which a removed network that other hosts use stays absent here, so that Compose can declare it again.

docs/design/docker.md, "Compose", has the reasons.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto

from pyconsul.docker_network.overlay.interfaces import Scheduler
from pyconsul.docker_network.overlay.records import Network

TICK_SECONDS = 0.025
OPEN_SECONDS = 1.0
OPEN_SECONDS_MIN = 0.3
"""How long a network stays absent, and how long if the next one, or a creation, is waiting."""
TURN_SECONDS = 4.0
"""How long a removal waits for its turn, within the timeout of the engine's call."""
CLAIM_SECONDS = 6.0
"""How long a creation waits in doubt, before it counts as that of a new network."""
BLOCKED_SECONDS = 1.0
"""An engine that has not begun the plugin's creation after this long is waiting for the lock of its name."""


async def wait_until(scheduler: Scheduler, condition: Callable[[], object], seconds: float) -> bool:
    """False if it has not held in time. It counts ticks, so a stall of this process uses up no time."""
    for _ in range(round(seconds / TICK_SECONDS)):
        if condition():
            return True
        await scheduler.sleep(TICK_SECONDS)
    return bool(condition())


class Phase(Enum):
    OPEN = auto()
    PROBING = auto()
    """The plugin has asked the engine to create the network."""
    CLAIMED = auto()
    """That is blocked, so the one creation of a user has its name, and has got its addresses."""
    FILLING = auto()
    """The engine has begun the plugin's creation."""


@dataclass(eq=False)
class Creation:
    """Of a network by a user, whose name the engine does not tell. ``absent``: when it began."""

    subnet: str
    absent: Network | None


class Vacancy:
    """``network``: the absent one. There is only one at a time, so that a blocked name identifies it."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self.network: Network | None = None
        self.phase = Phase.OPEN
        self.creations: list[Creation] = []
        self._queue = 0

    @property
    def claimed(self) -> Network | None:
        return self.network if self.phase is Phase.CLAIMED else None

    async def open(self, network: Network) -> bool:
        """False: its turn has not come in time. Otherwise, call ``expire``, and later ``close``."""
        self._queue += 1
        try:
            if not await wait_until(self._scheduler, lambda: self.network is None, TURN_SECONDS):
                return False
        finally:
            self._queue -= 1
        self.network, self.phase = network, Phase.OPEN
        return True

    async def expire(self) -> None:
        await wait_until(self._scheduler, lambda: False, OPEN_SECONDS_MIN)
        await wait_until(self._scheduler, lambda: self._queue or self.creations, OPEN_SECONDS - OPEN_SECONDS_MIN)

    def advance(self, vni: int, phase: Phase) -> None:
        if self.network is not None and self.network.vni == vni:
            self.phase = phase

    def close(self) -> None:
        self.network = None

    @contextmanager
    def creating(self, subnet: str) -> Iterator[Creation]:
        """Until the creation has its addresses."""
        self.creations.append(creation := Creation(subnet, self.network))
        try:
            yield creation
        finally:
            self.creations.remove(creation)

    async def claim(self, creation: Creation, is_another_unfinished: Callable[[], bool]) -> bool:
        """Whether the creation is that of the absent network. Of several, the likeliest waits until the others have
        finished as new networks, which also keeps Compose from starting containers in them.
        """
        network = creation.absent

        def is_in_doubt() -> bool:
            is_probing = self.network is network and self.phase is Phase.PROBING
            return not is_probing or len(self.creations) > 1 or is_another_unfinished()

        for _ in range(round(CLAIM_SECONDS / TICK_SECONDS)):
            if network is None or self.network is not network:
                break
            candidates = [one for one in self.creations if one.absent is network]
            likeliest = max(candidates, key=lambda one: (one.subnet == network.subnet, not one.subnet))
            if likeliest is not creation and self.phase is not Phase.CLAIMED:
                break
            if not await wait_until(self._scheduler, is_in_doubt, BLOCKED_SECONDS):
                self.phase = Phase.CLAIMED
                return True
            await self._scheduler.sleep(TICK_SECONDS)
        return False

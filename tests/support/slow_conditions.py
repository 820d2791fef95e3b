"""What a seed decides: how all servers are slow, and one ordinary event. For real processes and for the simulator."""

import math
import random
from dataclasses import dataclass

RUN_SECONDS = 60.0
EVENT_AT_SECONDS = 12.0
STALL_PERIOD_SECONDS = 15.0
STEAL_PERIOD_SECONDS = 0.1
EVENTS = ("none", "restart", "transfer", "new server", "full disk")
SYNCS, STALLS, ROUND_TRIP, RATE, STEAL = "sync_seconds", "stall_seconds", "round_trip_seconds", "bytes_per_s", "stolen"
RANGES = {SYNCS: (0.001, 2.0), STALLS: (0.5, 3.0), ROUND_TRIP: (0.01, 0.3), RATE: (1e6, 125_000), STEAL: (0.2, 0.8)}
"""The mild end and the far end of each condition."""
MIXES = (
    ([STALLS], [SYNCS]),
    ([SYNCS], []),
    ([ROUND_TRIP], []),
    ([STEAL], []),
    ([ROUND_TRIP], [STEAL]),
    ([STALLS], []),
    ([], [ROUND_TRIP, RATE]),
    ([], [SYNCS]),
    ([], [SYNCS, ROUND_TRIP, RATE]),
    ([], [SYNCS, STALLS]),
    ([RATE], [ROUND_TRIP]),
    ([], [*RANGES]),
)
"""The conditions that are at their far end, and those that are drawn from their range."""


@dataclass(frozen=True)
class Conditions:
    """Each disk stalls once in a period: the three in turn, or ``together``. The round trip and the rate are those
    between any two agents. ``stolen``: the share of each period in which a server does not run. ``role``: of the
    server that restarts or whose disk fills. With ``rare_writes``, disks are idle between two syncs."""

    sync_seconds: float = 0.001
    stall_seconds: float = 0.0
    together: bool = False
    round_trip_seconds: float = 0.0
    bytes_per_s: float = math.inf
    stolen: float = 0.0
    rare_writes: bool = False
    event: str = "none"
    role: str = "leader"

    @classmethod
    def of(cls, seed: int) -> Conditions:
        """12 consecutive seeds have every mix and every event, and 60 every pair of them."""
        chance = random.Random(f"ordinary cluster {seed}")
        at_far_end, drawn = MIXES[(seed - 1) % len(MIXES)]
        values = {name: RANGES[name][1] for name in at_far_end}
        for name in drawn:
            mild, far = RANGES[name]
            values[name] = round(chance.triangular(mild, far, mild), 3)
        together, role = chance.random() < 0.3, "leader" if chance.random() < 0.75 else "follower"
        event, rare_writes = EVENTS[(seed - 1) % len(EVENTS)], (seed - 1) // len(MIXES) % 2 == 1
        return cls(**values, together=together, rare_writes=rare_writes, event=event, role=role)

    @property
    def has_thin_links(self) -> bool:
        return self.bytes_per_s < math.inf

    def seconds_of_sync(self, place: int, elapsed_seconds: float) -> float:
        """Of one that begins now: none ends during a stall. ``place``: the disk's turn; the first leader has 0."""
        first_stall = (1 if self.together else 1 + place) * STALL_PERIOD_SECONDS / 3
        stalled_for = (elapsed_seconds + self.sync_seconds - first_stall) % STALL_PERIOD_SECONDS
        return self.sync_seconds + max(0.0, self.stall_seconds - stalled_for)

    def __str__(self) -> str:
        parts = (
            (self.sync_seconds > RANGES[SYNCS][0], f"syncs of {self.sync_seconds:.2g} s"),
            (self.stall_seconds, f"stalls of {self.stall_seconds:.2g} s {'together' if self.together else 'in turn'}"),
            (self.round_trip_seconds, f"round trip of {1000 * self.round_trip_seconds:.0f} ms"),
            (self.has_thin_links, f"{self.bytes_per_s * 8 / 1e6:.2g} Mbit/s"),
            (self.stolen, f"{100 * self.stolen:.0f} % of CPU stolen"),
            (self.rare_writes, "rare writes"),
        )
        event = f"{self.event} ({self.role})" if self.event in ("restart", "full disk") else self.event
        return f"{', '.join(text for present, text in parts if present)}; event: {event}"

"""Turns what the probes saw into the figures of a cell. No IO."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

COLUMNS = ("read", "write", "renewal", "blocking query", "stream", "DNS")
WATCHED = COLUMNS[3:]
STALE = "stale data"
"""The error of a read that lacks an acknowledged change."""


class Mark(NamedTuple):
    """A demand is met by the first supply whose ``level`` is at least its own.

    For a request, the level is the time at which it was sent. For a change, it is the Raft index.
    """

    time: float
    level: float


class Cell(msgspec.Struct):
    """``seconds``: the longest time without correct service. It began ``after`` the start of the fault, and had not
    ``ended`` with the fault. ``demands``: requests, or acknowledged changes. ``errors``: how often each occurred."""

    seconds: float
    after: float
    ended: bool
    demands: int
    errors: dict[str, int]


def cell(
    demands: Iterable[Mark], supplies: Sequence[Mark], errors: Iterable[tuple[float, str]], began: float, end: float
) -> Cell:
    """Only what happened between ``began`` and ``end`` counts."""
    waits = []
    for demand in demands:
        if began <= demand.time < end:
            met = min((each.time for each in supplies if each.level >= demand.level), default=end)
            waits.append((max(0.0, min(met, end) - demand.time), demand.time - began, met < end))
    seconds, after, ended = max(waits, default=(0.0, 0.0, True))
    counted = Counter(text for time, text in errors if began <= time < end)
    return Cell(round(seconds, 2), round(after, 2), ended, len(waits), dict(counted))


class Served(msgspec.Struct):
    """What the clients of one agent got."""

    cells: dict[str, Cell]
    session_lost: bool


class Result(msgspec.Struct):
    """One run. ``agents`` is empty if the fault was not injected, and ``evidence`` then says why.

    ``began``: the time of day, as in the logs. ``lag_s``: the longest delay of the probes' own timer, which shows an
    overloaded machine. ``changes``: the writes at the healthy servers, which the watchers wait for.
    """

    servers: str
    row: str
    evidence: str
    agents: dict[str, Served] = {}
    changes: Cell | None = None
    sick: str = ""
    began: str = ""
    lag_s: float = 0.0
    exited: list[str] = []

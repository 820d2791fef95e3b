"""The schedule and retention of snapshots. No IO.

A snapshot's name holds its time, so a listing of the storage is all the state there is.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime

FORMAT = "consul-%Y%m%dT%H%M%SZ.snap"
OVERDUE_INTERVALS = 2
"""The number of intervals without a good snapshot after which the check is critical."""


def name_at(seconds: float) -> str:
    """``seconds``: Unix time."""
    return datetime.fromtimestamp(seconds, UTC).strftime(FORMAT)


def taken_at(name: str) -> float | None:
    """Unix time. None for a file that is not one of our snapshots."""
    try:
        return datetime.strptime(name, FORMAT).replace(tzinfo=UTC).timestamp()
    except ValueError:
        return None


def snapshot_names(names: Iterable[str]) -> list[str]:
    """The names that are our snapshots, oldest first."""
    return sorted(name for name in names if taken_at(name) is not None)


def wait_s(names: Iterable[str], interval_s: float, now: float) -> float:
    """The time until the next snapshot is due. One dated in the future, by a wrong clock, delays nothing."""
    newest = max((at for name in names if (at := taken_at(name)) is not None and at <= now), default=None)
    return 0.0 if newest is None else max(0.0, newest + interval_s - now)


def is_overdue(good_at: float, interval_s: float, now: float) -> bool:
    """Whether two snapshots have been missed since the last good one."""
    return now - good_at > OVERDUE_INTERVALS * interval_s


def beyond_retention(names: Iterable[str], retain: int, now: float) -> list[str]:
    """The oldest snapshots beyond ``retain``; 0 keeps all."""
    by_age = sorted(
        snapshot_names(names), key=lambda name: (taken_at(name) or 0) <= now
    )  # those dated in the future go first
    return by_age[:-retain] if retain else []

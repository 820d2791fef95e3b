"""The schedule and retention of snapshots. No IO.

A snapshot's name holds its time, so a listing of the storage is all the state there is.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime

from pyconsul.system.clock import GracePeriod

FORMAT = "consul-%Y%m%dT%H%M%SZ.snap"
MARKER_SUFFIX = ".failed.snap"
"""Of an empty file that excludes a snapshot from the backups. The policy in Consul's manual allows only *.snap."""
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


def marker_of(name: str) -> str:
    return name.removesuffix(".snap") + MARKER_SUFFIX


def snapshot_names(names: Iterable[str]) -> list[str]:
    """The names that are our snapshots and are not marked as failed, oldest first."""
    found = set(names)
    return sorted(name for name in found if taken_at(name) is not None and marker_of(name) not in found)


def failed_names(names: Iterable[str]) -> list[str]:
    """The snapshots that are marked as failed, whether they still exist or not."""
    marked = (name.removesuffix(MARKER_SUFFIX) + ".snap" for name in names if name.endswith(MARKER_SUFFIX))
    return [name for name in marked if taken_at(name) is not None]


def wait_seconds(names: Iterable[str], interval_seconds: float, now: float) -> float:
    """The time until the next snapshot is due. One dated in the future, by a wrong clock, delays nothing."""
    newest = max((at for name in names if (at := taken_at(name)) is not None and at <= now), default=None)
    return 0.0 if newest is None else max(0.0, newest + interval_seconds - now)


def is_overdue(good_at: float, interval_seconds: float, now: float) -> bool:
    """Whether two snapshots have been missed since the last good one."""
    return now - good_at > OVERDUE_INTERVALS * interval_seconds


def beyond_retention(names: Iterable[str], retain: int, newest: str, misdated: GracePeriod[str]) -> list[str]:
    """The oldest snapshots beyond ``retain``; 0 keeps all. ``newest``: the one that was just taken.

    If others have a later date, either the clock was ahead then, or it is behind now and they are the best ones. They
    are not counted during their grace period, and go first after it.
    """
    found = snapshot_names(names)
    by_age = [*misdated.overdue(name for name in found if name > newest), *(name for name in found if name <= newest)]
    return by_age[:-retain] if retain else []

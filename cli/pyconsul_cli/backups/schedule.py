"""The schedule and retention of snapshots. No IO.

A snapshot's name holds its time, so the schedule follows from a listing of the storage, and needs no state file.
"""

from collections.abc import Iterable
from datetime import UTC, datetime

from pyconsul.system.clock import GracePeriod

FORMAT = "consul-%Y%m%dT%H%M%SZ.snap"
MARKER_SUFFIX = ".failed.snap"
"""The suffix of an empty marker file, which says that a snapshot has failed and does not count as a backup.

It ends in .snap because the S3 policy in Consul's manual allows only such names.
"""
OVERDUE_INTERVALS = 2
"""The number of intervals without a good snapshot after which the snapshot agent's health check turns critical."""


def name_at(seconds: float) -> str:
    """Returns the file name for a snapshot that is taken at the Unix time ``seconds``."""
    return datetime.fromtimestamp(seconds, UTC).strftime(FORMAT)


def taken_at(name: str) -> float | None:
    """Returns the Unix time in a snapshot's file name, or None if the name is not in the snapshot agent's format."""
    try:
        return datetime.strptime(name, FORMAT).replace(tzinfo=UTC).timestamp()
    except ValueError:
        return None


def marker_of(name: str) -> str:
    """Returns the name of the empty file that marks the snapshot ``name`` as failed."""
    return name.removesuffix(".snap") + MARKER_SUFFIX


def snapshot_names(names: Iterable[str]) -> list[str]:
    """Filters a listing of the storage to the snapshots that are not marked as failed, oldest first."""
    found = set(names)
    return sorted(name for name in found if taken_at(name) is not None and marker_of(name) not in found)


def failed_names(names: Iterable[str]) -> list[str]:
    """Returns the names of the snapshots that have a failure marker, whether or not the snapshots still exist."""
    marked = (name.removesuffix(MARKER_SUFFIX) + ".snap" for name in names if name.endswith(MARKER_SUFFIX))
    return [name for name in marked if taken_at(name) is not None]


def wait_seconds(names: Iterable[str], interval_seconds: float, now: float) -> float:
    """Returns the time until the next snapshot is due, ignoring snapshots that a wrong clock dated in the future."""
    newest = max((at for name in names if (at := taken_at(name)) is not None and at <= now), default=None)
    return 0.0 if newest is None else max(0.0, newest + interval_seconds - now)


def is_overdue(good_at: float, interval_seconds: float, now: float) -> bool:
    """Whether two snapshots have been missed since the last good one."""
    return now - good_at > OVERDUE_INTERVALS * interval_seconds


def beyond_retention(names: Iterable[str], retain: int, newest: str, misdated: GracePeriod[str]) -> list[str]:
    """Returns the old snapshots to delete so that ``retain`` are left. A ``retain`` of 0 keeps all.

    ``newest`` is the snapshot that was just taken. If others have a later date, either the clock was ahead when they
    were taken, or it is behind now and they really are the most recent. Such snapshots are neither counted nor deleted
    during the grace period that ``misdated`` tracks. After it, they are the first to be deleted.
    """
    found = snapshot_names(names)
    by_age = [*misdated.overdue(name for name in found if name > newest), *(name for name in found if name <= newest)]
    return by_age[:-retain] if retain else []

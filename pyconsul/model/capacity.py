"""How large a server's state is, and whether it may grow."""

from __future__ import annotations

import msgspec


class Capacity(msgspec.Struct, frozen=True):
    """``state_bytes``: the keys and tables, which ``quota_bytes`` limits unless it is 0.

    ``free_bytes``: of the data disk; None if it is unknown. ``needed_bytes``: how many of them the next snapshot
    needs, with a margin. ``refusal``: the error for growth if the state is at its limit; otherwise empty.
    ``snapshot_error``, ``measurement_error``: why the last snapshot, or the last measurement of the disk, failed; empty
    if it did not.
    """

    state_bytes: int
    quota_bytes: int
    free_bytes: int | None
    needed_bytes: int
    refusal: str
    snapshot_error: str
    measurement_error: str


class DiskLimit(msgspec.Struct, array_like=True, frozen=True):
    """``state_bytes``: the largest state for which a server's disk has room.

    ``is_dedicated``: other files take little of that disk, so it is the state that fills it.
    ``is_exhausted``: its next snapshot does not fit, and the log is about to take the rest.
    """

    state_bytes: int
    is_dedicated: bool
    is_exhausted: bool

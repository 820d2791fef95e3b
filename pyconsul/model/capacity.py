"""Records that describe how large a server's state is, and whether its quota and its disk allow it to grow."""

import msgspec


class Capacity(msgspec.Struct, frozen=True):
    """A server's report on the size of its state and the space that is left for it.

    - ``state_bytes`` is the size of the KV store and the tables. ``quota_bytes`` is its limit, or 0 for no limit.
    - ``free_bytes`` is the free space on the data disk, or None if that is unknown.
    - ``needed_bytes`` is the disk space that the next snapshot needs, with a margin.
    - ``refusal`` is the error for writes that would grow the state. It is empty unless the state is at its limit.
    - ``snapshot_error`` and ``measurement_error`` say why the last snapshot or the last measurement of the disk failed.
      They are empty after a success.
    - ``left_out_copies`` names the copies of the server's data from before a recovery, and is empty if there is none.
    """

    state_bytes: int
    quota_bytes: int
    free_bytes: int | None
    needed_bytes: int
    refusal: str
    snapshot_error: str
    measurement_error: str
    left_out_copies: str = ""


class DiskLimit(msgspec.Struct, array_like=True, frozen=True):
    """The limit that a server's disk puts on the size of the replicated state.

    - ``state_bytes`` is the size of the largest state for which the disk has room.
    - ``is_dedicated`` means that other files take little of the disk, so it is the state that fills it.
    - ``is_exhausted`` means that the next snapshot does not fit, and the Raft log is about to use up the remaining
      space.
    """

    state_bytes: int
    is_dedicated: bool
    is_exhausted: bool

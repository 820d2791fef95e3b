"""The thresholds at which a snapshot is due, as pure functions. snapshot_schedule.py applies them."""

from __future__ import annotations

KEYS_PER_ENTRY = 6
"""Keys in the state per log entry that a snapshot must save replaying. A snapshot's cost grows with the state, so a
large state is written less often, and the amortized cost of a write stays the same however many keys exist. Not fewer:
an entry takes some 300 bytes of memory until then, and the log should not add more than 30 % to a state.
"""

LOG_BYTES = 32 << 20
"""This many bytes in the log trigger a snapshot at any time, however few entries they are."""

SHRUNK_BYTES = 8 << 20
"""A state has shrunk much when it has lost half of its size, and at least this."""

GARBAGE_BYTES, GARBAGE_SHARE = 256 << 10, 16
"""On a short disk, a snapshot must free at least these bytes, and one in this many of those that it writes."""

RETRY_SECONDS, HOPELESS_RETRY_SECONDS = 5.0, 60.0
"""The pause after a failed snapshot. The second: while it does not seem to fit. A compressing disk may take it."""


def is_due_by_entries(
    before: int, now: int, last: int, keys: int, threshold: int, rested: bool, stagger: float
) -> bool:
    """Whether enough entries were applied to take a snapshot.

    ``now``: the applied index; ``before``: at the last check; ``last``: in the last snapshot. ``rested``: the minimum
    interval since the last snapshot has passed.

    A snapshot is due after ``threshold`` entries (or a sixth of the keys, if that is more) and the interval. After four
    times the threshold (or a third of the keys) it is due at once, because a busy log would grow without limit.

    ``stagger``, from 0 to 1, differs between the servers. They apply the same entries at the same time, and without it
    all of them would take their snapshots together and slow down all writes.
    """
    wanted = max(threshold, keys // KEYS_PER_ENTRY)
    most = max(4 * threshold, 2 * keys // KEYS_PER_ENTRY)
    if now - last < (wanted if rested else most):
        return False
    round_ = threshold
    while 2 * round_ <= wanted:  # by doubling, so that the boundaries stay put while keys are added
        round_ *= 2
    shift = int(stagger * round_)
    return (now + shift) // round_ > (before + shift) // round_


def is_due_by_bytes(log_bytes: int, state_bytes: int, stagger: float) -> bool:
    """The same for the bytes added to the log since the last snapshot, whose size was ``state_bytes``."""
    return log_bytes >= max(LOG_BYTES, state_bytes) * (1 + stagger / 2)


def has_shrunk(peak_bytes: int, state_bytes: int) -> bool:
    """Whether a start would need far more memory than the state does. ``peak_bytes``: since the last snapshot."""
    return peak_bytes - state_bytes >= max(SHRUNK_BYTES, state_bytes)


def is_due_by_space(stored_bytes: int, state_bytes: int, spare_bytes: int) -> bool:
    """Whether a snapshot would free more of a short disk than is to spare.

    ``stored_bytes``: the last snapshot and the log after it.
    """
    return stored_bytes - state_bytes >= max(spare_bytes, least_garbage(state_bytes))


def least_garbage(state_bytes: int) -> int:
    return max(GARBAGE_BYTES, state_bytes // GARBAGE_SHARE)

"""The thresholds at which a snapshot is due, as pure functions. snapshot_schedule.py applies them."""

KEYS_PER_ENTRY = 6
"""A snapshot waits until the log has gained one entry for every so many keys in the state.

A snapshot's cost grows with the state, so a large state is written less often, and the amortized cost of a write stays
the same however many keys exist. A lower value would cost too much memory: each entry takes some 300 bytes until the
snapshot, and the log should not add more than 30 % to the state.
"""

LOG_BYTES = 32 << 20
"""The least growth of the log, in bytes, that triggers a snapshot regardless of time and of the number of entries."""

SHRUNK_BYTES = 8 << 20
"""A state that loses half of its size, and at least this many bytes, gets a snapshot at once."""

GARBAGE_BYTES, GARBAGE_SHARE = 256 << 10, 16
"""A snapshot that is taken to free disk space must free these bytes, and 1/``GARBAGE_SHARE`` of its own size."""

RETRY_SECONDS, HOPELESS_RETRY_SECONDS = 5.0, 60.0
"""The delays before a failed snapshot is retried.

The longer one applies while the snapshot seems too large for the disk: a compressing file system may still take it.
"""


def is_due_by_entries(
    before: int, now: int, last: int, keys: int, threshold: int, rested: bool, stagger: float
) -> bool:
    """Returns whether enough entries were applied to take a snapshot.

    ``now`` is the applied index, ``before`` the applied index at the previous check, and ``last`` the index of the last
    snapshot. ``rested`` says that the minimum interval since the last snapshot has passed.

    A snapshot is due after ``threshold`` entries (or a sixth of the keys, if that is more) and the interval. After four
    times the threshold (or a third of the keys) the interval is ignored, because a busy log would grow without limit.

    ``stagger``, from 0 to 1, differs between the servers. They apply the same entries at the same time, and without it
    all of them would take their snapshots together and slow down all writes. So a snapshot also waits until the applied
    index crosses the next boundary of a period of entries, and ``stagger`` shifts these boundaries.
    """
    wanted = max(threshold, keys // KEYS_PER_ENTRY)
    most = max(4 * threshold, 2 * keys // KEYS_PER_ENTRY)
    if now - last < (wanted if rested else most):
        return False
    round_ = threshold
    while 2 * round_ <= wanted:  # The period only doubles, so that its boundaries stay put while keys are added.
        round_ *= 2
    shift = int(stagger * round_)
    return (now + shift) // round_ > (before + shift) // round_


def is_due_by_bytes(log_bytes: int, state_bytes: int, stagger: float) -> bool:
    """Returns whether the log has grown by enough bytes since the last snapshot, whose size was ``state_bytes``."""
    return log_bytes >= max(LOG_BYTES, state_bytes) * (1 + stagger / 2)


def has_shrunk(peak_bytes: int, state_bytes: int) -> bool:
    """Returns whether the state has shrunk so much that a restart would need far more memory than the state does.

    ``peak_bytes`` is the state's largest size since the last snapshot, which a replay of the log would reach again.
    """
    return peak_bytes - state_bytes >= max(SHRUNK_BYTES, state_bytes)


def is_due_by_space(stored_bytes: int, state_bytes: int, spare_bytes: int) -> bool:
    """Returns whether a new snapshot would free at least ``spare_bytes`` of disk space, and enough to be worth writing.

    ``stored_bytes`` is the size of the last snapshot and of the log after it.
    """
    return stored_bytes - state_bytes >= max(spare_bytes, least_garbage(state_bytes))


def least_garbage(state_bytes: int) -> int:
    return max(GARBAGE_BYTES, state_bytes // GARBAGE_SHARE)

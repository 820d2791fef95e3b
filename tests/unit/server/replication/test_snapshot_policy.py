"""When a snapshot is due: often enough for a short log, seldom enough for a large state, never on all at once."""

import pytest

from pyconsul.server.replication.snapshot_policy import LOG_BYTES, is_due_by_bytes, is_due_by_entries

THRESHOLD = 96


def taken(keys: int, rested: bool, turn: float, until: int, step: int = 1) -> list[int]:
    """The indexes at which a server takes snapshots that looks after every ``step`` entries."""
    last, indexes = 0, []
    for now in range(step, until, step):
        if is_due_by_entries(now - step, now, last, keys, THRESHOLD, rested, turn):
            last = now
            indexes.append(now)
    return indexes


@pytest.mark.parametrize(
    ("keys", "rested", "first", "between"),
    [
        (0, True, 96, 96),
        (0, False, 384, 384),
        (6 * 96 * 4, True, 384, 384),
        (6 * 96 * 4, False, 768, 768),
        (6 * 96 * 4 + 6, True, 768, 768),
    ],
)
def test_the_entries_between_snapshots_grow_with_the_number_of_keys(
    keys: int, rested: bool, first: int, between: int
) -> None:
    assert taken(keys, rested, 0.0, 5000)[:3] == [first, first + between, first + 2 * between]


@pytest.mark.parametrize("rested", [False, True])
@pytest.mark.parametrize("keys", [0, 1000, 10_000])
def test_servers_take_snapshots_at_different_indexes(rested: bool, keys: int) -> None:
    """Also when they look rarely, and when they begin together."""
    moments = [taken(keys, rested, turn / 3, 50_000, step=7) for turn in range(3)]
    assert all(len(each) > 5 for each in moments)
    assert min(abs(a - b) for a in moments[0] for b in moments[1] + moments[2]) > THRESHOLD / 4
    assert min(abs(a - b) for a in moments[1] for b in moments[2]) > THRESHOLD / 4


def test_the_cost_of_snapshots_per_write_is_bounded_for_every_size_of_the_state() -> None:
    for keys in (0, 10**3, 10**5, 10**7):
        since = next(n for n in range(100, 10**8, 100) if is_due_by_entries(n - 100, n, 0, keys, 16384, False, 0.5))
        assert keys / since <= 4


def test_a_snapshot_is_due_when_the_log_bytes_reach_both_the_limit_and_the_size_of_the_state() -> None:
    assert not is_due_by_bytes(LOG_BYTES - 1, 0, 0.0)
    assert is_due_by_bytes(LOG_BYTES, 0, 0.0)
    assert not is_due_by_bytes(LOG_BYTES, 0, 0.3)
    assert not is_due_by_bytes(2 * LOG_BYTES, 3 * LOG_BYTES, 0.0)
    assert is_due_by_bytes(3 * LOG_BYTES, 3 * LOG_BYTES, 0.0)

"""Unfinished frames: their bytes are bounded in total and in time, and who sends whole frames is not hurt by others."""

from pyconsul.net.buffer_budget import PROGRESS_BYTES, SECONDS_MAX, BufferBudget


def made(bytes_max: int = 100) -> tuple[BufferBudget[str], list[str]]:
    """With the connections that are dropped."""
    dropped: list[str] = []
    return BufferBudget("frames", lambda connection, why: dropped.append(connection), bytes_max), dropped


def test_oldest_connection_is_dropped_when_the_byte_budget_is_exceeded() -> None:
    held, dropped = made()
    held.update("first", 0, 40, 1.0)
    held.update("second", 0, 40, 2.0)
    held.update("second", 0, 60, 3.0)
    assert (held.bytes, dropped) == (100, [])
    held.update("third", 0, 1, 4.0)
    assert (held.bytes, dropped) == (61, ["first"])


def test_stalled_connection_is_dropped_before_a_connection_that_completes_frames() -> None:
    held, dropped = made()
    for number in range(50):
        held.update("busy", number, 50, float(number))
        held.update("other", 0, 10, float(number))
    held.update("new", 0, 50, 51.0)
    assert dropped == ["other"]


def test_complete_frames_and_closed_connections_use_no_buffer_budget() -> None:
    held, dropped = made()
    held.update("done", 0, 90, 1.0)
    held.update("done", 1, 0, 2.0)
    held.update("closed", 0, 90, 3.0)
    held.forget("closed")
    held.update("new", 0, 90, 4.0)
    assert (held.bytes, len(held), dropped) == (90, 1, [])


def test_connection_is_dropped_when_its_partial_frame_times_out() -> None:
    held, dropped = made()
    held.update("slow", 0, 1, 0.0)
    held.update("later", 0, 1, 5.0)
    held.update("slow", 0, 2, 6.0)
    held.expire(SECONDS_MAX - 0.1)
    assert dropped == []
    held.expire(SECONDS_MAX)
    assert (dropped, held.bytes) == (["slow"], 1)


def test_steady_progress_resets_the_frame_timeout_but_a_trickle_does_not() -> None:
    held, dropped = made()
    for connection, size in ("steady", PROGRESS_BYTES // 2), ("trickling", 1):
        held.update(connection, 0, 1, 0.0)
        for now in 1.0, 2.0:
            held.note_progress(connection, size, now)
    held.expire(SECONDS_MAX)
    assert dropped == ["trickling"]
    held.expire(SECONDS_MAX + 2)
    assert dropped == ["trickling", "steady"]

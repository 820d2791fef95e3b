"""Answers are written together, but none of them waits for long."""

import asyncio

from pyconsul.net.http.outbox import BATCH_MAX, Outbox


class Written:
    """Counts the calls."""

    def __init__(self) -> None:
        self.times = 0

    def write_out(self) -> None:
        self.times += 1

    def fail(self, error: Exception) -> None:
        raise error


async def test_responses_are_flushed_together_after_the_current_loop_iteration() -> None:
    outbox = Outbox(asyncio.get_running_loop(), lambda: 0.0, print)
    first, second = Written(), Written()
    outbox.add(first)
    outbox.add(second)
    assert (first.times, second.times) == (0, 0)
    await asyncio.sleep(0)
    assert (first.times, second.times) == (1, 1)
    outbox.add(first)
    await asyncio.sleep(0)
    assert (first.times, second.times) == (2, 1)


async def test_full_batch_of_responses_is_flushed_at_once() -> None:
    outbox = Outbox(asyncio.get_running_loop(), lambda: 0.0, print)
    writers = [Written() for _ in range(BATCH_MAX + 1)]
    for writer in writers:
        outbox.add(writer)
    assert [writer.times for writer in writers] == [1] * BATCH_MAX + [0]
    await asyncio.sleep(0)
    assert [writer.times for writer in writers] == [1] * (BATCH_MAX + 1)

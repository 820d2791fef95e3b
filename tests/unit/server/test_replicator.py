"""How often the primary datacenter is asked, and what is told of it."""

import asyncio
import logging

import pytest

from pyconsul.errors import RpcError
from pyconsul.server.secondary.replicator import BURST, RETRY, ROUND_SECONDS, Replicator

ENOUGH = 12


class Rounds:
    """Each answers at once. ``failing``: the numbers of those that fail. Time passes only while somebody sleeps."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *failing: int) -> None:
        self.now, self.began, self.after = 1000.0, list[float](), list[int]()
        self.done = asyncio.Event()
        self._failing = failing
        monkeypatch.setattr("pyconsul.server.secondary.replicator.asyncio.sleep", self._sleep)

    def monotonic(self) -> float:
        return self.now

    wall = monotonic

    async def _sleep(self, seconds: float) -> None:
        self.now += seconds

    async def __call__(self, last: int) -> int:
        self.began.append(self.now)
        self.after.append(last)
        if len(self.began) == ENOUGH:
            self.done.set()
            await asyncio.Event().wait()
        if len(self.began) == min(self._failing, default=0):
            raise KeyError("Index")
        if len(self.began) in self._failing:
            raise RpcError("the line is dead", sent=True)
        return last + 1

    async def run(self) -> Replicator:
        made = Replicator("test", self, self, logging.getLogger("test"), self._sleep)
        task = asyncio.create_task(made.run())
        await self.done.wait()
        task.cancel()
        return made


async def test_replication_rounds_are_rate_limited_after_a_burst(monkeypatch: pytest.MonkeyPatch) -> None:
    rounds = Rounds(monkeypatch)
    made = await rounds.run()
    assert rounds.after == list(range(ENOUGH))
    assert rounds.now - rounds.began[0] == pytest.approx((ENOUGH - 1 - BURST) * ROUND_SECONDS)
    assert (made.progress.index, made.progress.healthy, made.progress.error) == (ENOUGH - 1, True, "")


async def test_failed_rounds_back_off_exponentially_and_restart_from_index_zero(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rounds = Rounds(monkeypatch, *range(3, 11))
    made = await rounds.run()
    waits = [later - before for before, later in zip(rounds.began[2:], rounds.began[3:], strict=False)]
    assert waits == pytest.approx([2, 4, 8, 16, 32, 64, 64, 64, 0], rel=RETRY.jitter)
    assert rounds.after == [0, 1, 2, *[0] * 8, 1]
    assert made.progress.healthy and made.progress.error == "the line is dead"

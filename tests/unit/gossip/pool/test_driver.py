"""The order in which the gossip core gets datagrams and time."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

from pyconsul.gossip.pool.driver import CoreDriver
from pyconsul.testing.clocks import SetClock


async def test_a_late_timer_waits_for_the_acks_that_have_arrived() -> None:
    clock, order, ticked = SetClock(0.0), list[str](), asyncio.Event()

    def receive(*_: object) -> None:
        clock.now += 1.0
        order.append("datagram")

    def tick(now: float) -> None:
        order.append("timer")
        ticked.set()

    core = Mock(receive=receive, tick=tick, effects=list, deadline=lambda: None if ticked.is_set() else 0.0)
    driver = CoreDriver(core, Mock(), clock, Mock(), Mock(), Mock(), None, Mock())
    driver.start()
    for _ in range(5):
        driver.receive(b"ack", (bytes(4), 1))
    await asyncio.wait_for(ticked.wait(), 30)
    assert order == [*5 * ["datagram"], "timer"]
    await driver.stop()

"""The order in which the gossip core gets datagrams and time."""

import asyncio
from unittest.mock import Mock

import msgspec
import pytest

from pyconsul.gossip.pool.driver import CoreDriver
from pyconsul.gossip.probe import Prober
from pyconsul.gossip.swim import Swim
from pyconsul.gossip.timings import LAN
from tests.kit.virtual_time import elapsed
from tests.support.faults import raise_once
from tests.support.set_clock import SetClock
from tests.unit.gossip.harness import Bench


async def test_received_datagrams_are_processed_before_an_overdue_timer() -> None:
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


@pytest.mark.parametrize("place", ["choice of a target", "ping", "socket"])
@pytest.mark.virtual_time
async def test_a_member_goes_on_probing_after_an_exception(
    place: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    timings = msgspec.structs.replace(LAN, probe_interval=0.005, gossip_interval=0, push_pull_interval=0)
    bench, clock, pinged = Bench(timings), Mock(), asyncio.Event()
    bench.meet(1)
    clock.monotonic = lambda: bench.now + elapsed()
    udp = Mock(send=lambda *_: pinged.set())
    places = {
        "choice of a target": (Prober, "_next_target"),
        "ping": (Swim, "send_with_gossip"),
        "socket": (udp, "send"),
    }
    raise_once(monkeypatch, *places[place])
    driver = CoreDriver(bench.core, Mock(), clock, Mock(), udp, Mock(), None, Mock())
    driver.running = True
    driver.flush()
    await asyncio.wait_for(pinged.wait(), 30)
    await driver.stop()
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [MemoryError]

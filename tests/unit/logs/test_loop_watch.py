"""The watch over the event loop: what counts as blocked, how often it is told, and a real loop that is held up."""

import subprocess
import sys

import pytest

from pyconsul.logs.loop_watchdog import MESSAGE, TICK_SECONDS, ClockSample, StallCounter
from pyconsul.testing.processes import blocked_ms

START = ClockSample(100.0, 1.0)

HELD_UP = """
import asyncio, logging, sys, time
from pyconsul.logs.log_lines import text_line
from pyconsul.logs.loop_watchdog import LoopWatchdog

class Printed(logging.Handler):
    def emit(self, record):
        print(text_line(record))
        asyncio.get_running_loop().stop()

def compute_for_long():
    end = time.thread_time() + 0.3
    while time.thread_time() < end:
        pass

def begin():
    logger = logging.getLogger("agent")
    logger.addHandler(Printed())
    watch = LoopWatchdog(logger)
    watch.start()
    asyncio.get_running_loop().call_later(0.1, compute_for_long)

import uvloop
loop = uvloop.new_event_loop()
loop.call_soon(begin)
loop.run_forever()
"""


def after(seconds: float, cpu_time: float, last: ClockSample = START) -> ClockSample:
    """The beat that was due after TICK_SECONDS and came ``seconds`` late."""
    return ClockSample(last.now + TICK_SECONDS + seconds, last.cpu_time + cpu_time)


def test_a_late_beat_counts() -> None:
    blocks = StallCounter(START)
    moment = after(0.2, 0.19)
    blocks.tick(moment, "encode")
    found = blocks.take(moment.now)
    assert found is not None
    block, count = found
    assert (block.stack, count) == ("encode", 1)
    assert block.seconds == pytest.approx(0.19)
    assert blocks.count == 1
    assert blocks.longest_seconds == pytest.approx(0.19)


@pytest.mark.parametrize(
    "moment",
    [
        pytest.param(after(0.04, 0.06), id="short"),
        pytest.param(after(0.5, 0.02), id="waited for a core"),
    ],
)
def test_what_is_no_block(moment: ClockSample) -> None:
    blocks = StallCounter(START)
    blocks.tick(moment, "something")
    assert blocks.take(moment.now) is None
    assert blocks.count == 0


def test_the_longest_of_a_second_is_told_once_it_is_over() -> None:
    blocks = StallCounter(START)
    last, told = START, []
    for late, doing in ((0.1, "first"), (0.2, "b"), (0.3, "c"), (0.1, "d"), (0.0, ""), (0.5, "longest")):
        last = after(late, late, last)
        blocks.tick(last, doing)
        told.append(blocks.take(last.now))
    calm = ClockSample(last.now + 1.0 + TICK_SECONDS, last.cpu_time)
    blocks.tick(calm, "")
    told.append(blocks.take(calm.now))
    assert [(found[0].stack, found[1]) for found in told if found is not None] == [("first", 1), ("longest", 4)]
    assert blocks.count == 5


def test_a_real_loop_that_is_held_up_tells_where() -> None:
    run = subprocess.run([sys.executable, "-c", HELD_UP], capture_output=True, text=True, timeout=60, check=False)
    assert MESSAGE in run.stdout, run
    assert "compute_for_long" in run.stdout
    assert blocked_ms(run.stdout) >= 200

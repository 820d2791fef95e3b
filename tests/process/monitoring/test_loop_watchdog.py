"""The watchdog in a process whose event loop is really idle, busy or blocked."""

import subprocess
import sys

import pytest

from pyconsul.logs.loop_watchdog import MESSAGE
from pyconsul.testing.processes import blocked_ms

pytestmark = pytest.mark.gate

PROGRAM = """
import asyncio, collections, itertools, logging, signal, time, uvloop
from pyconsul.logs import loop_watchdog
from pyconsul.logs.log_lines import text_line

class Printed(logging.Handler):
    def emit(self, record):
        print(text_line(record))

def compute_in_python(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(50_000))

def compute_in_c(seconds):
    end = time.thread_time() + seconds
    times = itertools.compress(iter(time.thread_time, None), map(sum, itertools.repeat(range(1_000_000))))
    collections.deque(itertools.takewhile(end.__gt__, times), 0)

async def work_in_steps(count):
    for _ in range(count):
        compute_in_python(0.002)
        await asyncio.sleep(0.001)

async def main():
    logger, ticks = logging.getLogger("agent"), asyncio.Queue()
    logger.addHandler(Printed())
    watch = loop_watchdog.LoopWatchdog(logger, lambda: ticks.put_nowait(None))
    watch.start()
    while not watch.stalls.is_idle:
        await ticks.get()
    %s
    watch.stop()

uvloop.run(main())
"""


def output_after_idling(*lines: str) -> str:
    command = [sys.executable, "-c", PROGRAM % "\n    ".join(lines)]
    run = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert (run.returncode, run.stderr) == (0, "")
    return run.stdout


@pytest.mark.parametrize("function", ["compute_in_python", "compute_in_c"])
@pytest.mark.parametrize(
    "before", ["pass", "loop_watchdog.IDLE_SHARE = 0; await work_in_steps(30)"], ids=["idle", "busy"]
)
def test_a_blocked_event_loop_is_logged_with_the_blocking_function(before: str, function: str) -> None:
    output = output_after_idling(before, f"{function}(0.4)", "while not watch.stalls.count: await ticks.get()")
    assert MESSAGE in output and function in output
    assert blocked_ms(output) >= 200


def test_a_loop_stall_is_measured_even_if_the_profiling_timer_misses_it() -> None:
    blind = "signal.setitimer = lambda *values, real=signal.setitimer: real(*values) and (0, 0)"
    assert blocked_ms(output_after_idling(blind, "compute_in_python(0.3)", "await ticks.get()")) >= 200


def test_short_tasks_after_idling_resume_watchdog_ticks_and_are_not_reported_as_a_stall() -> None:
    assert int(output_after_idling("await work_in_steps(150)", "print(ticks.qsize())")) > 1


def test_an_idle_event_loop_gets_no_regular_ticks() -> None:
    assert int(output_after_idling("await asyncio.sleep(0.5)", "print(ticks.qsize())")) <= 1


def test_sigprof_from_elsewhere_causes_one_tick_and_no_report() -> None:
    assert output_after_idling("signal.raise_signal(signal.SIGPROF)", "await ticks.get()") == ""

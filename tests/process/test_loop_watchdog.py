"""The watchdog in a process whose event loop is really blocked."""

from __future__ import annotations

import subprocess
import sys

from pyconsul.logs.loop_watchdog import MESSAGE
from pyconsul.testing.processes import blocked_ms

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


def test_a_blocked_event_loop_is_logged_with_the_blocking_function() -> None:
    run = subprocess.run([sys.executable, "-c", HELD_UP], capture_output=True, text=True, timeout=60, check=False)
    assert MESSAGE in run.stdout, run
    assert "compute_for_long" in run.stdout
    assert blocked_ms(run.stdout) >= 200

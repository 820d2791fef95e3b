"""``pyconsul``, whose agent prints each long iteration of its event loop: ``step CPU_MS WALL_MS``."""

import asyncio
import os
import runpy
import time

from pyconsul.logs.loop_watchdog import LoopWatchdog

TICK_SECONDS, LONG_SECONDS = 0.002, 0.005


def tick(last_cpu: float, last_wall: float) -> None:
    cpu, wall = time.thread_time(), time.monotonic()
    if wall - last_wall > LONG_SECONDS:
        os.write(1, b"step %.1f %.1f\n" % ((cpu - last_cpu) * 1000, (wall - last_wall) * 1000))
    asyncio.get_running_loop().call_later(TICK_SECONDS, tick, cpu, wall)


if __name__ == "__main__":
    start = LoopWatchdog.start
    LoopWatchdog.start = lambda self: (start(self), tick(time.thread_time(), time.monotonic()))
    runpy.run_module("pyconsul_cli", run_name="__main__", alter_sys=True)

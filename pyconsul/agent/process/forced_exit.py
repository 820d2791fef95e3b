"""Ends the process of an agent that has failed, even if its shutdown hangs or has no memory."""

import mmap
import os
import threading
import time
from collections.abc import Callable

from pyconsul.system.failures import FAIL_STOP

SHUTDOWN_SECONDS_MAX = 4.0
BEFORE_EXIT_SECONDS_MAX = 1.0
RESERVE_BLOCKS, RESERVE_BLOCK_BYTES = 32, 32 * 1024
"""The memory that is reserved for the shutdown after a failure. It is in small blocks, which stay in the heap when they
are freed. The system might not grant a large block again.
"""
PROBE_BYTES = 8 * 1024 * 1024


def is_memory_short() -> bool:
    """Returns whether the system refuses to allocate a few megabytes, in which case any allocation may have failed."""
    try:
        mmap.mmap(-1, PROBE_BYTES, flags=mmap.MAP_PRIVATE).close()
    except OSError, MemoryError:
        return True
    return False


class ForcedExit:
    """A watchdog thread that ends the process with ``code`` if it still runs ``SHUTDOWN_SECONDS_MAX`` after ``arm``.

    The thread starts at once, because after a failure there may be no memory to start it. Before the exit, it calls
    ``before_exit`` with the seconds which that callback may take.
    """

    def __init__(self, before_exit: Callable[[float], None]) -> None:
        self._before_exit = before_exit
        self.code = FAIL_STOP
        self._reserve = [bytes(RESERVE_BLOCK_BYTES) for _ in range(RESERVE_BLOCKS)]
        self._unarmed = threading.Lock()
        self._unarmed.acquire()
        threading.Thread(target=self._run, name="forced-exit", daemon=True).start()

    def arm(self, code: int = FAIL_STOP) -> None:
        """Starts the countdown, and frees some memory for the log and the shutdown. Further calls do nothing."""
        if self._reserve:
            self._reserve.clear()
            self.code = code
            self._unarmed.release()

    def _run(self) -> None:
        self._unarmed.acquire()
        try:
            time.sleep(SHUTDOWN_SECONDS_MAX)
            self._before_exit(BEFORE_EXIT_SECONDS_MAX)
        finally:
            os._exit(self.code)

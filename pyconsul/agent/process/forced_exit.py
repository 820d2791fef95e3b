"""Ends the process of an agent that has failed, even if its shutdown hangs or has no memory."""

from __future__ import annotations

import mmap
import os
import threading
import time
from collections.abc import Callable

from pyconsul.system.failures import FAIL_STOP

SHUTDOWN_SECONDS_MAX = 4.0
BEFORE_EXIT_SECONDS_MAX = 1.0
RESERVE_BLOCKS, RESERVE_BLOCK_BYTES = 32, 32 * 1024
"""Small blocks stay in the heap when they are freed. The system might not grant a large one again."""
PROBE_BYTES = 8 * 1024 * 1024


def is_memory_short() -> bool:
    """Whether the system refuses a few megabytes now, so that any allocation may have failed."""
    try:
        mmap.mmap(-1, PROBE_BYTES, flags=mmap.MAP_PRIVATE).close()
    except (OSError, MemoryError):
        return True
    return False


class ForcedExit:
    """Exits with ``code`` if the process still runs ``SHUTDOWN_SECONDS_MAX`` after ``arm``.

    Its thread starts at once: after a failure there may be no memory for one. That thread calls ``before_exit``, with
    the seconds that it may take.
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

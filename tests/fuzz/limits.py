"""Limits the cost of one input: lines of Python without a yield to the event loop, and memory.

Lines are counted instead of seconds, so that a busy machine gives the same result.
"""

import contextlib
import tracemalloc

from pyconsul.errors import PyconsulError
from tests.fuzz.targets import Target
from tests.support.steps import Steps, TooManySteps

STEPS_MAX = 600_000
"""Lines of Python: 15 to 50 ms."""
MEMORY_MIN = 16 * 1024 * 1024
MEMORY_PER_BYTE = 40


class Finding(AssertionError):
    """An input costs too much, or something unexpected was raised."""


def judge(target: Target, data: bytes) -> Steps:
    """What it cost. Raises Finding."""
    steps = count(target, data)
    tracemalloc.start()
    try:
        with contextlib.suppress(PyconsulError):
            target(data, _nothing)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    allowed = MEMORY_MIN + MEMORY_PER_BYTE * len(data)
    if peak > allowed:
        raise Finding(f"{len(data)} bytes take {peak} bytes of memory, more than {allowed}")
    return steps


def count(target: Target, data: bytes) -> Steps:
    steps = Steps(STEPS_MAX)
    try:
        with steps, contextlib.suppress(PyconsulError):
            target(data, steps.turn)
    except TooManySteps as error:
        raise Finding(f"{len(data)} bytes make {error}") from None
    except Exception as error:
        raise Finding(f"unexpected {error!r}") from error
    return steps


def _nothing() -> None:
    """Nobody counts."""

"""Waits until agents have reached a state, or have finished their work."""

import time
from collections.abc import Callable, Sequence

WAIT_SECONDS_MAX = 180.0
REST_SAMPLES_MAX, REST_SAMPLE_SECONDS = 40, 0.1
REST_SHARE = 0.03
"""Agents rest if they use less than this share of a core beyond twice their idle share."""

ProcessorClock = Callable[[], float]
"""Returns the CPU time that some processes have used so far, in seconds."""


def wait_until(holds: Callable[[], object], what: str) -> None:
    """Raises RuntimeError after ``WAIT_SECONDS_MAX``. Until then, a failed request counts as "not yet"."""
    deadline, reason = time.monotonic() + WAIT_SECONDS_MAX, ""
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (OSError, RuntimeError) as error:
            reason = f": {error}"
        time.sleep(0.25)
    raise RuntimeError(f"{what} did not happen{reason}")


def wait_for_rest(clock: ProcessorClock, idle_share: float) -> None:
    """Waits for the work that follows a response, such as collecting garbage or syncing with the catalog."""
    for _ in range(REST_SAMPLES_MAX):
        (share,) = shares_of_a_core([clock], REST_SAMPLE_SECONDS)
        if share < REST_SHARE + 2 * idle_share:
            return


def shares_of_a_core(clocks: Sequence[ProcessorClock], seconds: float) -> list[float]:
    """Returns the share of a core that each clock counts in the next ``seconds``."""
    began, before = time.monotonic(), [clock() for clock in clocks]
    time.sleep(seconds)
    taken = time.monotonic() - began
    return [(clock() - used) / taken for clock, used in zip(clocks, before, strict=True)]
